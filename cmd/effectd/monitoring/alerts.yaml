# Prometheus alert rules for effectd. Each says what is wrong; what to do stands in docs/monitoring.md.
groups:
  - name: effectd
    rules:
      - alert: EffectdDown
        expr: up{job="effectd"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} does not answer."
      - alert: EffectdNotTrusted
        expr: effectd_trusted == 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not trust its log: nothing is written or sent."
      - alert: EffectdClockNotTrusted
        expr: effectd_clock_trusted == 0
        labels: {severity: page}
        annotations:
          summary: "The clock of {{ $labels.instance }} has stepped: nothing is written."
      - alert: EffectdLogSilent
        expr: effectd_log_silent_seconds > 5
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The log does not answer {{ $labels.instance }}: nothing is decided or sent."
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
          summary: "No node leads: requests are not answered."
      - alert: EffectdNothingSent
        expr: effectd_sends_held == 1 or effectd_admitted_oldest_seconds > 60
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ if gt $value 1.0 }}An effect was admitted {{ $value | humanizeDuration }} ago and is not sent.{{ else }}{{ $labels.instance }} sends nothing: its disk or its anchor cannot be written.{{ end }}"
      - alert: EffectdOperationFails
        expr: effectd_failing_sends >= 3
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.operation }}: the last {{ $value }} sends have failed."
      - alert: EffectdLimitReached
        expr: effectd_limit_ratio >= 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.limit }} is used up: what needs it is refused."
      - alert: EffectdTrouble
        expr: effectd_problem{level="trouble"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The check {{ $labels.check }} fails on {{ $labels.instance }}: effectd ledger status reports the cause."
      - alert: EffectdWarning
        expr: effectd_problem{level="warning"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The check {{ $labels.check }} warns on {{ $labels.instance }}: effectd ledger status reports the cause."
      - alert: EffectdNearLimit
        expr: effectd_limit_ratio >= 0.8 and effectd_limit_ratio < 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.limit }} is used."
      - alert: EffectdUnknownForLong
        expr: effectd_unknown_oldest_seconds > 3600
        labels: {severity: ticket}
        annotations:
          summary: "An effect has been unknown for {{ $value | humanizeDuration }}, and holds its budget."
      - alert: EffectdApprovalWaits
        expr: effectd_approval_oldest_seconds > 300
        labels: {severity: ticket}
        annotations:
          summary: "An effect has waited for a person for {{ $value | humanizeDuration }}."
      - alert: EffectdBudgetNearlySpent
        expr: effectd_budget_ratio >= 0.9
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.unit }} of task {{ $labels.task }} is used."
      - alert: EffectdFeedBehind
        expr: effectd_feed_behind_seconds > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The feed has lacked an event for {{ $value | humanizeDuration }}: auditors see what was."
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
          summary: "The certificate of {{ $labels.instance }} has ended: nobody connects by TLS."
      - alert: EffectdCertificateEnds
        expr: effectd_certificate_expiry_seconds < 14 * 86400 and effectd_certificate_expiry_seconds > 0
        labels: {severity: ticket}
        annotations:
          summary: "The certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
