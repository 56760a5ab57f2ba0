{{- if and .Values.createLedger (not .Values.settings.backup) }}
  {{- fail "createLedger requires settings.backup, because only a backup shows a node with an empty volume that a ledger already exists" }}
{{- end }}
{{- if and (or .Values.settings.backup .Values.rules.policy .Values.rules.users) (not (and .Values.rules.policy .Values.rules.users)) }}
  {{- fail "rules.policy and rules.users are required; pass them with --set-file" }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "effectd.rules" . }}
  labels: {{- include "effectd.selector" . | nindent 4 }}
data:
  effectd.yaml: {{ include "effectd.settings" . | toJson }}
  {{- if .Values.rules.policy }}
  policy.cedar: {{ toJson .Values.rules.policy }}
  users.yaml: {{ toJson .Values.rules.users }}
  {{- end }}
  {{- with .Values.rules.retired }}
  retired.yaml: {{ toJson . }}
  {{- end }}
  {{- range $name, $text := .Values.rules.operations }}
  operation.{{ $name }}.yaml: {{ toJson $text }}
  {{- end }}
---
{{- /* Every start of a container reads this, even in a pod that a rolling update has not reached. */}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-bootstrap
  labels: {{- include "effectd.selector" . | nindent 4 }}
data:
  mode: {{ ternary "create" "true" .Values.createLedger | quote }}
