{{- /* For each listener: a Service for the first connection, and one for each pod. */}}
{{- $name := include "dlog.name" . }}
{{- range $listener := .Values.listeners }}
{{- $services := list (dict "name" (printf "%s-%s" $name .name) "port" .port "nodePort" .bootstrapNodePort) }}
{{- /* checks.yaml refuses too few hosts. */}}
{{- range $i := until (int (min $.Values.replicas (len .hosts))) }}
{{- $public := include "dlog.publicAddress" (list $listener (index $listener.hosts $i)) | splitList ":" | last }}
{{- $service := dict "name" (printf "%s-%s-%d" $name $listener.name $i) "pod" (printf "%s-%d" $name $i) }}
{{- $_ := set $service "port" (ternary $public $listener.port (eq $listener.type "LoadBalancer")) }}
{{- $services = append $services (set $service "nodePort" $public) }}
{{- end }}
{{- range $services }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  {{- include "dlog.metadata" $ | nindent 2 }}
  {{- $own := get ($listener.annotationsOf | default dict) (.pod | default "bootstrap") | default dict }}
  {{- with merge (dict) $own ($listener.annotations | default dict) }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $listener.type }}
  {{- range $key := list "externalTrafficPolicy" "loadBalancerClass" "loadBalancerSourceRanges" }}
  {{- with get $listener $key }}
  {{ $key }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  {{- if .pod }}
  # A node that isn't ready still tells its clients where to go.
  publishNotReadyAddresses: true
  {{- end }}
  selector:
    {{- include "dlog.selector" $ | nindent 4 }}
    {{- with .pod }}
    statefulset.kubernetes.io/pod-name: {{ . }}
    {{- end }}
  ports:
    - name: {{ quote $listener.name }}
      port: {{ int .port }}
      targetPort: {{ quote $listener.name }}
      {{- if and .nodePort (eq $listener.type "NodePort") }}
      nodePort: {{ int .nodePort }}
      {{- end }}
{{- end }}
{{- end }}
