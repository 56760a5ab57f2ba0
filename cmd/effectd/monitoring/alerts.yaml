# Prometheus alert rules for effectd. For the response to each alert, see docs/operations/monitoring.md.
groups:
  - name: effectd
    rules:
      - alert: EffectdDown
        expr: up{job="effectd"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} is not responding."
      - alert: EffectdNotTrusted
        expr: effectd_trusted == 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not trust its log, so it is not writing entries or sending effects."
      - alert: EffectdClockNotTrusted
        expr: effectd_clock_trusted == 0
        labels: {severity: page}
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped, so writes are blocked."
      - alert: EffectdLogSilent
        expr: effectd_log_silent_seconds > 5
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The log is not responding to {{ $labels.instance }}, so no effects are admitted or sent."
      - alert: EffectdNoLeader
        expr: >-
          max by (job, ledger) (
            effectd_leader * on (job, instance) group_left (ledger) effectd_ledger_info
            or on (job, instance) effectd_leader
          ) == 0 and on (job, ledger) min by (job, ledger) (
            effectd_trusted * effectd_clock_trusted * on (job, instance) group_left (ledger) effectd_ledger_info
            or on (job, instance) effectd_trusted * effectd_clock_trusted
          ) == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The ledger has no leader, so requests are not served."
      - alert: EffectdNothingSent
        expr: effectd_sends_held == 1 or effectd_admitted_oldest_seconds > 60
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ if gt $value 1.0 }}An effect was admitted {{ $value | humanizeDuration }} ago and has not been sent.{{ else }}{{ $labels.instance }} has stopped sending, because it cannot write to its disk or its anchor.{{ end }}"
      - alert: EffectdOperationFails
        expr: effectd_failing_sends > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.operation }}: the last {{ $value }} sends got no usable response."
      - alert: EffectdContradicted
        expr: effectd_contradictions_open > 0
        labels: {severity: page}
        annotations:
          summary: "Later evidence contradicts what the ledger recorded (open contradictions: {{ $value }}). Run: effectd list --contradicted"
      - alert: EffectdLimitReached
        expr: effectd_limit_ratio >= 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The limit {{ $labels.limit }} has been reached, so requests that depend on it are refused."
      - alert: EffectdTrouble
        expr: effectd_problem{level="trouble"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The check {{ $labels.check }} is failing on {{ $labels.instance }}. To find the cause, run: effectd ledger status"
      - alert: EffectdWarning
        expr: effectd_problem{level="warning"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The check {{ $labels.check }} reports a warning on {{ $labels.instance }}. To find the cause, run: effectd ledger status"
      - alert: EffectdNearLimit
        expr: effectd_limit_ratio >= 0.8 and effectd_limit_ratio < 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the limit {{ $labels.limit }} has been used."
      - alert: EffectdPaused
        expr: effectd_paused > 0
        labels: {severity: ticket}
        annotations:
          summary: "Sending is paused in tenant {{ $labels.tenant }} (scope: {{ $labels.scope }}{{ with $labels.operation }} {{ . }}{{ end }})."
      - alert: EffectdUnknownForLong
        expr: effectd_unknown_oldest_seconds > 3600
        labels: {severity: ticket}
        annotations:
          summary: "The outcome of an effect has been unknown for {{ $value | humanizeDuration }}, and its budget is still reserved."
      - alert: EffectdApprovalWaits
        expr: effectd_approval_oldest_seconds > 300
        labels: {severity: ticket}
        annotations:
          summary: "An effect has been waiting for approval for {{ $value | humanizeDuration }}."
      - alert: EffectdBudgetNearlySpent
        expr: effectd_budget_ratio >= 0.9
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.unit }} budget of task {{ $labels.task }} has been used."
      - alert: EffectdFeedBehind
        expr: effectd_feed_behind_seconds > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The feed is behind the log by {{ $value | humanizeDuration }}, so its consumers see stale data."
      - alert: EffectdBackupFails
        expr: effectd_backup_failing_seconds > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has not been able to write its backup for {{ $value | humanizeDuration }}."
      - alert: EffectdCertificateEnded
        expr: effectd_certificate_expiry_seconds <= 0
        labels: {severity: page}
        annotations:
          summary: "The certificate for {{ $labels.instance }} has expired, so clients cannot connect over TLS."
      - alert: EffectdCertificateEnds
        expr: effectd_certificate_expiry_seconds < 14 * 86400 and effectd_certificate_expiry_seconds > 0
        labels: {severity: ticket}
        annotations:
          summary: "The certificate for {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
