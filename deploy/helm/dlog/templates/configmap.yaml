{{- $name := include "dlog.name" . }}
{{- $domain := include "dlog.domain" . }}
{{- $replicas := int .Values.replicas }}
{{- $initial := int .Values.initialNodes }}
{{- if gt $initial $replicas }}
{{- fail "initialNodes is greater than replicas: the cluster would wait for nodes that don't exist" }}
{{- end }}
{{- if and (eq $replicas 1) (eq $initial 0) }}
{{- fail "a single node has no cluster to join: set initialNodes to 1" }}
{{- end }}
{{- $members := list }}
{{- $peers := list }}
{{- range $i := until $replicas }}
{{- $peer := printf "%s-%d.%s:7412" $name $i $domain }}
{{- $peers = append $peers $peer }}
{{- if lt $i $initial }}
{{- $members = append $members (printf "%s-%d=%s" $name $i $peer) }}
{{- end }}
{{- end }}
# One configuration file for each pod, because all pods share their arguments, but only the first
# ones form the cluster.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
data:
  {{- range $i := until $replicas }}
  {{- $pod := printf "%s-%d" $name $i }}
  {{ $pod }}.toml: |
    {{- if lt $i $initial }}
    initial_cluster = {{ join "," $members | quote }}
    {{- else }}
    join = {{ without $peers (index $peers $i) | join "," | quote }}
    {{- end }}
    {{- if eq $replicas 1 }}
    single = true
    {{- end }}
    {{- with $.Values.listeners }}
    {{- $listen := list (printf "%s:7411" $.Values.listenAddress) }}
    {{- $advertise := list (printf "%s.%s:7411" $pod $domain) }}
    {{- range . }}
    {{- $protocol := ternary (printf "%s://" .protocol) "" (has .protocol (list "SASL_PLAINTEXT" "PLAINTEXT")) }}
    {{- $listen = append $listen (printf "%s%s:%d" $protocol $.Values.listenAddress (int .port)) }}
    {{- /* checks.yaml refuses too few hosts. */}}
    {{- if lt $i (len .hosts) }}
    {{- $advertise = append $advertise (include "dlog.publicAddress" (list . (index .hosts $i))) }}
    {{- end }}
    {{- end }}
    listen = {{ toJson $listen }}
    advertise = {{ toJson $advertise }}
    {{- end }}
    {{- $own := get $.Values.podSettings $pod | default dict }}
    {{- range $key, $value := mergeOverwrite (deepCopy $.Values.settings) $own }}
    {{ $key }} = {{ toRawJson $value }}
    {{- end }}
  {{- end }}
