{{- $name := include "dlog.name" . }}
{{- $replicas := int .Values.replicas }}
{{- $initial := int .Values.initialNodes }}
{{- if gt $initial $replicas }}
{{- fail "initialNodes is greater than replicas: the cluster would wait for nodes that don't exist" }}
{{- end }}
{{- if and (eq $replicas 1) (eq $initial 0) }}
{{- fail "a single node has no cluster to join: set initialNodes to 1" }}
{{- end }}
{{- $live := (lookup "v1" "ConfigMap" .Release.Namespace $name).data | default dict }}
# One file for each pod, because all pods share their arguments, but only the first ones form the
# cluster. A pod reads only the first line, which must reach it without a restart. The other lines
# are for pods that a chart before 0.9 has made.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
data:
  {{- range $i := until $replicas }}
  {{- $pod := printf "%s-%d" $name $i }}
  {{- $file := print $pod ".toml" }}
  {{- $settings := include "dlog.settings" (list $ $i) }}
  {{- /* Such a pod keeps the settings that fit its arguments and its image. */}}
  {{- with (lookup "v1" "Pod" $.Release.Namespace $pod).metadata }}
  {{- if and (hasKey $live $file) (not (hasKey (.annotations | default dict) (print "dlog/settings-" $i))) }}
  {{- $settings = regexReplaceAll "^.*" (get $live $file | trim) "" }}
  {{- end }}
  {{- end }}
  {{ $file }}: |
    {{- print (include "dlog.membersLine" (list $ $i)) $settings | nindent 4 }}
  {{- end }}
