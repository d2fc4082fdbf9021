{{- /* Refuses values that can't work together. It renders nothing. */}}
{{- $name := include "dlog.name" . }}
{{- $settings := append (values .Values.podSettings) .Values.settings }}

{{- /* A template takes every text that isn't empty for true, also "false". */}}
{{- $switches := pick .Values "insecure" "maintenance" "rackFromZone" "spreadOverZones" }}
{{- $_ := set $switches "admin.enabled" (.Values.admin).enabled }}
{{- $_ := set $switches "sql.enabled" (.Values.sql).enabled }}
{{- $_ := set $switches "antiAffinity.required" (.Values.antiAffinity).required }}
{{- $_ := set $switches "apply.confirm" (.Values.apply).confirm }}
{{- $_ := set $switches "networkPolicy.enabled" (.Values.networkPolicy).enabled }}
{{- range $key, $value := $switches }}
{{- if and $value (not (has (toString $value | lower) (list "true" "yes" "on" "1"))) }}
{{- $problem := printf "%s is %s, but must be true or false, without quotes" $key (toJson $value) }}
{{- if eq $key "insecure" }}
{{- $past := "A cluster that was installed with this value has run without TLS and authentication" }}
{{- $next := "Keep it running with insecure: true, and see \"Insecure by mistake\" in docs/operating/kubernetes.md" }}
{{- fail (printf "%s. %s. %s" $problem $past $next) }}
{{- end }}
{{- fail (printf "%s. Earlier charts took this value for true" $problem) }}
{{- end }}
{{- end }}

{{- /* Old values can return unasked, as with --reuse-values after an upgrade that has failed. */}}
{{- $replicas := int .Values.replicas }}
{{- $named := .Values.removePods | default list }}
{{- $live := int ((lookup "apps/v1" "StatefulSet" .Release.Namespace $name).spec).replicas }}
{{- $going := list }}
{{- $isNamed := true }}
{{- range $i := until (int (max $live $replicas)) }}
{{- $pod := printf "%s-%d" $name $i }}
{{- if ge $i $replicas }}
{{- $going = append $going $pod }}
{{- $isNamed = and $isNamed (has $pod $named) }}
{{- else if has $pod $named }}
{{- fail (printf "removePods names %s, which stays with %d replicas: take it out" $pod $replicas) }}
{{- end }}
{{- end }}
{{- if not $isNamed }}
{{- $problem := printf "replicas is %d, and would remove %s of the %d pods that run" $replicas (join ", " $going) $live }}
{{- $next := printf "or decommission those nodes and add --set 'removePods={%s}'" (join "," $going) }}
{{- fail (printf "%s. Set replicas to %d, %s" $problem $live $next) }}
{{- end }}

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

{{- range $key := list "podSecurityContext" "containerSecurityContext" }}
{{- if hasKey (get $.Values $key | default dict) "enabled" }}
{{- fail (printf "%s has no key enabled: to leave a key to OpenShift, set it to \"\"" $key) }}
{{- end }}
{{- end }}
{{- range $user, $object := (.Values.apply).users }}
{{- range $key := without (keys $object) "passwordSecret" }}
{{- if hasPrefix "password" $key }}
{{- fail (printf "apply.users.%s has %s: a password comes from passwordSecret" $user $key) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* A node would refuse to start with one of these flags, unless it has such a listener. */}}
{{- $protocols := list }}
{{- range .Values.listeners }}
{{- $protocols = append $protocols .protocol }}
{{- end }}
{{- if and .Values.settings.plain_without_tls (not (has "SASL_PLAINTEXT" $protocols)) }}
{{- fail "settings.plain_without_tls needs one of listeners with protocol: SASL_PLAINTEXT" }}
{{- end }}
{{- if ne (.Values.settings.anonymous_listener | default "" | toString) (ternary "PLAINTEXT" "" (has "PLAINTEXT" $protocols)) }}
{{- fail "a listener without a login needs both its protocol: PLAINTEXT, and settings.anonymous_listener: PLAINTEXT" }}
{{- end }}

{{- $nodePorts := list }}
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
{{- $kinds := dict "bootstrapNodePort" (list "NodePort") "externalTrafficPolicy" (list "NodePort" "LoadBalancer") }}
{{- $kinds = merge $kinds (dict "loadBalancerClass" (list "LoadBalancer") "loadBalancerSourceRanges" (list "LoadBalancer")) }}
{{- range $key, $types := $kinds }}
{{- if and (get $listener $key) (not (has $listener.type $types)) }}
{{- fail (printf "listeners: %s is of type %s, which has no %s" $listener.name $listener.type $key) }}
{{- end }}
{{- end }}
{{- range $key := keys (.annotationsOf | default dict) }}
{{- if not (regexMatch (printf "^(bootstrap|%s-[0-9]+)$" $name) $key) }}
{{- fail (printf "listeners: annotationsOf has %s, which is neither bootstrap nor a pod like %s-0" $key $name) }}
{{- end }}
{{- end }}
{{- with .bootstrapNodePort }}
{{- $nodePorts = append $nodePorts (int .) }}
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
{{- $port := splitList ":" $address | last | int }}
{{- if gt $port 65535 }}
{{- fail (printf "listeners: %s has no valid port" $address) }}
{{- end }}
{{- if eq $listener.type "NodePort" }}
{{- $nodePorts = append $nodePorts $port }}
{{- end }}
{{- end }}
{{- end }}
{{- if ne (len $nodePorts) (len (uniq $nodePorts)) }}
{{- fail (printf "listeners: each Service needs a node port of its own, and they have %v" $nodePorts) }}
{{- end }}
