{{/* For the chart and a pod's number: the line by which that pod forms the cluster, or joins it. */}}
{{- define "dlog.membersLine" -}}
{{- $chart := first . -}}
{{- $own := last . -}}
{{- $forms := lt $own (int $chart.Values.initialNodes) -}}
{{- $list := list -}}
{{- range $i := until (int (ternary $chart.Values.initialNodes $chart.Values.replicas $forms)) -}}
{{- $pod := printf "%s-%d" (include "dlog.name" $chart) $i -}}
{{- $peer := printf "%s.%s:7412" $pod (include "dlog.domain" $chart) -}}
{{- if $forms -}}
{{- $list = append $list (print $pod "=" $peer) -}}
{{- else if ne $i $own -}}
{{- $list = append $list $peer -}}
{{- end -}}
{{- end -}}
{{ ternary "initial_cluster" "join" $forms }} = {{ join "," $list | quote }}
{{- end -}}

{{/* For the chart and a pod's number: the other lines of its configuration, each after a line break. */}}
{{- define "dlog.settings" -}}
{{- $values := (first .).Values -}}
{{- $i := last . -}}
{{- $pod := printf "%s-%d" (include "dlog.name" (first .)) $i -}}
{{- $domain := include "dlog.domain" (first .) -}}
{{- if eq (int $values.replicas) 1 }}
single = true
{{- end }}
{{- with $values.listeners }}
{{- $listen := list (printf "%s:7411" $values.listenAddress) }}
{{- $advertise := list (printf "%s.%s:7411" $pod $domain) }}
{{- range . }}
{{- $protocol := ternary (printf "%s://" .protocol) "" (has .protocol (list "SASL_PLAINTEXT" "PLAINTEXT")) }}
{{- $listen = append $listen (printf "%s%s:%d" $protocol $values.listenAddress (int .port)) }}
{{- /* checks.yaml refuses too few hosts. */}}
{{- if lt $i (len .hosts) }}
{{- $advertise = append $advertise (include "dlog.publicAddress" (list . (index .hosts $i))) }}
{{- end }}
{{- end }}
listen = {{ toJson $listen }}
advertise = {{ toJson $advertise }}
{{- end }}
{{- $own := get $values.podSettings $pod | default dict }}
{{- range $key, $value := mergeOverwrite (deepCopy $values.settings) $own }}
{{- if not (kindIs "invalid" $value) }}
{{ $key }} = {{ toRawJson $value }}
{{- end }}
{{- end }}
{{- end -}}
