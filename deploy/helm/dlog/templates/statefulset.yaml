{{- $name := include "dlog.name" . }}
{{- $domain := include "dlog.domain" . }}
{{- $tier := .Values.tier }}
{{- $hasFolder := hasPrefix "file://" $tier.url }}
{{- $zone := dict "fieldRef" (dict "fieldPath" "metadata.labels['topology.kubernetes.io/zone']") }}
{{- $rack := dict "name" "DLOG_RACK" "valueFrom" $zone | toRawJson }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "dlog.metadata" . | nindent 2 }}
spec:
  replicas: {{ int .Values.replicas }}
  serviceName: {{ include "dlog.headlessService" . }}
  # A node is not ready without the others, so with OrderedReady the second pod would never start.
  podManagementPolicy: Parallel
  updateStrategy:
    type: {{ .Values.updateStrategy }}
  minReadySeconds: {{ int .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "dlog.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "dlog.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # The settings are part of the pod. From a ConfigMap, a container that merely restarts would
        # get new ones, with its old arguments and its old image.
        {{- range $i := until (int .Values.replicas) }}
        dlog/settings-{{ $i }}: {{ print (include "dlog.settings" (list $ $i) | trim) "\n" | toJson }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      # The variables of a Service named dlog would begin with DLOG_, like the node's settings.
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      securityContext:
        {{- include "dlog.podSecurity" . | nindent 8 }}
      affinity:
        podAntiAffinity:
          {{- if .Values.antiAffinity.required }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ .Values.antiAffinity.topologyKey }}
              labelSelector:
                matchLabels:
                  {{- include "dlog.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ .Values.antiAffinity.topologyKey }}
                labelSelector:
                  matchLabels:
                    {{- include "dlog.selector" . | nindent 20 }}
          {{- end }}
      {{- if .Values.spreadOverZones }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "dlog.selector" . | nindent 14 }}
      {{- end }}
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if .Values.rackFromZone }}
      # A missing label would give an empty variable, and the node would start without a rack.
      initContainers:
        - name: check-zone
          image: {{ include "dlog.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command:
            - sh
            - -c
            - ': "${DLOG_RACK:?rackFromZone needs Kubernetes 1.35, and the label topology.kubernetes.io/zone on each machine}"'
          env:
            - {{ $rack }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "dlog.containerSecurity" . | nindent 12 }}
      {{- end }}
      containers:
        - name: dlog
          image: {{ include "dlog.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- if .Values.maintenance }}
          # As process 1, sleep itself would ignore SIGTERM.
          command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
          {{- else }}
          command:
            - sh
            - -ec
            # Every pod can write to /dev/shm, whereas an emptyDir would stop `kubectl drain`.
            - |
              {
                head -n 1 /etc/dlog/config/$(POD_NAME).toml
                cat /etc/dlog/settings/$(POD_NAME).toml
              } >/dev/shm/dlog.toml
              exec "$0" "$@"
            - dlog
          args:
            - serve
            - --name=$(POD_NAME)
            - --config=/dev/shm/dlog.toml
            # A directory of its own, since the root of a volume belongs to root.
            - --data-dir=/var/lib/dlog/data
            {{- if .Values.persistence.journalSize }}
            - --journal-dir=/var/lib/dlog-journal/journals
            {{- end }}
            {{- /* Public hosts differ by pod, so with listeners the configuration files have these two. */}}
            {{- if not .Values.listeners }}
            - --listen={{ .Values.listenAddress }}:7411
            - --advertise=$(POD_NAME).{{ $domain }}:7411
            {{- end }}
            - --peer-listen={{ .Values.listenAddress }}:7412
            - --peer-advertise=$(POD_NAME).{{ $domain }}:7412
            - --ops-listen={{ .Values.listenAddress }}:7413
            {{- if .Values.insecure }}
            - --insecure
            {{- else }}
            - --certs=/etc/dlog/tls/$(POD_NAME)
            {{- end }}
            {{- if $tier.url }}
            - {{ print "--tier=" $tier.url | quote }}
            {{- with $tier.endpoint }}
            - {{ print "--tier-endpoint=" . | quote }}
            {{- end }}
            - --tier-credentials={{ $tier.credentials }}
            {{- with $tier.cache }}
            - --tier-cache={{ . }}
            {{- end }}
            - --tier-rate={{ $tier.rate }}
            - --tier-delete-delay={{ $tier.deleteDelay }}
            {{- end }}
          {{- end }}
          {{- with $tier.existingSecret }}
          envFrom:
            - secretRef: {name: {{ quote . }}}
          {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if .Values.rackFromZone }}
            - {{ $rack }}
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: client, containerPort: 7411}
            - {name: peer, containerPort: 7412}
            - {name: ops, containerPort: 7413}
            {{- range .Values.listeners }}
            - {name: {{ quote .name }}, containerPort: {{ int .port }}}
            {{- end }}
          {{- if not .Values.maintenance }}
          # /livez answers during recovery and while the node waits, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /livez, port: ops}
            timeoutSeconds: 5
            failureThreshold: 6
          {{- end }}
          readinessProbe:
            httpGet: {path: /readyz, port: ops}
            periodSeconds: 5
            timeoutSeconds: 3
          # Shows why a node refused to start in `kubectl describe pod`.
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            {{- include "dlog.containerSecurity" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/dlog}
            {{- if .Values.persistence.journalSize }}
            - {name: journal, mountPath: /var/lib/dlog-journal}
            {{- end }}
            - {name: config, mountPath: /etc/dlog/config, readOnly: true}
            - {name: settings, mountPath: /etc/dlog/settings, readOnly: true}
            {{- if not .Values.insecure }}
            # Not with subPath: Kubernetes wouldn't update renewed certificates.
            - {name: tls, mountPath: /etc/dlog/tls, readOnly: true}
            {{- end }}
            {{- if $hasFolder }}
            - {name: tier, mountPath: {{ trimPrefix "file://" $tier.url | quote }}}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ $name }}
        - name: settings
          downwardAPI:
            items:
              {{- range $i := until (int .Values.replicas) }}
              - path: {{ $name }}-{{ $i }}.toml
                fieldRef: {apiVersion: v1, fieldPath: "metadata.annotations['dlog/settings-{{ $i }}']"}
              {{- end }}
        {{- if $hasFolder }}
        - name: tier
          persistentVolumeClaim:
            claimName: {{ required "a folder must be shared: set tier.existingClaim" $tier.existingClaim | quote }}
        {{- end }}
        {{- if not .Values.insecure }}
        - name: tls
          projected:
            # 0440. A node refuses a key that every user can read.
            defaultMode: 288
            sources:
              {{- range $i := until (int .Values.replicas) }}
              - secret:
                  name: {{ $.Values.tls.secretPrefix | default (printf "%s-tls" $name) }}-{{ $i }}
                  # A pod needs only its own, and its node doesn't start without that.
                  optional: true
                  items:
                    {{- range $file := list "ca.crt" "tls.crt" "tls.key" }}
                    - {key: {{ $file }}, path: {{ $name }}-{{ $i }}/{{ $file }}}
                    {{- end }}
              {{- with $.Values.tls.publicSecret }}
              - secret:
                  name: {{ quote . }}
                  items:
                    - {key: tls.crt, path: {{ $name }}-{{ $i }}/web.crt}
                    - {key: tls.key, path: {{ $name }}-{{ $i }}/web.key}
              {{- end }}
              {{- with $.Values.tls.usersCaSecret }}
              - secret:
                  name: {{ quote . }}
                  items:
                    - {key: ca.crt, path: {{ $name }}-{{ $i }}/users-ca.crt}
              {{- end }}
              {{- end }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
    {{- if .Values.persistence.journalSize }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: journal
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.journalStorageClass | default .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.journalSize }}
    {{- end }}
