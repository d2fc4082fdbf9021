{{- if .Values.admin.enabled }}
{{- $name := include "dlog.name" . }}
# A pod for the command line. Clients must reach every node by its name, which rules out
# `kubectl port-forward`, and the nodes' own pods may be the ones that are down.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-admin
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  replicas: 1
  {{- if .Values.admin.backupClaim }}
  # The old pod must release the volume first.
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: dlog-admin
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: dlog-admin
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # As process 1, sleep ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      securityContext:
        {{- include "dlog.podSecurity" . | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      containers:
        - name: admin
          image: {{ include "dlog.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [sleep, infinity]
          env:
            - {name: DLOG_SERVER, value: {{ include "dlog.servers" . }}}
            {{- if not .Values.insecure }}
            - {name: DLOG_LOGIN, value: /etc/dlog/login/admin.login}
            {{- end }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 256Mi}
          securityContext:
            {{- include "dlog.containerSecurity" . | nindent 12 }}
          {{- if or (not .Values.insecure) .Values.admin.backupClaim }}
          volumeMounts:
            {{- if not .Values.insecure }}
            - {name: login, mountPath: /etc/dlog/login, readOnly: true}
            {{- end }}
            {{- if .Values.admin.backupClaim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
      volumes:
        {{- if not .Values.insecure }}
        - {{ include "dlog.loginVolume" . | indent 10 | trim }}
        {{- end }}
        {{- with .Values.admin.backupClaim }}
        - {name: backup, persistentVolumeClaim: {claimName: {{ quote . }}}}
        {{- end }}
          {{- end }}
{{- end }}
