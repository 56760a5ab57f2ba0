{{- if .Values.monitoring.enabled }}
{{- $labels := merge (include "effectd.selector" . | fromYaml) .Values.monitoring.labels }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "effectd.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: health
      scheme: {{ include "effectd.healthScheme" . | lower }}
      {{- with .Values.monitoring.tlsConfig }}
      tlsConfig: {{ toJson . }}
      {{- end }}
      authorization:
        credentials: {name: {{ .Values.secrets.keys | quote }}, key: metrics.token}
      {{- /* The alert rules expect this job name. */}}
      relabelings:
        - {action: replace, targetLabel: job, replacement: effectd}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "alerts.yaml" | required "alerts.yaml is missing from the chart; it is a link to cmd/effectd/monitoring/alerts.yaml" | nindent 2 }}
{{- end }}
