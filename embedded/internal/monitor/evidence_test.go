package monitor_test

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
)

// contradict simulates a payment that is recorded as having had no effect, and is then proven.
func (l *monitoredLedger) contradict(causal events.CausalID) events.EffectID {
	l.Helper()
	id := l.sendAs(rehearsal.Producer, causal, events.OutcomeUnknown, 0)
	l.apply(l.Settle(rehearsal.Operator, id, events.OutcomeNoEffect))
	l.apply(l.Report(id, events.OutcomeSucceeded, nil))
	return id
}

// reportUnapplied simulates evidence that arrives after a payment has been collected.
func (l *monitoredLedger) reportUnapplied(causal events.CausalID, evidence ...string) events.EffectID {
	l.Helper()
	id := l.sendAs(rehearsal.Producer, causal, events.OutcomeSucceeded, 200)
	l.Tick(72 * time.Hour)
	l.apply(aggregate.Collect{Limit: 10})
	for _, text := range evidence {
		l.apply(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: causal, Operation: "charge", Fingerprint: events.DigestBytes([]byte(text))})
	}
	return id
}

// correct signs and applies an effect's next correction.
func (l *monitoredLedger) correct(id events.EffectID, cents int64) {
	l.Helper()
	who, e, cost := rehearsal.Operator, l.State.Effect(id), events.Amounts{"usd_cents": cents}
	document := events.CanonicalOf(map[string]any{"who": who.Actor(), "source": "the bank", "reference": "return 1"})
	text := policy.Correction{V: 1, LedgerID: rehearsal.LedgerID, EffectID: id, BindingDigest: e.Prepared.BindingDigest, Cost: cost,
		EvidenceSHA256: events.DigestBytes(document), Number: len(e.Corrections) + 1, Operator: who.Actor(), IssuedAt: l.At}.Text()
	signature, err := rehearsal.Key(who).Sign([]byte(text))
	if err != nil {
		l.Fatal(err)
	}
	public, _ := rehearsal.Key(who).PublicKey()
	l.apply(aggregate.Correct{Caller: who, EffectID: id, Cost: cost, Evidence: events.Evidence{Named: document, Reference: "return 1"},
		Signed: &policy.Signed{Statement: text, Signature: base64.StdEncoding.EncodeToString(signature), PublicKey: public}})
}

// A contradiction is a problem until an operator closes it, and never makes the node unready.
func TestContradictionIsAlarmUntilClosed(t *testing.T) {
	w := newMonitoredLedger(t)
	check := func(when, gauge string, open ...events.EffectID) {
		t.Helper()
		troubles, _ := monitor.Lines(w.view().Findings(monitor.Owner()), func(monitor.Finding) bool { return true })
		if got := w.scrape()["effectd_contradictions_open"]; got != gauge || len(troubles) != len(open) || !w.view().Ready() {
			t.Fatalf("%s: gauge = %q, troubles = %q, ready = %v; want %s, a trouble for each of %v, and a ready node", when, got, troubles, w.view().Ready(), gauge, open)
		}
		for i, id := range open {
			for _, want := range []string{"effectd list --contradicted", "effectd correct " + string(id), "effectd acknowledge " + string(id)} {
				if !strings.Contains(troubles[i], want) || strings.Contains(troubles[i], "upgrade") {
					t.Errorf("%s: trouble = %q, want %q and no upgrade", when, troubles[i], want)
				}
			}
		}
	}
	check("at the start", "0")
	first, second := w.contradict("first"), w.contradict("second")
	check("after two contradictions", "2", first, second)
	if got := findingsOf(*w.view(), rehearsal.Producer); !strings.Contains(got, string(first)) {
		t.Errorf("the effect's producer sees %q, want its alarm", got)
	}
	w.apply(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: first, Reason: "known"})
	check("after an acknowledgement", "1", second)
	w.correct(second, 0)
	check("after a correction", "0")
}

// A user whom the policy does not let observe an effect learns of its alarm, but not of its ID.
func TestAlarmDoesNotNameHiddenEffect(t *testing.T) {
	for name, raise := range map[string]func(*monitoredLedger) events.EffectID{
		"contradiction":      func(w *monitoredLedger) events.EffectID { return w.contradict("a") },
		"unapplied evidence": func(w *monitoredLedger) events.EffectID { return w.reportUnapplied("a", "first") },
	} {
		w := newMonitoredLedger(t)
		id := raise(w)
		w.apply(aggregate.ChangePolicy{Text: rehearsal.DenyAll})
		if got := findingsOf(*w.view(), rehearsal.Auditor); !strings.Contains(got, "that you may not read") || strings.Contains(got, string(id)) {
			t.Errorf("%s: the auditor sees %q, want a finding without the effect's ID", name, got)
		}
	}
}

func TestUnappliedEvidenceIsOneWarningPerEffect(t *testing.T) {
	w := newMonitoredLedger(t)
	id := w.reportUnapplied("paid", "first", "second")
	troubles, warnings := monitor.Lines(w.view().Findings(monitor.ReaderOf(w.State, rehearsal.Operator)), func(monitor.Finding) bool { return true })
	if want := "effectd acknowledge " + string(id); len(troubles) != 0 || len(warnings) != 1 || !strings.Contains(warnings[0], want) {
		t.Errorf("troubles = %q, warnings = %q, want only one warning with %q", troubles, warnings, want)
	}
}

// The gauges of budgets and limits follow a correction, and no counter goes down.
func TestSpendMetricsFollowCorrection(t *testing.T) {
	w := newMonitoredLedger(t)
	open := w.OpenTask(rehearsal.Operator, "limited", "", events.Amounts{"usd_cents": 1000}, rehearsal.Producer)
	open.Request.Limits = []events.TaskLimit{{Unit: "usd_cents", Max: 200, Window: events.WindowDay}}
	w.apply(open)
	request := rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", "paid")
	request.Request.TaskID = "limited"
	id := w.apply(rehearsal.PrepareAs(rehearsal.Producer, request.Request))
	w.apply(w.Admit(rehearsal.Producer, id))
	w.apply(w.Claim(id))
	w.apply(w.Report(id, events.OutcomeSucceeded, nil))
	before := w.scrape()
	w.correct(id, 40)
	after := w.scrape()
	for series, want := range map[string][2]string{
		`effectd_budget_ratio{task="main/limited",unit="usd_cents"}`:                                {"0.1", "0.04"},
		`effectd_task_limit_ratio{over="refuse",task="main/limited",unit="usd_cents",window="day"}`: {"0.5", "0.2"},
		`effectd_settled_total{operation="charge",outcome="succeeded",reason="classified"}`:         {"1", "1"},
	} {
		if got := [2]string{before[series], after[series]}; got != want {
			t.Errorf("%s before and after the correction = %v, want %v", series, got, want)
		}
	}
}
