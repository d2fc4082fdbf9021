{{- /* The default is here, because `helm upgrade --reuse-values` doesn't see new values. */}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if dig "enabled" true $policy }}
# Metrics need no login, and name topics and groups. The kubelet's probes pass every policy.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dlog.name" . }}
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "dlog.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: 7411}
        - {port: 7412}
        {{- range .Values.listeners }}
        - {port: {{ int .port }}}
        {{- end }}
    {{- with $policy.metricsFrom }}
    - ports:
        - {port: 7413}
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
