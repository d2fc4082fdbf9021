{{/* A StatefulSet's name has at most 52 characters, because a label appends a hash to it. */}}
{{- define "dlog.name" -}}
{{- $name := ternary .Release.Name (printf "%s-dlog" .Release.Name) (contains "dlog" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "dlog.headlessService" -}}
{{ include "dlog.name" . }}-nodes
{{- end -}}

{{/* The domain of the pods. It is part of the peer addresses and of the certificates. */}}
{{- define "dlog.domain" -}}
{{ include "dlog.headlessService" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* Each node by its name, because the Service leads nowhere while none is ready. */}}
{{- define "dlog.servers" -}}
{{- $servers := list -}}
{{- range $i := until (int .Values.replicas) -}}
{{- $servers = append $servers (printf "%s-%d.%s:7411" (include "dlog.name" $) $i (include "dlog.domain" $)) -}}
{{- end -}}
{{ join "," $servers | quote }}
{{- end -}}

{{- define "dlog.selector" -}}
app.kubernetes.io/name: dlog
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "dlog.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "dlog.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{- define "dlog.image" -}}
{{- $repository := required "set image.repository to your image of dlog" .Values.image.repository -}}
{{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion | toString) | quote }}
{{- end -}}

{{/* 7411 is the user of deploy/Dockerfile. */}}
{{- define "dlog.podSecurity" -}}
runAsNonRoot: true
runAsUser: 7411
runAsGroup: 7411
fsGroup: 7411
fsGroupChangePolicy: OnRootMismatch
seccompProfile:
  type: RuntimeDefault
{{- end -}}

{{- define "dlog.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities:
  drop: [ALL]
{{- end -}}
