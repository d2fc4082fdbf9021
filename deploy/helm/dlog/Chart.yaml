apiVersion: v2
name: dlog
description: A replicated log that speaks the Kafka protocol
type: application
version: 0.10.0
appVersion: "0.10.0"
# minReadySeconds of a StatefulSet is stable since 1.25.
kubeVersion: ">=1.25.0-0"
