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

{{/* For a listener and one of its hosts: the address that clients are given. */}}
{{- define "dlog.publicAddress" -}}
{{- $host := last . -}}
{{ ternary $host (printf "%s:%d" $host (int (first .).port)) (regexMatch ":[0-9]+$" $host) }}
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
  {{- /* Flux appends +COMMIT to the version, and a label can't have that. */}}
  helm.sh/chart: {{ print .Chart.Name "-" .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- end -}}

{{- define "dlog.image" -}}
{{- $repository := required "set image.repository to your image of dlog" .Values.image.repository -}}
{{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion | toString) | quote }}
{{- end -}}

{{/* The volume with an administrator's login. */}}
{{- define "dlog.loginVolume" -}}
name: login
projected:
  # 0440
  defaultMode: 288
  sources:
    - secret:
        name: {{ .Values.admin.loginSecret | default (printf "%s-admin" (include "dlog.name" .)) }}
        items:
          - {key: admin.login, path: admin.login}
{{- end -}}

{{/*
The defaults are here and not in values.yaml, because `helm upgrade --reuse-values` doesn't see new
values. 7411 is the user of deploy/Dockerfile.
*/}}
{{- define "dlog.podSecurity" -}}
{{- $defaults := dict "runAsNonRoot" true "runAsUser" 7411 "runAsGroup" 7411 "fsGroup" 7411 -}}
{{- $_ := set $defaults "fsGroupChangePolicy" "OnRootMismatch" -}}
{{- $_ := set $defaults "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{ include "dlog.overridden" (list $defaults .Values.podSecurityContext) }}
{{- end -}}

{{- define "dlog.containerSecurity" -}}
{{- $defaults := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true -}}
{{- $_ := set $defaults "capabilities" (dict "drop" (list "ALL")) -}}
{{ include "dlog.overridden" (list $defaults .Values.containerSecurityContext) }}
{{- end -}}

{{/* The first map with the keys of the second. A null or an empty text removes a key. */}}
{{- define "dlog.overridden" -}}
{{- $all := first . -}}
{{- range $key, $value := last . -}}
{{- if or (kindIs "invalid" $value) (eq (toJson $value) `""`) -}}
{{- $_ := unset $all $key -}}
{{- else -}}
{{- $_ := set $all $key $value -}}
{{- end -}}
{{- end -}}
{{ toYaml $all }}
{{- end -}}

{{/* A value as lines of TOML, with dotted keys for maps. toToml would write 6 as 6.0. */}}
{{- define "dlog.toml" -}}
{{- $prefix := first . -}}
{{- range $key, $value := last . }}
{{- if kindIs "map" $value }}
{{- include "dlog.toml" (list (print $prefix (toRawJson $key) ".") $value) }}
{{- else if and (kindIs "float64" $value) (gt $value 9007199254740991.0) }}
{{- fail (printf "apply: Helm rounds a number as large as that of %s, so put it in quotes" $key) }}
{{- else }}
{{ $prefix }}{{ toRawJson $key }} = {{ toRawJson $value }}
{{- end }}
{{- end }}
{{- end -}}
