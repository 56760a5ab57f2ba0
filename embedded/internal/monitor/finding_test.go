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

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// O3: each finding fires exactly its own alert on the metrics of the same view. Just below the
// threshold there is no finding, and no alert fires.
func TestFindingsAreAlerts(t *testing.T) {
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
	// a node cannot report that it is down, and budgets belong to tasks
	tried := map[string]bool{"EffectdDown": true, "EffectdBudgetNearlySpent": true}
	for _, c := range conditions() {
		tried[c.alert] = true
		for _, wrong := range []bool{false, true} {
			w := watch(t)
			v := monitor.View{State: w.State, ClockTrusted: true, Leads: true, Dispatching: true}
			if c.happens != nil {
				c.happens(w, wrong)
			}
			v.State, v.Now = w.State, w.At.Add(c.lasts)
			if !wrong {
				v.Now = w.At.Add(c.lasts - 2*time.Second)
			}
			if c.stands != nil {
				c.stands(&v, wrong)
			}
			found := map[string]bool{}
			for _, f := range v.Findings() {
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
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllSubmatch(rules, -1) {
		if !tried[string(m[1])] {
			t.Errorf("alert %s has no corresponding finding", m[1])
		}
	}
	command := exec.Command(promtool, "test", "rules", "cases.yaml")
	command.Dir = dir
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// A condition sets up the problem for one alert.
type condition struct {
	alert   string
	happens func(w *watched, wrong bool)
	lasts   time.Duration // time until it becomes a finding
	stands  func(v *monitor.View, wrong bool)
}

func conditions() []condition {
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
	return []condition{
		{alert: "EffectdNotTrusted", stands: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Distrusted, v.Dispatching, v.Leads, v.Leaderless = "why", false, false, true
			}
		}},
		{alert: "EffectdClockNotTrusted", stands: func(v *monitor.View, wrong bool) {
			if wrong { // as at node startup
				v.ClockTrusted, v.Dispatching, v.Leads, v.Leaderless = false, false, false, true
			}
		}},
		{alert: "EffectdLogSilent", stands: func(v *monitor.View, wrong bool) { v.LogSilent = either(wrong, 6*time.Second, 5*time.Second) }},
		{alert: "EffectdNoLeader", stands: func(v *monitor.View, wrong bool) { v.Leads, v.Leaderless = !wrong, wrong }},
		{alert: "EffectdNothingSent", stands: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Held, v.Dispatching = "why", false
			}
		}},
		{alert: "EffectdLimitReached", stands: func(v *monitor.View, wrong bool) {
			if wrong {
				limit(100, 0)(v, true)
			}
		}},
		{alert: "EffectdTrouble", stands: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Problems = []monitor.Problem{{Check: "append", Says: "why"}}
			}
		}},
		{alert: "EffectdWarning", stands: func(v *monitor.View, wrong bool) {
			if wrong {
				v.Problems = []monitor.Problem{{Check: "heads", Says: "why", Warning: true}}
			}
		}},
		{alert: "EffectdNearLimit", stands: limit(80, 79)},
		{alert: "EffectdFeedBehind", stands: func(v *monitor.View, wrong bool) {
			v.Feed, v.FeedLate = wire.Feed{Behind: 5}, either(wrong, 61*time.Second, time.Minute)
		}},
		{alert: "EffectdBackupFails", stands: func(v *monitor.View, wrong bool) {
			v.Backup, v.BackupLate = errors.New("why"), either(wrong, time.Second, 0)
		}},
		{alert: "EffectdCertificateEnds", stands: func(v *monitor.View, wrong bool) {
			v.Certificate = v.Now.Time().Add(either(wrong, 13*24*time.Hour, 15*24*time.Hour))
		}},
		{alert: "EffectdCertificateEnded", stands: func(v *monitor.View, wrong bool) {
			v.Certificate = v.Now.Time().Add(either(wrong, -time.Second, 15*24*time.Hour))
		}},
		{alert: "EffectdOperationFails", happens: func(w *watched, wrong bool) {
			for n := range 3 {
				if n < 2 || wrong {
					w.sends(events.CausalID(fmt.Sprint(n)), events.OutcomeUnknown, 0)
				}
			}
		}},
		{alert: "EffectdNothingSent", lasts: time.Minute + time.Second, happens: func(w *watched, _ bool) {
			w.does(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", "admitted"))
		}},
		{alert: "EffectdUnknownForLong", lasts: time.Hour + time.Second, happens: func(w *watched, _ bool) { w.sends("lost", events.OutcomeUnknown, 0) }},
		{alert: "EffectdApprovalWaits", lasts: 5*time.Minute + time.Second, happens: func(w *watched, _ bool) {
			w.does(rehearsal.Submit(rehearsal.Producer, "wire", payload, "run", "waits"))
		}},
	}
}
