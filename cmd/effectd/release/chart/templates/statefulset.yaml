{{- $scheme := include "effectd.healthScheme" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "effectd.selector" . | nindent 4 }}
spec:
  replicas: {{ if .Values.nats.url }}{{ .Values.nats.nodes }}{{ else }}1{{ end }}
  serviceName: {{ .Release.Name }}
  {{- /* A pod that waits for a ledger or for confirm-place must not hold back the others. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "effectd.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "effectd.selector" . | nindent 8 }}
      annotations:
        {{- /* Replaces a pod that is still waiting for its chance to create a ledger. */}}
        effectd/create-ledger: {{ .Values.createLedger | quote }}
    spec:
      terminationGracePeriodSeconds: {{ add .Values.shutdownBudgetSeconds 30 }}
      {{- /* The variables of a Service named effectd would look like settings. */}}
      enableServiceLinks: false
      automountServiceAccountToken: false
      serviceAccountName: {{ .Values.serviceAccountName | quote }}
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "effectd.selector" . | nindent 14 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        {{- /* The default would make the ledger's keys group-writable at every mount. */}}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: effectd
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion | toString) | quote }}
          args:
            - serve
            - --config=/etc/effectd
            - --watch
            {{- if .Values.maintenance }}
            - --maintenance
            {{- end }}
            - --console={{ if include "effectd.hasConsole" . }}0.0.0.0{{ else }}127.0.0.1{{ end }}:8222
            - --metrics=0.0.0.0:9222
            {{- if include "effectd.hasAPI" . }}
            - --api=0.0.0.0:8443
            {{- end }}
            {{- with .Values.nats }}
            {{- if .url }}
            - {{ printf "--nats=%s" .url | quote }}
            - --{{ ternary "creds" "nkey" (hasSuffix ".creds" .credentials) }}=/var/lib/effectd/keys/{{ .credentials }}
            {{- else }}
            - --listen=0.0.0.0:4222
            {{- end }}
            {{- end }}
          envFrom:
            - secretRef: {name: {{ .Values.secrets.environment | quote }}}
          env:
            {{- range $name, $value := .Values.env }}
            {{- if has $name (list "EFFECTD_BOOTSTRAP" "EFFECTD_BACKUP" "EFFECTD_ROOT_KEY") }}
              {{- fail (printf "env.%s is not allowed; use createLedger, settings.backup and secrets.environment" $name) }}
            {{- end }}
            - {name: {{ $name | quote }}, value: {{ $value | quote }}}
            {{- end }}
            - {name: CREDENTIALS_DIRECTORY, value: /run/effectd/operations}
            - name: EFFECTD_BOOTSTRAP
              valueFrom:
                configMapKeyRef: {name: {{ .Release.Name }}-bootstrap, key: mode}
            {{- /* Naming the key keeps a pod from starting without it. */}}
            - name: EFFECTD_ROOT_KEY
              valueFrom:
                secretKeyRef: {name: {{ .Values.secrets.environment | quote }}, key: EFFECTD_ROOT_KEY}
          ports:
            - {name: health, containerPort: 9222}
            {{- if not .Values.nats.url }}
            - {name: nats, containerPort: 4222}
            {{- end }}
            {{- if include "effectd.hasAPI" . }}
            - {name: api, containerPort: 8443}
            {{- end }}
            {{- if include "effectd.hasConsole" . }}
            - {name: console, containerPort: 8222}
            {{- end }}
          {{- if not .Values.maintenance }}
          {{- /* Nothing listens while a node waits, restores or replays its log, and a restart would not help. */}}
          startupProbe:
            httpGet: {path: /livez, port: health, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 1000000
          livenessProbe:
            httpGet: {path: /livez, port: health, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: {path: /readyz, port: health, scheme: {{ $scheme }}}
            periodSeconds: 5
            timeoutSeconds: 3
          {{- end }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/effectd}
            {{- if .Values.storage.marksSize }}
            - {name: marks, mountPath: /var/lib/effectd-marks}
            {{- end }}
            - {name: keys, mountPath: /var/lib/effectd/keys, readOnly: true}
            - {name: rules, mountPath: /etc/effectd, readOnly: true}
            - {name: operations, mountPath: /run/effectd/operations, readOnly: true}
            {{- if .Values.secrets.tls }}
            - {name: tls, mountPath: /run/effectd/tls, readOnly: true}
            {{- end }}
            - {name: tmp, mountPath: /tmp}
      volumes:
        {{- /* One volume has all rules, because the kubelet updates only a single volume atomically. */}}
        - name: rules
          configMap:
            name: {{ include "effectd.rules" . }}
            items:
              - {key: effectd.yaml, path: effectd.yaml}
              {{- if .Values.rules.policy }}
              - {key: policy.cedar, path: policy.cedar}
              - {key: users.yaml, path: users.yaml}
              {{- end }}
              {{- if .Values.rules.retired }}
              - {key: retired.yaml, path: retired.yaml}
              {{- end }}
              {{- range $name, $_ := .Values.rules.operations }}
              - {key: operation.{{ $name }}.yaml, path: operations/{{ $name }}.yaml}
              {{- end }}
        {{- /* 288 is 0440. The files belong to root and to fsGroup. */}}
        - name: keys
          secret: {secretName: {{ .Values.secrets.keys | quote }}, defaultMode: 288}
        - name: operations
          secret: {secretName: {{ .Values.secrets.operations | quote }}, defaultMode: 288, optional: true}
        {{- with .Values.secrets.tls }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size | quote }}}
    {{- if .Values.storage.marksSize }}
    - metadata:
        name: marks
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.marksSize | quote }}}
    {{- end }}
