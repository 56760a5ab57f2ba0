package monitor_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/attention"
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

const webhookSection = `secrets: [HOOK]
webhook:
  verify: {scheme: stripe, secret: HOOK}
  key: request.json.key
  rules: [{when: request.json.paid, outcome: succeeded}]
`

func TestSuccessBeforeTheResponseIsNoFailedSend(t *testing.T) {
	w := newMonitoredLedger(t)
	w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(9).Text + webhookSection)})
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

func TestEarlySuccessEndsARunOfFailedSends(t *testing.T) {
	w := newMonitoredLedger(t)
	w.apply(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Charge(9).Text + webhookSection)})
	var sends []attention.Send
	send := func(isEarlySuccess bool) string {
		w.Tick(time.Second)
		id := w.apply(rehearsal.Submit(rehearsal.Producer, "charge", payload, "run", events.CausalID(fmt.Sprint(len(sends)))))
		w.apply(w.Claim(id))
		if isEarlySuccess {
			w.apply(aggregate.ReportWebhook{EffectID: id, Result: aggregate.Result{Outcome: events.OutcomeSucceeded}})
		} else {
			w.apply(w.RateLimited(id))
		}
		sends = append(sends, attention.Send{Effect: w.State.Effect(id)})
		v := w.view()
		v.RecentSends = func(*aggregate.State, events.Tenant, events.OperationName) []attention.Send { return sends }
		return findingsOf(*v, rehearsal.Operator)
	}
	for _, isEarlySuccess := range []bool{false, true, true, true, false, false} {
		if got := send(isEarlySuccess); strings.Contains(got, "sends") {
			t.Errorf("findings after %d sends = %q, want no failed sends", len(sends), got)
		}
	}
	if got, want := send(false), "the last 3 sends"; !strings.Contains(got, want) {
		t.Errorf("findings = %q, want %q", got, want)
	}
}

func TestFailedSendsOfHeldTaskAreNoOutage(t *testing.T) {
	w := newMonitoredLedger(t)
	for _, step := range []events.CausalID{"a", "b", "c"} {
		w.send(step, events.OutcomeNoEffect, 500)
	}
	for _, failsAlone := range []bool{false, true} {
		v := w.view()
		v.FailsAlone = func(context.Context, *aggregate.State) func(*aggregate.Effect) bool {
			return func(*aggregate.Effect) bool { return failsAlone }
		}
		if got := findingsOf(*v, rehearsal.Operator); strings.Contains(got, "the last 3 sends") == failsAlone {
			t.Errorf("findings = %q with a held task: %t, want failed sends only without one", got, failsAlone)
		}
	}
}
