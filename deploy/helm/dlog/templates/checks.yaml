{{- /* Refuses values that can't work together. It renders nothing. */}}
{{- $name := include "dlog.name" . }}
{{- $settings := append (values .Values.podSettings) .Values.settings }}

{{- if .Values.insecure }}
{{- if .Values.listeners }}
{{- fail "listeners can't be combined with insecure: anyone outside could do everything" }}
{{- end }}
{{- if or .Values.tls.publicSecret .Values.tls.usersCaSecret }}
{{- fail "tls.publicSecret and tls.usersCaSecret can't be combined with insecure, which turns TLS off" }}
{{- end }}
{{- if (.Values.apply).users }}
{{- fail "apply.users can't be combined with insecure, which turns authentication off" }}
{{- end }}
{{- end }}

{{- $variables := list }}
{{- range .Values.extraEnv }}
{{- $variables = append $variables .name }}
{{- end }}
{{- $isSet := dict }}
{{- range $key := list "rack" "listen" "advertise" }}
{{- range $settings }}
{{- if and . (hasKey . $key) }}
{{- $_ := set $isSet $key true }}
{{- end }}
{{- end }}
{{- if has (print "DLOG_" (upper $key)) $variables }}
{{- $_ := set $isSet $key true }}
{{- end }}
{{- end }}
{{- if and .Values.rackFromZone $isSet.rack }}
{{- fail "rackFromZone can't be combined with a rack in settings, podSettings or extraEnv" }}
{{- end }}
{{- if and .Values.listeners (or $isSet.listen $isSet.advertise) }}
{{- fail "listeners can't be combined with listen or advertise in settings, podSettings or extraEnv" }}
{{- end }}

{{- $names := list "client" "peer" "ops" "nodes" "sql" }}
{{- $ports := list 7411 7412 7413 }}
{{- range $listener := .Values.listeners }}
{{- if has .name $names }}
{{- fail (printf "listeners: the name %s is taken" .name) }}
{{- end }}
{{- if has (int .port) $ports }}
{{- fail (printf "listeners: the port %d is taken" (int .port)) }}
{{- end }}
{{- $names = append $names .name }}
{{- $ports = append $ports (int .port) }}
{{- if gt (len (printf "%s-%s-%d" $name .name (sub $.Values.replicas 1))) 63 }}
{{- fail (printf "listeners: the name %s is too long for the Services of this release" .name) }}
{{- end }}
{{- if lt (len .hosts) (int $.Values.replicas) }}
{{- fail (printf "listeners: %s has %d hosts, and needs one for each of %d pods" .name (len .hosts) (int $.Values.replicas)) }}
{{- end }}
{{- $addresses := list }}
{{- range $host := .hosts }}
{{- if and (eq $listener.type "NodePort") (not (regexMatch ":[0-9]+$" $host)) }}
{{- fail (printf "listeners: %s is of type NodePort, so write %s as HOST:NODEPORT" $listener.name $host) }}
{{- end }}
{{- $address := include "dlog.publicAddress" (list $listener $host) }}
{{- if has $address $addresses }}
{{- fail (printf "listeners: %s has %s twice, and each pod needs an address of its own" $listener.name $address) }}
{{- end }}
{{- $addresses = append $addresses $address }}
{{- end }}
{{- end }}
