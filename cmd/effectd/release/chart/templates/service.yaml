apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "effectd.selector" . | nindent 4 }}
spec:
  selector: {{- include "effectd.selector" . | nindent 4 }}
  ports:
    - {name: health, port: 9222, targetPort: health}
    {{- if not .Values.nats.url }}
    - {name: nats, port: 4222, targetPort: nats}
    {{- end }}
    {{- if include "effectd.hasAPI" . }}
    - {name: api, port: 8443, targetPort: api}
    {{- end }}
    {{- if include "effectd.hasConsole" . }}
    - {name: console, port: 8222, targetPort: console}
    {{- end }}
