# Tests how long a condition must last before its alert fires. Go tests fire the alerts on a real node.
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: two nodes have no leader for more than a minute
    interval: 15s
    input_series:
      - {series: 'effectd_leader{job="effectd",instance="a"}', values: '1 0x40'}
      - {series: 'effectd_leader{job="effectd",instance="b"}', values: '0 0x10 1x30'}
      - {series: 'effectd_trusted{job="effectd",instance="a"}', values: '1x40'}
      - {series: 'effectd_trusted{job="effectd",instance="b"}', values: '1x40'}
      - {series: 'effectd_clock_trusted{job="effectd",instance="a"}', values: '1x40'}
      - {series: 'effectd_clock_trusted{job="effectd",instance="b"}', values: '1x40'}
    alert_rule_test:
      - {eval_time: 45s, alertname: EffectdNoLeader, exp_alerts: []}
      - eval_time: 2m
        alertname: EffectdNoLeader
        exp_alerts: [{exp_labels: {severity: page, job: effectd}, exp_annotations: {summary: "The ledger has no leader, so requests are not served."}}]
      - {eval_time: 5m, alertname: EffectdNoLeader, exp_alerts: []}
  - name: one of two ledgers has no leader
    interval: 15s
    input_series:
      - {series: 'effectd_leader{job="effectd",instance="a"}', values: '1x40'}
      - {series: 'effectd_trusted{job="effectd",instance="a"}', values: '1x40'}
      - {series: 'effectd_clock_trusted{job="effectd",instance="a"}', values: '1x40'}
      - {series: 'effectd_ledger_info{job="effectd",instance="a",ledger="one"}', values: '1x40'}
      - {series: 'effectd_leader{job="effectd",instance="b"}', values: '0x40'}
      - {series: 'effectd_trusted{job="effectd",instance="b"}', values: '1x40'}
      - {series: 'effectd_clock_trusted{job="effectd",instance="b"}', values: '1x40'}
      - {series: 'effectd_ledger_info{job="effectd",instance="b",ledger="two"}', values: '1x40'}
    alert_rule_test:
      - eval_time: 2m
        alertname: EffectdNoLeader
        exp_alerts: [{exp_labels: {severity: page, job: effectd, ledger: two}, exp_annotations: {summary: "The ledger has no leader, so requests are not served."}}]
  - name: an admitted effect is not sent
    interval: 15s
    input_series:
      - {series: 'effectd_admitted_oldest_seconds{job="effectd",instance="a"}', values: '0+15x40'}
    alert_rule_test:
      - {eval_time: 1m, alertname: EffectdNothingSent, exp_alerts: []}
      - eval_time: 5m
        alertname: EffectdNothingSent
        exp_alerts: [{exp_labels: {severity: page, job: effectd, instance: a}, exp_annotations: {summary: "An effect was admitted 5m 0s ago and has not been sent."}}]
  - name: a node cannot send
    interval: 15s
    input_series:
      - {series: 'effectd_sends_held{job="effectd",instance="a"}', values: '1x40'}
      - {series: 'effectd_admitted_oldest_seconds{job="effectd",instance="a"}', values: '0+15x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: EffectdNothingSent
        exp_alerts: [{exp_labels: {severity: page, job: effectd, instance: a}, exp_annotations: {summary: "a has stopped sending, because it cannot write to its disk or its anchor."}}]
  - name: the clock stepped
    interval: 15s
    input_series:
      - {series: 'effectd_clock_trusted{job="effectd",instance="a"}', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 1m
        alertname: EffectdClockNotTrusted
        exp_alerts: [{exp_labels: {severity: page, job: effectd, instance: a}, exp_annotations: {summary: "The clock of a has jumped, so that node cannot write."}}]
  - name: the feed lags for several minutes
    interval: 15s
    input_series:
      - {series: 'effectd_feed_behind_seconds{job="effectd",instance="a"}', values: '0+15x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EffectdFeedBehind, exp_alerts: []}
      - eval_time: 7m
        alertname: EffectdFeedBehind
        exp_alerts: [{exp_labels: {severity: ticket, job: effectd, instance: a}, exp_annotations: {summary: "The feed is behind the log by 7m 0s, so its consumers see stale data."}}]
  - name: dropped steps fire at once, and until none is left
    interval: 15s
    input_series:
      - {series: 'effectd_steps_dropped{job="effectd",instance="a"}', values: '0x3 28x20 0x10'}
    alert_rule_test:
      - {eval_time: 45s, alertname: EffectdStepsDropped, exp_alerts: []}
      - eval_time: 1m
        alertname: EffectdStepsDropped
        exp_alerts: [{exp_labels: {severity: ticket, job: effectd, instance: a}, exp_annotations: {summary: "Accepted work has not been done (dropped steps: 28). Run: effectd list --not-done --dropped"}}]
      - {eval_time: 7m, alertname: EffectdStepsDropped, exp_alerts: []}
  - name: a contradiction fires at once, and until it is closed
    interval: 15s
    input_series:
      - {series: 'effectd_contradictions_open{job="effectd",instance="a"}', values: '0x3 2x20 0x10'}
    alert_rule_test:
      - {eval_time: 45s, alertname: EffectdContradicted, exp_alerts: []}
      - eval_time: 1m
        alertname: EffectdContradicted
        exp_alerts: [{exp_labels: {severity: page, job: effectd, instance: a}, exp_annotations: {summary: "Later evidence contradicts what the ledger recorded (open contradictions: 2). Run: effectd list --contradicted"}}]
      - {eval_time: 7m, alertname: EffectdContradicted, exp_alerts: []}
