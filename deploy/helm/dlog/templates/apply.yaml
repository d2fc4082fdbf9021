{{- $apply := .Values.apply | default dict }}
{{- if or $apply.topics $apply.queues $apply.users }}
{{- $name := printf "%s-apply" (include "dlog.name" .) }}
{{- $passwords := list }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
data:
  apply.toml: |
    {{- range $section := list "topics" "queues" "users" }}
    {{- range $key, $object := get $apply $section | default dict }}
    {{- $object = deepCopy $object }}
    {{- with $object.passwordSecret }}
    {{- $variable := printf "PASSWORD_%d" (len $passwords) }}
    {{- $source := dict "secretKeyRef" (dict "name" .name "key" (.key | default "password")) }}
    {{- $passwords = append $passwords (dict "name" $variable "valueFrom" $source) }}
    {{- $_ := set $object "password_env" $variable }}
    {{- end }}
    [{{ $section }}.{{ toRawJson $key }}]
    {{- include "dlog.toml" (list "" (omit $object "passwordSecret")) | replace "\n" "\n    " }}
    {{- end }}
    {{- end }}
{{- if not (include "dlog.applyIsPostponed" .) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # The Job stays until the next one, so that its log can be read.
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  # `dlog apply` retries what can pass, so a failure is a refusal or a timeout.
  backoffLimit: 0
  activeDeadlineSeconds: 1800
  # Helm leaves hooks behind when it uninstalls.
  ttlSecondsAfterFinished: 604800
  template:
    metadata:
      labels:
        app.kubernetes.io/name: dlog-apply
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        {{- include "dlog.podSecurity" . | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      containers:
        - name: apply
          image: {{ include "dlog.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # It goes on in a cluster that stays degraded, or one lost node would fail every upgrade.
          # After exit code 3, a second run finds out what was changed.
          command:
            - sh
            - -c
            - |
              dlog cluster health --wait --timeout {{ $apply.wait | default "2m" }}
              dlog "$@"
              code=$?
              [ $code = 3 ] || exit $code
              exec dlog "$@"
            - sh
          args:
            - apply
            - --timeout=2m
            {{- if $apply.confirm }}
            - --yes
            {{- end }}
            - /etc/dlog/apply/apply.toml
          env:
            - {name: DLOG_SERVER, value: {{ include "dlog.servers" . }}}
            {{- if not .Values.insecure }}
            - {name: DLOG_LOGIN, value: /etc/dlog/login/admin.login}
            {{- end }}
            {{- range $passwords }}
            - {{ toJson . }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 256Mi}
          securityContext:
            {{- include "dlog.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: apply, mountPath: /etc/dlog/apply, readOnly: true}
            {{- if not .Values.insecure }}
            - {name: login, mountPath: /etc/dlog/login, readOnly: true}
            {{- end }}
      volumes:
        - name: apply
          configMap:
            name: {{ $name }}
        {{- if not .Values.insecure }}
        - {{ include "dlog.loginVolume" . | indent 10 | trim }}
        {{- end }}
{{- end }}
{{- end }}
