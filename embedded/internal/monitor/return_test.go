package monitor_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
)

const returnRule = `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.type == "returned", outcome: returned, provider_ref: request.json.id, cost: {usd_cents: request.json.fee}}]
`

func (l *monitoredLedger) addReturnRule() {
	l.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(9).Text + returnRule)})
}

func findingsText(v *monitor.View) string {
	troubles, warnings := monitor.Lines(v.Findings(monitor.Owner()), func(monitor.Finding) bool { return true })
	return strings.Join(append(troubles, warnings...), "\n")
}

func TestReturnIsCountedOnce(t *testing.T) {
	w := newMonitoredLedger(t)
	w.addReturnRule()
	const series = `effectd_returned_total{operation="charge"}`
	if got := w.scrape()[series]; got != "0" {
		t.Errorf("before a return, %s = %q, want 0", series, got)
	}
	id := w.sendAs(rehearsal.Producer, "a", events.OutcomeUnknown, 0)
	for _, fee := range []int64{0, 0, 1} {
		w.apply(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeReturned, ProviderRef: "ch_1",
			Cost: events.Amounts{"usd_cents": fee}, Evidence: events.Evidence{Source: aggregate.SourceWebhook, Rule: "webhook.rules[0]", At: w.At,
				Named: events.CanonicalOf(map[string]any{"cost": map[string]any{"usd_cents": fee}}), SHA256: events.DigestBytes(nil)}}})
		if got := w.scrape()[series]; got != "1" {
			t.Errorf("after the fee %d, %s = %q, want 1", fee, series, got)
		}
	}
}

func TestReturnWithoutARuleNamesTheRelease(t *testing.T) {
	w := newMonitoredLedger(t)
	id := w.sendAs(rehearsal.Producer, "a", events.OutcomeSucceeded, 200)
	w.apply(aggregate.ReportUnapplied{Tenant: "main", RunID: "run", CausalID: "a", Operation: "charge", Fingerprint: events.DigestBytes(nil), IsReturn: true})
	got, want := findingsText(w.view()), "effectd correct "+string(id)+" --cost UNIT=FEE --release-key"
	if !strings.Contains(got, want) || strings.Contains(got, "collected") {
		t.Errorf("findings = %q, want %q, and no collection as the cause", got, want)
	}
}

func TestFullRecordsNameTheRetentionForReturns(t *testing.T) {
	w := newMonitoredLedger(t)
	for _, hasRule := range []bool{false, true} {
		if hasRule {
			w.addReturnRule()
		}
		v := w.view()
		v.Limits = []monitor.Limit{{Name: "effect_records", Used: 5, Bound: 5}}
		if got := findingsText(v); strings.Contains(got, "kept for 90 days") != hasRule {
			t.Errorf("with a rule = %t: findings = %q, want the 90 days only with one", hasRule, got)
		}
	}
}
