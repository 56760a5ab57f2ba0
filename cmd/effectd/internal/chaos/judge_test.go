package chaos

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A trial's verdict depends on whether the outcome that the ledger recorded matches what was
// actually sent to the service.
func TestVerdictComparesLedgerWithSends(t *testing.T) {
	settled := func(o events.Outcome) wire.Effect {
		return wire.Effect{State: wire.StateSettled, Outcome: o, IdempotencyKey: "k"}
	}
	unknown := wire.Effect{State: wire.StateUnknown, Unknown: &wire.Unknown{Reason: events.ReasonResponseLost}, IdempotencyKey: "k"}
	for name, c := range map[string]struct {
		x             wire.Effect
		sends, served int
		want          Verdict
	}{
		"sent and answered":         {settled(events.OutcomeSucceeded), 1, 1, Proven},
		"refused by the service":    {settled(events.OutcomeNoEffect), 1, 1, Proven},
		"never connected":           {settled(events.OutcomeNoEffect), 0, 0, Proven},
		"success without a send":    {settled(events.OutcomeSucceeded), 0, 0, Misjudged},
		"success without an answer": {settled(events.OutcomeSucceeded), 1, 0, Misjudged},
		"failure without an answer": {settled(events.OutcomeFailed), 1, 0, Misjudged},
		"unknown":                   {unknown, 1, 1, Held},
		"unknown and sent twice":    {unknown, 2, 1, SentTwice},
		"settled and sent twice":    {settled(events.OutcomeSucceeded), 2, 2, SentTwice},
		"never ended":               {wire.Effect{State: wire.StateDispatched, IdempotencyKey: "k"}, 0, 0, Lost},
		"never admitted":            {wire.Effect{State: wire.StatePermitted, IdempotencyKey: "k"}, 0, 0, Lost},
		"wrongly refused":           {wire.Effect{State: wire.StateRefused, IdempotencyKey: "k"}, 0, 0, Lost},
		"never recorded":            {wire.Effect{}, 0, 0, Lost},
	} {
		t.Run(name, func(t *testing.T) {
			w := &harness{gateway: &gateway{started: map[string]int{"k": c.sends}, done: map[string]int{"k": c.served}}}
			var got Tried
			w.judge(&got, c.x)
			if got.Verdict != c.want {
				t.Errorf("verdict: %s, want %s", got.Verdict, c.want)
			}
			var r Report
			got.Reached = true
			r.add(got)
			if r.Passed() != (c.want == Proven || c.want == Held) {
				t.Errorf("passed: %t", r.Passed())
			}
		})
	}
}

// A report does not pass unless at least one fault was injected (invariant H3).
func TestReportWithoutFaultsFails(t *testing.T) {
	var r Report
	r.add(Tried{Boundary: Asked, Fault: Kill, Verdict: Proven})
	if r.Passed() || r.NotReached != 1 || r.Boundaries != 0 {
		t.Errorf("passed %t, not reached %d, boundaries %d", r.Passed(), r.NotReached, r.Boundaries)
	}
}

// The trap blocks only the first caller that reaches the boundary at which it is set (invariant
// H1).
func TestTrapBlocksOnlyFirstCaller(t *testing.T) {
	var w trap
	if w.blockIfArmed(Asked) {
		t.Fatal("an unset trap blocked a caller")
	}
	reached := w.set(Asked)
	if w.blockIfArmed(Done) {
		t.Fatal("blocked at the wrong boundary")
	}
	held := make(chan bool)
	go func() { held <- w.blockIfArmed(Asked) }()
	<-reached
	if w.blockIfArmed(Asked) {
		t.Error("blocked a second caller")
	}
	select {
	case <-held:
		t.Error("unblocked before release")
	default:
	}
	w.release()
	if !<-held {
		t.Error("the first caller was not blocked")
	}
	w.set(Asked)
	w.release()
	if w.blockIfArmed(Asked) {
		t.Error("blocked after release")
	}
}
