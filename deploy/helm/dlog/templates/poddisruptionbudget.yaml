# One pod at a time, even in a large cluster: a partition with three replicas can spare only one.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "dlog.name" . }}
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "dlog.selector" . | nindent 6 }}
