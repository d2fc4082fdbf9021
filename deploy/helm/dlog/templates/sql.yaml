{{- if .Values.sql.enabled }}
{{- $name := printf "%s-sql" (include "dlog.name" .) }}
{{- $labels := dict "app.kubernetes.io/name" "dlog-sql" "app.kubernetes.io/instance" .Release.Name | toJson }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  selector: {{ $labels }}
  # A cancel request comes on a new connection, and must reach the same pod.
  sessionAffinity: ClientIP
  ports:
    - {name: postgres, port: 7414}
    - {name: flight, port: 7415}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  replicas: {{ int .Values.sql.replicas }}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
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
        - name: sql
          image: {{ include "dlog.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [dlog, sql, serve]
          args:
            - --pg-listen={{ .Values.listenAddress }}:7414
            - --flight-listen={{ .Values.listenAddress }}:7415
            - --temp-dir=/var/lib/dlog
            - {{ ternary "--certs=/etc/dlog-sql" "--insecure" (not .Values.insecure) }}
            {{- range .Values.sql.args }}
            - {{ quote . }}
            {{- end }}
          env:
            - {name: DLOG_SERVER, value: {{ include "dlog.servers" . }}}
          ports:
            - {name: postgres, containerPort: 7414}
            - {name: flight, containerPort: 7415}
          readinessProbe:
            tcpSocket: {port: postgres}
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.sql.resources }}
          securityContext:
            {{- include "dlog.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: temp, mountPath: /var/lib/dlog}
            {{- if not .Values.insecure }}
            - {name: tls, mountPath: /etc/dlog-sql, readOnly: true}
            {{- end }}
      volumes:
        - name: temp
          emptyDir: {sizeLimit: {{ .Values.sql.tempSize }}}
        {{- if not .Values.insecure }}
        - name: tls
          projected:
            # 0440
            defaultMode: 288
            sources:
              - secret:
                  name: {{ .Values.sql.tlsSecret | default $name }}
                  items:
                    {{- range list "ca.crt" "tls.crt" "tls.key" }}
                    - {key: {{ . }}, path: {{ . }}}
                    {{- end }}
        {{- end }}
{{- end }}
