package monitor_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

func TestFailedSendsAreDoubtedOnlyIfUnknown(t *testing.T) {
	for unknown, want := range map[int]string{
		0: ") ended with an error; the latest failure: the service responded with 429",
		1: ") ended with an error, and the outcome of 1 effect is unknown; ",
		6: ") did not receive a usable response, which alone does not prove that nothing happened; ",
	} {
		w := newMonitoredLedger(t)
		w.send("earlier", events.OutcomeUnknown, 502)
		w.send("paid", events.OutcomeSucceeded, 200)
		for i := range 6 {
			outcome := events.OutcomeNoEffect
			if i < unknown {
				outcome = events.OutcomeUnknown
			}
			w.send(events.CausalID(fmt.Sprint(i)), outcome, 429)
		}
		if got := findingsOf(*w.view(), rehearsal.Operator); !strings.Contains(got, want) {
			t.Errorf("findings with %d unknown effects = %q, want %q", unknown, got, want)
		}
	}
}

func TestSuccessBeforeTheResponseIsNoFailedSend(t *testing.T) {
	w := newMonitoredLedger(t)
	w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(9).Text + `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.paid, outcome: succeeded}]
`)})
	for i := range 4 {
		id := w.apply(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", events.CausalID(fmt.Sprint(i))))
		w.apply(w.Claim(id))
		w.apply(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded}})
	}
	if got := findingsOf(*w.view(), rehearsal.Operator); strings.Contains(got, "sends") {
		t.Errorf("findings = %q, want no failed sends", got)
	}
	for _, step := range []events.CausalID{"a", "b", "c"} {
		w.send(step, events.OutcomeNoEffect, 429)
	}
	if got := findingsOf(*w.view(), rehearsal.Operator); !strings.Contains(got, "ended with an error") {
		t.Errorf("findings = %q, want the failed sends that followed", got)
	}
}
