{{- define "effectd.selector" -}}
app.kubernetes.io/name: effectd
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* The content of effectd.yaml. */}}
{{- define "effectd.settings" -}}
{{- $settings := deepCopy .Values.settings }}
{{- if hasKey $settings "shutdown_budget" }}
  {{- fail "set shutdownBudgetSeconds instead of settings.shutdown_budget, so that the pod's grace period follows it" }}
{{- end }}
{{- $_ := set $settings "shutdown_budget" (printf "%ds" (int .Values.shutdownBudgetSeconds)) }}
{{- if .Values.secrets.tls }}
  {{- $_ := merge $settings (dict "tls" (dict "cert" "/run/effectd/tls/tls.crt" "key" "/run/effectd/tls/tls.key")) }}
{{- else if .Values.allowPlaintext }}
  {{- $_ := merge $settings (dict "tls" (dict "allow_plaintext" true)) }}
{{- else }}
  {{- fail "without TLS, the cluster's network can read and modify requests, replies and the metrics token; set secrets.tls to a Secret of type kubernetes.io/tls, or allowPlaintext=true if that network is private or a mesh encrypts it" }}
{{- end }}
{{- /* Helm reads YAML 1.1, in which the key "on" means true. */}}
{{- if and (kindIs "map" $settings.notify) (hasKey $settings.notify "true") }}
  {{- $_ := merge $settings.notify (dict "on" (get $settings.notify "true")) }}
  {{- $_ := unset $settings.notify "true" }}
{{- end }}
{{- toYaml $settings }}
{{- end }}

{{- /*
The name of the ConfigMap of rules. It changes with whatever a running pod cannot follow: the
settings that need a restart, and the list of files, which is part of the pod. Otherwise an old pod
would apply a new revision without its new operation.
*/}}
{{- define "effectd.rules" -}}
{{- $fixed := omit (include "effectd.settings" . | fromYaml) "revision" "limits" "permit_ttl" }}
{{- $operations := keys .Values.rules.operations | sortAlpha }}
{{- .Release.Name }}-rules-{{ list $fixed $operations (empty .Values.rules.policy) (empty .Values.rules.retired) | toJson | sha256sum | trunc 10 }}
{{- end }}

{{- /* The HTTP API is served to other pods only with TLS, or behind a proxy that terminates it. */}}
{{- define "effectd.hasAPI" -}}
{{- if or .Values.secrets.tls (dig "api" "url" "" .Values.settings) }}true{{ end }}
{{- end }}

{{- /* A node serves the console to other machines only with TLS. */}}
{{- define "effectd.hasConsole" -}}
{{- if and .Values.secrets.tls (hasPrefix "https://" (dig "console" "url" "" .Values.settings)) }}true{{ end }}
{{- end }}

{{- define "effectd.healthScheme" -}}
{{- if .Values.secrets.tls }}HTTPS{{ else }}HTTP{{ end }}
{{- end }}
