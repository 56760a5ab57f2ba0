# Prometheus alert rules for effectd. The comments become the table in docs/reference/metrics.md.
groups:
  - name: effectd
    rules:
      # The node does not respond.
      # Action: Check its service and log, and the scraper's token. A standby, if there is one, takes over within seconds.
      - alert: EffectdDown
        expr: up{job="effectd"} == 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The node {{ $labels.instance }} is not responding."
      # The log is damaged, a required mark cannot be read, or the data directory is an unconfirmed copy. Nothing is
      # written or sent.
      # Action: Run `effectd doctor` for the cause. See docs/operations/recovery.md.
      - alert: EffectdNotTrusted
        expr: effectd_trusted == 0
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.instance }} does not trust its log, so it is not writing entries or sending effects."
      # The node's system clock jumped. On the leader, that blocks writes.
      # Action: Correct the clock. See docs/operations/troubleshooting.md#the-clock-is-not-trusted.
      - alert: EffectdClockNotTrusted
        expr: effectd_clock_trusted == 0
        labels: {severity: page}
        annotations:
          summary: "The clock of {{ $labels.instance }} has jumped, so that node cannot write."
      # The NATS servers do not respond to this node, or a majority is down.
      # Action: Repair the servers. Nothing is lost, and the ledger resumes automatically.
      - alert: EffectdLogSilent
        expr: effectd_log_silent_seconds > 5
        for: 30s
        labels: {severity: page}
        annotations:
          summary: "The log is not responding to {{ $labels.instance }}, so no effects are admitted or sent."
      # The ledger has had no leader for a minute.
      # Action: Run `effectd doctor` on each node.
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
      # An effect has waited a minute to be sent, or a node cannot send.
      # Action: Run `effectd ledger status`.
      - alert: EffectdNothingSent
        expr: effectd_sends_held == 1 or effectd_admitted_oldest_seconds > 60
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ if gt $value 1.0 }}An effect was admitted {{ $value | humanizeDuration }} ago and has not been sent.{{ else }}{{ $labels.instance }} has stopped sending, because it cannot write to its disk or its anchor.{{ end }}"
      # An operation's most recent requests did not get any of the responses that its contract expects.
      # Action: Run `effectd ledger status` for the cause, such as an outage or a rejected credential. Then resolve
      # unknown effects. See docs/guides/outcomes.md.
      - alert: EffectdOperationFails
        expr: effectd_failing_sends > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "{{ $labels.operation }}: the last {{ $value }} sends got no usable response."
      # Later evidence contradicts a settled effect, which may have been paid twice.
      # Action: Close the alarm. See docs/guides/outcomes.md#contradictions-and-corrections.
      - alert: EffectdContradicted
        expr: effectd_contradictions_open > 0
        labels: {severity: page}
        annotations:
          summary: "Later evidence contradicts what the ledger recorded (open contradictions: {{ $value }}). Run: effectd list --contradicted"
      # Steps expired or were not retried, so work that was accepted has not been done.
      # Action: Request it again, or give it up. See docs/guides/requests.md#work-that-was-not-done.
      - alert: EffectdStepsDropped
        expr: effectd_steps_dropped > 0
        labels: {severity: ticket}
        annotations:
          summary: "Accepted work has not been done (dropped steps: {{ $value }}). Run: effectd list --not-done --dropped"
      # Accepted work is neither done, underway nor decided.
      # Action: Run `effectd attention`.
      - alert: EffectdNeedsAttention
        expr: effectd_attention{cause!~"unknown|contradicted"} > 0 unless (effectd_attention{cause=~"expired|not_retried"} and on (job, instance) effectd_steps_dropped > 0) unless (effectd_attention{cause=~"stalled|unreachable|failing|credential|retry_after"} and on (job, instance) effectd_admitted_oldest_seconds > 60)
        labels: {severity: ticket}
        annotations:
          summary: "Work needs attention ({{ $labels.operation }} {{ $labels.cause }}: {{ $value }}). Run: effectd attention"
      # The disk or a limit in `effectd.yaml` is exhausted, and requests are refused.
      # Action: Free space. See docs/operations/troubleshooting.md#out-of-space.
      - alert: EffectdLimitReached
        expr: effectd_limit_ratio >= 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The limit {{ $labels.limit }} has been reached, so requests that depend on it are refused."
      # The health check in the `check` label is failing.
      # Action: Run `effectd ledger status` for the cause and the next step.
      - alert: EffectdTrouble
        expr: effectd_problem{level="trouble"} == 1
        for: 1m
        labels: {severity: page}
        annotations:
          summary: "The check {{ $labels.check }} is failing on {{ $labels.instance }}. To find the cause, run: effectd ledger status"
      # A node has found a problem that will need an operator.
      # Action: Run `effectd ledger status`.
      - alert: EffectdWarning
        expr: effectd_problem{level="warning"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The check {{ $labels.check }} reports a warning on {{ $labels.instance }}. To find the cause, run: effectd ledger status"
      # Less than 20% of a limit is left.
      # Action: Free space or raise the limit.
      - alert: EffectdNearLimit
        expr: effectd_limit_ratio >= 0.8 and effectd_limit_ratio < 1
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the limit {{ $labels.limit }} has been used."
      # An operator or `pause_after_unknown` has paused sending.
      # Action: Run `effectd ledger status` for the reason, then resume. See docs/guides/outcomes.md#pausing.
      - alert: EffectdPaused
        expr: effectd_paused > 0
        labels: {severity: ticket}
        annotations:
          summary: "Sending is paused in tenant {{ $labels.tenant }} (scope: {{ $labels.scope }}{{ with $labels.operation }} {{ . }}{{ end }})."
      # An effect has been unknown for an hour and still holds budget.
      # Action: Resolve or acknowledge it. See docs/guides/outcomes.md.
      - alert: EffectdUnknownForLong
        expr: effectd_unknown_oldest_seconds > 3600
        labels: {severity: ticket}
        annotations:
          summary: "The outcome of an effect has been unknown for {{ $value | humanizeDuration }}, and its budget is still reserved."
      # An effect has waited five minutes for approval.
      # Action: Run `effectd pending`, then `approve` or `deny`.
      - alert: EffectdApprovalWaits
        expr: effectd_approval_oldest_seconds > 300
        labels: {severity: ticket}
        annotations:
          summary: "An effect has been waiting for approval for {{ $value | humanizeDuration }}."
      # A task has 10% of its budget left.
      # Action: Raise the budget with `effectd task amend`, or let it run out.
      - alert: EffectdBudgetNearlySpent
        expr: effectd_budget_ratio >= 0.9
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the {{ $labels.unit }} budget of task {{ $labels.task }} has been used."
      # A root task that is in use expires soon.
      # Action: Extend it with `effectd task amend` before it expires, or close it. Waiting work keeps its expiry.
      - alert: EffectdTaskExpires
        expr: effectd_tasks_expiring > 0
        labels: {severity: ticket}
        annotations:
          summary: "A task that is in use expires soon. To see which, run: effectd doctor"
      # Requests are being refused because their task has expired or has no budget left.
      # Action: Run `effectd ledger status` for the task. Raise its budget, or open a new task.
      - alert: EffectdTaskRefuses
        expr: effectd_tasks_refusing > 0
        labels: {severity: ticket}
        annotations:
          summary: "Requests are being refused because their task has expired or has no budget left. To see which, run: effectd doctor"
      # An event has been missing from the feed for a minute.
      # Action: Run `effectd ledger status`. The log is complete.
      - alert: EffectdFeedBehind
        expr: effectd_feed_behind_seconds > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "The feed is behind the log by {{ $value | humanizeDuration }}, so its consumers see stale data."
      # The node's backup has not been written for ten minutes. See docs/operations/backups.md#continuous-backup.
      # Action: Run `effectd ledger status`.
      - alert: EffectdBackupFails
        expr: effectd_backup_failing_seconds > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $labels.instance }} has not been able to write its backup for {{ $value | humanizeDuration }}."
      # A user, a token, a client certificate, a certificate's chain, the room in a store or the time for a
      # resubmission ends soon. See docs/operations/monitoring.md#what-ends.
      # Action: Run `effectd doctor` for the date and the remedy.
      - alert: EffectdEndsSoon
        expr: effectd_ends_soon > 0
        labels: {severity: ticket}
        annotations:
          summary: "Work will stop soon ({{ $labels.kind }}: {{ $value }}). To see when, and what to do, run: effectd doctor"
      # The node's certificate has expired, so TLS connections fail.
      # Action: Renew it, and replace the files.
      - alert: EffectdCertificateEnded
        expr: effectd_certificate_expiry_seconds <= 0
        labels: {severity: page}
        annotations:
          summary: "The certificate for {{ $labels.instance }} has expired, so clients cannot connect over TLS."
      # The node's certificate expires within 14 days.
      # Action: Renew it, and replace the files.
      - alert: EffectdCertificateEnds
        expr: effectd_certificate_expiry_seconds < 14 * 86400 and effectd_certificate_expiry_seconds > 0
        labels: {severity: ticket}
        annotations:
          summary: "The certificate for {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
