package monitor_test

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Whenever a view produces a finding, the view's metrics trigger the corresponding alert and no
// other (invariant O3). Just below the threshold, there is no finding and no alert fires.
func TestEachFindingFiresItsAlert(t *testing.T) {
	tiertest.System(t)
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skip("promtool is not installed")
	}
	rules, err := os.ReadFile("../../../cmd/effectd/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	var cases strings.Builder
	cases.WriteString("rule_files: [rules.yaml]\nevaluation_interval: 1m\ntests:\n")
	for _, c := range newAlertScenarios() {
		for _, wrong := range []bool{false, true} {
			w, v := c.build(t, wrong)
			found := map[string]bool{}
			for _, f := range v.Findings(monitor.Owner()) {
				severity := "page"
				if f.Warning {
					severity = "ticket"
				}
				found[fmt.Sprintf("{alertname=%q, severity=%q}", f.Alert, severity)] = true
				if wrong && f.Alert != c.alert {
					t.Errorf("%s: found %+v", c.alert, f)
				}
			}
			if (len(found) > 0) != wrong {
				t.Errorf("%s: wrong is %v, found %v", c.alert, wrong, found)
			}
			w.Monitor = monitor.New(func() monitor.View { return v })
			fmt.Fprintf(&cases, "  - name: %s %v\n    interval: 1m\n    input_series:\n", c.alert, wrong)
			for series, value := range w.scrape() {
				if strings.HasPrefix(series, "effectd_") && !strings.Contains(series, "_bucket") {
					name, labels, _ := strings.Cut(strings.TrimSuffix(series, "}"), "{")
					fmt.Fprintf(&cases, "      - {series: '%s{job=\"effectd\",instance=\"a\",%s}', values: '%sx1'}\n", name, labels, value)
				}
			}
			cases.WriteString("    promql_expr_test:\n      - expr: 'group by (alertname, severity) (ALERTS{alertstate=\"firing\"})'\n        eval_time: 0m\n        exp_samples:\n")
			for _, labels := range slices.Sorted(maps.Keys(found)) {
				fmt.Fprintf(&cases, "          - {labels: '%s', value: 1}\n", labels)
			}
		}
	}
	var quick strings.Builder // the rules without their "for" clauses
	for line := range strings.Lines(string(rules)) {
		if !strings.HasPrefix(strings.TrimSpace(line), "for:") {
			quick.WriteString(line)
		}
	}
	for name, text := range map[string]string{"rules.yaml": quick.String(), "cases.yaml": cases.String()} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	command := exec.Command(promtool, "test", "rules", "cases.yaml")
	command.Dir = dir
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// An alertScenario describes how to set up the problem that triggers one alert.
type alertScenario struct {
	alert     string
	setupLog  func(w *monitoredLedger, wrong bool)
	age       time.Duration // how long the problem must last before it is reported
	setupView func(v *monitor.View, wrong bool)
	// isPerUser is set if the view's problem belongs to one producer, and concernsHolders if the
	// log's problem affects every holder of the task.
	isPerUser, concernsHolders bool
}

// build returns a ledger and a view that have the problem, or stop just short of it.
func (c alertScenario) build(t *testing.T, wrong bool) (*monitoredLedger, monitor.View) {
	w := newMonitoredLedger(t)
	if c.setupLog != nil {
		c.setupLog(w, wrong)
	}
	v := *w.view()
	v.Now = w.At.Add(c.age)
	if !wrong {
		v.Now = v.Now.Add(-2 * time.Second)
	}
	if c.setupView != nil {
		c.setupView(&v, wrong)
	}
	return w, v
}

func newAlertScenarios() []alertScenario {
	either := func(wrong bool, is, before time.Duration) time.Duration {
		if wrong {
			return is
		}
		return before
	}
	limit := func(ratio, before int64) func(*monitor.View, bool) {
		return func(v *monitor.View, wrong bool) {
			used := before
			if wrong {
				used = ratio
			}
			v.Limits = []monitor.Limit{{Name: "spool_bytes", Used: used, Bound: 100}}
		}
	}
	return []alertScenario{
		{alert: "EffectdNotTrusted", setupView: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Distrusted, v.Dispatching, v.Leads, v.Leaderless = "why", false, false, true
			}
		}},
		{alert: "EffectdClockNotTrusted", setupView: func(v *monitor.View, wrong bool) {
			if wrong { // Simulate a node whose clock is untrusted at startup.
				v.ClockTrusted, v.Dispatching, v.Leads, v.Leaderless = false, false, false, true
			}
		}},
		{alert: "EffectdLogSilent", setupView: func(v *monitor.View, wrong bool) { v.LogSilent = either(wrong, 6*time.Second, 5*time.Second) }},
		{alert: "EffectdNoLeader", setupView: func(v *monitor.View, wrong bool) { v.Leads, v.Leaderless = !wrong, wrong }},
		{alert: "EffectdNothingSent", setupView: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Held, v.Dispatching = "why", false
			}
		}},
		{alert: "EffectdLimitReached", setupView: func(v *monitor.View, wrong bool) {
			if wrong {
				limit(100, 0)(v, true)
			}
		}},
		{alert: "EffectdTrouble", setupView: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Problems = []monitor.Problem{{Check: "append", Message: "why"}}
			}
		}},
		{alert: "EffectdWarning", setupView: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Problems = []monitor.Problem{{Check: "heads", Message: "why", Warning: true}}
			}
		}},
		{alert: "EffectdNearLimit", setupView: limit(80, 79)},
		{alert: "EffectdNearLimit", isPerUser: true, setupView: func(v *monitor.View, wrong bool) {
			limit(80, 79)(v, wrong)
			v.Limits[0].User = rehearsal.Producer
			v.Limits = append(v.Limits, monitor.Limit{Name: v.Limits[0].Name, Used: 1, Bound: 100, User: rehearsal.Stranger})
		}},
		{alert: "EffectdBudgetNearlySpent", concernsHolders: true, setupLog: func(w *monitoredLedger, wrong bool) {
			amount := map[bool]int{true: 9000, false: 8999}[wrong]
			w.apply(rehearsal.Submit(rehearsal.Producer, "charge", fmt.Sprintf(`{"account":"a","amount":%d}`, amount), "run", "large"))
		}},
		{alert: "EffectdTaskExpires", concernsHolders: true, age: 22*time.Hour - 24*time.Minute, setupLog: func(w *monitoredLedger, _ bool) {
			w.apply(aggregate.AmendTask{Caller: rehearsal.Operator, Request: wire.TaskAmendRequest{TaskID: "t"}, ExpiresAt: w.At.Add(24*time.Hour + time.Second)})
			w.send("paid", events.OutcomeSucceeded, 200)
		}},
		{alert: "EffectdTaskRefuses", setupLog: func(w *monitoredLedger, wrong bool) {
			if wrong {
				w.request(rehearsal.Producer, "t", 20_000)
			}
		}},
		{alert: "EffectdFeedBehind", setupView: func(v *monitor.View, wrong bool) {
			v.Feed, v.FeedLate = wire.Feed{Behind: 5}, either(wrong, 61*time.Second, time.Minute)
		}},
		{alert: "EffectdBackupFails", setupView: func(v *monitor.View, wrong bool) {
			v.Backup, v.BackupLate = errors.New("why"), either(wrong, time.Second, 0)
		}},
		{alert: "EffectdCertificateEnds", setupView: func(v *monitor.View, wrong bool) {
			v.Certificate = v.Now.Time().Add(either(wrong, 13*24*time.Hour, 15*24*time.Hour))
		}},
		{alert: "EffectdCertificateEnded", setupView: func(v *monitor.View, wrong bool) {
			v.Certificate = v.Now.Time().Add(either(wrong, -time.Second, 15*24*time.Hour))
		}},
		{alert: "EffectdEndsSoon", age: 27*day + time.Second, setupLog: func(w *monitoredLedger, _ bool) {
			w.Credentials.RecordUse(w.addToken(rehearsal.Producer, 30*day), w.At.Add(26*day))
		}},
		{alert: "EffectdEndsSoon", age: 27*day + time.Second, setupLog: func(w *monitoredLedger, _ bool) { w.setExpiry(rehearsal.Producer, 30*day) }},
		{alert: "EffectdEndsSoon", setupView: func(v *monitor.View, wrong bool) {
			end := v.Now.Time().Add(either(wrong, 13*day, 15*day))
			v.Certificates = []monitor.Certificate{{Kind: monitor.NATSCertificate, NotBefore: end.Add(-365 * day), NotAfter: end}}
		}},
		{alert: "EffectdEndsSoon", setupView: func(v *monitor.View, wrong bool) {
			v.Space.Forecasts = []monitor.Forecast{{Kind: monitor.DiskSpace, Left: either(wrong, 13*day, 15*day), Notice: 14 * day}}
		}},
		{alert: "EffectdOperationFails", setupLog: func(w *monitoredLedger, wrong bool) {
			for n := range 3 {
				if n < 2 || wrong {
					w.send(events.CausalID(fmt.Sprint(n)), events.OutcomeUnknown, 0)
				}
			}
		}},
		{alert: "EffectdNothingSent", age: time.Minute + time.Second, setupLog: func(w *monitoredLedger, _ bool) {
			w.apply(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", "admitted"))
		}},
		{alert: "EffectdPaused", concernsHolders: true, age: time.Minute + time.Second, setupLog: func(w *monitoredLedger, wrong bool) {
			if wrong { // the waiting effect must not also fire EffectdNothingSent
				w.apply(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", "admitted"))
				w.apply(aggregate.Pause{Caller: rehearsal.Operator, Reason: "outage"})
			}
		}},
		{alert: "EffectdStepsDropped", setupView: func(v *monitor.View, wrong bool) {
			v.CountDropped = func(c *aggregate.Caller) monitor.DroppedCount {
				if !wrong || c != nil && (c.Tenant != "main" || c.Principal == rehearsal.Other.Principal) {
					return monitor.DroppedCount{}
				}
				return monitor.DroppedCount{Totals: []aggregate.DroppedSteps{{Tenant: "main", Count: 1}}}
			}
		}, isPerUser: true},
		{alert: "EffectdNeedsAttention", setupView: func(v *monitor.View, wrong bool) {
			v.FindAttention = func(c *aggregate.Caller) (r attention.Report, _ error) {
				if isMain := c == nil || c.Tenant == "main"; isMain && wrong {
					r.Items = []attention.Item{{Tenant: "main", AttentionItem: wire.AttentionItem{Cause: "failed", Operation: "charge", Count: 1}}}
				}
				return r, nil
			}
		}, isPerUser: true},
		{alert: "EffectdContradicted", setupLog: func(w *monitoredLedger, wrong bool) {
			if id := w.contradict("declined"); !wrong {
				w.apply(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: id, Reason: "refunded"})
			}
		}},
		{alert: "EffectdWarning", setupLog: func(w *monitoredLedger, wrong bool) {
			if id := w.reportUnapplied("paid", "first"); !wrong {
				w.apply(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: id, Reason: "checked"})
			}
		}},
		{alert: "EffectdUnknownForLong", age: time.Hour + time.Second, setupLog: func(w *monitoredLedger, _ bool) { w.send("lost", events.OutcomeUnknown, 0) }},
		{alert: "EffectdApprovalWaits", age: 5*time.Minute + time.Second, setupLog: func(w *monitoredLedger, _ bool) {
			w.apply(rehearsal.Submit(rehearsal.Producer, "wire", payload, "run", "waits"))
		}},
	}
}

// Every kind of finding is a line in the status and in the console, unless this table names the
// place where the display shows it instead. The table also lists the findings that are notified for
// as long as they last.
func TestEveryKindOfFindingIsDisplayed(t *testing.T) {
	type exception struct{ statusField, consoleCard, notification string }
	exceptions := map[string]exception{
		"EffectdNotTrusted":        {statusField: "trusted", notification: "distrust"},
		"EffectdClockNotTrusted":   {statusField: "clock_trusted"},
		"EffectdFeedBehind":        {statusField: "feed"},
		"EffectdPaused":            {statusField: "pauses", consoleCard: "pauses"},
		"EffectdOperationFails":    {consoleCard: "incidents", notification: "failing"},
		"EffectdUnknownForLong":    {consoleCard: "incidents"},
		"EffectdApprovalWaits":     {consoleCard: "approvals"},
		"EffectdBudgetNearlySpent": {consoleCard: "budgets", notification: "budget"},
		"EffectdTaskExpires":       {notification: "budget"},
		"EffectdEndsSoon":          {notification: "attention"},
		"EffectdTaskRefuses":       {notification: "budget"},
		"EffectdContradicted":      {consoleCard: "contradictions"},
		"EffectdStepsDropped":      {consoleCard: "dropped"},
		"EffectdNeedsAttention":    {consoleCard: "attention"},
		"EffectdWarning evidence":  {consoleCard: "unapplied evidence"},
	}
	rules, err := os.ReadFile("../../../cmd/effectd/monitoring/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	found := map[string]bool{"EffectdDown": true} // a node cannot report that it is down
	for _, c := range newAlertScenarios() {
		_, v := c.build(t, true)
		for _, f := range v.Findings(monitor.Owner()) {
			found[f.Alert] = true
			want, notification := exceptions[strings.TrimSpace(f.Alert+" "+f.Check)], ""
			if f.Notice != nil {
				notification = f.Notice.On
			}
			if f.Dedicated != (want.statusField != "") || f.Listed != (want.consoleCard != "") || notification != want.notification {
				t.Errorf("%s: dedicated = %v, listed = %v, notification = %q, want %+v", f.Alert, f.Dedicated, f.Listed, notification, want)
			}
			if f.Unready && (f.Warning || !f.Local || v.Ready()) {
				t.Errorf("%s: finding = %+v, ready = %v, want a local trouble that makes the node unready", f.Alert, f, v.Ready())
			}
		}
	}
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllSubmatch(rules, -1) {
		if !found[string(m[1])] {
			t.Errorf("alert %s has no corresponding finding", m[1])
		}
	}
}

// A count that did not finish must not look like a ledger without dropped steps.
func TestLateCountOfDroppedStepsIsNotZero(t *testing.T) {
	w, v := alertScenario{setupView: func(v *monitor.View, _ bool) {
		v.CountDropped = func(*aggregate.Caller) monitor.DroppedCount { return monitor.DroppedCount{IsLate: true} }
	}}.build(t, true)
	if found := v.Findings(monitor.Owner()); len(found) != 1 || !strings.Contains(found[0].Message, "too busy to count") {
		t.Errorf("findings = %+v, want one about the count", found)
	}
	w.Monitor = monitor.New(func() monitor.View { return v })
	if value, ok := w.scrape()["effectd_steps_dropped"]; ok {
		t.Errorf("effectd_steps_dropped = %s, want no sample", value)
	}
}
