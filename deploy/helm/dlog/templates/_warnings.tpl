{{/* The keys of the values that mean nothing. They aren't refused, because earlier charts took them. */}}
{{- define "dlog.unknownValues" -}}
{{- $known := dict -}}
{{- $_ := set $known "" `image imagePullSecrets replicas removePods initialNodes maintenance insecure tls listeners
apply admin sql settings podSettings extraEnv tier serviceAccountName listenAddress persistence resources antiAffinity
spreadOverZones rackFromZone nodeSelector tolerations priorityClassName podAnnotations podLabels podSecurityContext
containerSecurityContext updateStrategy minReadySeconds terminationGracePeriodSeconds networkPolicy global enabled` -}}
{{- $_ := set $known "image." "repository tag pullPolicy" -}}
{{- $_ := set $known "tls." "secretPrefix publicSecret usersCaSecret" -}}
{{- $_ := set $known "admin." "enabled loginSecret backupClaim" -}}
{{- $_ := set $known "sql." "enabled replicas tlsSecret args resources tempSize" -}}
{{- $_ := set $known "persistence." "size storageClass journalSize journalStorageClass" -}}
{{- $_ := set $known "antiAffinity." "required topologyKey" -}}
{{- $_ := set $known "networkPolicy." "enabled metricsFrom" -}}
{{- $unknown := list -}}
{{- range $prefix, $words := $known -}}
{{- $given := ternary $.Values (get $.Values (trimSuffix "." $prefix)) (empty $prefix) -}}
{{- range $key, $_ := $given | default dict -}}
{{- if not (has $key (regexSplit `\s` $words -1)) -}}
{{- $unknown = append $unknown (print $prefix $key) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{ join ", " $unknown }}
{{- end -}}

{{/* Not empty if there are declarations, and a pod that runs no node would keep the Job from them. */}}
{{- define "dlog.applyIsPostponed" -}}
{{- $apply := .Values.apply | default dict -}}
{{- if or $apply.topics $apply.queues $apply.users -}}
{{- if .Values.maintenance }}true{{ end -}}
{{- range $i := until (int .Values.replicas) -}}
{{- with lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" (include "dlog.name" $) $i) -}}
{{- range .spec.containers -}}
{{- if and (eq .name "dlog") (not .args) }}true{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
