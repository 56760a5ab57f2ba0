# How long something must be wrong before an alert fires; that each fires for a real node is tested there.
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: nobody leads for more than a minute, of two nodes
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
        exp_alerts: [{exp_labels: {severity: page, job: effectd}, exp_annotations: {summary: "No node leads: requests are not answered."}}]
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
        exp_alerts: [{exp_labels: {severity: page, job: effectd, ledger: two}, exp_annotations: {summary: "No node leads: requests are not answered."}}]
  - name: an admitted effect is not sent
    interval: 15s
    input_series:
      - {series: 'effectd_admitted_oldest_seconds{job="effectd",instance="a"}', values: '0+15x40'}
    alert_rule_test:
      - {eval_time: 1m, alertname: EffectdNothingSent, exp_alerts: []}
      - eval_time: 5m
        alertname: EffectdNothingSent
        exp_alerts: [{exp_labels: {severity: page, job: effectd, instance: a}, exp_annotations: {summary: "An effect was admitted 5m 0s ago and is not sent."}}]
  - name: a node cannot send
    interval: 15s
    input_series:
      - {series: 'effectd_sends_held{job="effectd",instance="a"}', values: '1x40'}
      - {series: 'effectd_admitted_oldest_seconds{job="effectd",instance="a"}', values: '0+15x40'}
    alert_rule_test:
      - eval_time: 5m
        alertname: EffectdNothingSent
        exp_alerts: [{exp_labels: {severity: page, job: effectd, instance: a}, exp_annotations: {summary: "a sends nothing: its disk or its anchor cannot be written."}}]
  - name: the clock stepped
    interval: 15s
    input_series:
      - {series: 'effectd_clock_trusted{job="effectd",instance="a"}', values: '1 0x10'}
    alert_rule_test:
      - eval_time: 1m
        alertname: EffectdClockNotTrusted
        exp_alerts: [{exp_labels: {severity: page, job: effectd, instance: a}, exp_annotations: {summary: "The clock of a has stepped: nothing is written."}}]
  - name: the feed is behind for long
    interval: 15s
    input_series:
      - {series: 'effectd_feed_behind_seconds{job="effectd",instance="a"}', values: '0+15x60'}
    alert_rule_test:
      - {eval_time: 5m, alertname: EffectdFeedBehind, exp_alerts: []}
      - eval_time: 7m
        alertname: EffectdFeedBehind
        exp_alerts: [{exp_labels: {severity: ticket, job: effectd, instance: a}, exp_annotations: {summary: "The feed has lacked an event for 7m 0s: auditors see what was."}}]
