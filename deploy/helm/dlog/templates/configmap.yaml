{{- $name := include "dlog.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $initial := int .Values.initialNodes }}
{{- if gt $initial $replicas }}
{{- fail "initialNodes is greater than replicas: the cluster would wait for nodes that don't exist" }}
{{- end }}
{{- if and (eq $replicas 1) (eq $initial 0) }}
{{- fail "a single node has no cluster to join: set initialNodes to 1" }}
{{- end }}
# One file for each pod, because all pods share their arguments, but only the first ones form the
# cluster. Its one line must reach the pod without a restart.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
data:
  {{- range $i := until $replicas }}
  {{ $name }}-{{ $i }}.toml: |
    {{- include "dlog.membersLine" (list $ $i) | nindent 4 }}
  {{- end }}
