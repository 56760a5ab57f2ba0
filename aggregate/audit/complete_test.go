package audit_test

import (
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// newFormat2Story builds a log that uses the event types introduced in format 2. The log contains
// an accepted job that fails after a status query goes unanswered, and an effect that exceeds its
// budget.
func newFormat2Story(t *testing.T, w *rehearsal.World) *sampleLog {
	t.Helper()
	s := &sampleLog{World: w}
	do := func(c aggregate.Command) events.EffectID {
		t.Helper()
		d := s.Do(c)
		if d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
		return d.EffectID
	}
	s.sent = do(rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "sent"))
	do(s.Claim(s.sent))
	accepted := s.Report(s.sent, events.OutcomeSucceeded, events.Amounts{"usd_cents": 40})
	accepted.Result.Means = events.MeansAccepted
	do(accepted)
	do(s.Start(rehearsal.Operator, s.sent, events.MethodQuery))
	end := s.End(s.sent, events.OutcomeUnknown, false)
	end.Unanswered = true
	do(end)
	do(s.Start(rehearsal.Operator, s.sent, events.MethodQuery))
	end = s.End(s.sent, events.OutcomeFailed, false)
	end.Result.Cost = events.Amounts{"usd_cents": 70}
	do(end)
	s.open = s.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1000000}`, "run", "open")).EffectID
	return s
}

// Valid format 2 events pass the audit, and tampering with them is detected.
func TestFormat2EventsAreAudited(t *testing.T) {
	if r := runAudit(newFormat2Story(t, rehearsal.New()).Entries); r.First != nil {
		t.Fatalf("%+v", r.First)
	}
	completed := func(f func(*events.Completed)) func(*tamperedLog) events.Position {
		return func(d *tamperedLog) events.Position {
			return editEvent(d, d.sent, func(_ *event, c *events.Completed) { f(c) })
		}
	}
	for _, c := range []tamperCase{
		{"completed twice", audit.IllegalTransition, func(d *tamperedLog) events.Position { return duplicateEvent[events.Completed](d, d.sent) }},
		{"completed without having been accepted", audit.IllegalTransition, func(d *tamperedLog) events.Position {
			editEvent(d, d.sent, func(_ *event, s *events.Settled) { s.Means = events.MeansCompleted })
			i, j := findEvent[events.ReconcileStarted](d, d.sent, 0)
			return position(i, j)
		}},
		{"completed without an outcome", audit.IllegalTransition, completed(func(c *events.Completed) { c.Outcome = "" })},
		{"completed by neither an attempt nor an operator", audit.IllegalTransition, completed(func(c *events.Completed) { c.Reason = events.ReasonClassified })},
		{"completed by a nonexistent attempt", audit.IllegalTransition, completed(func(c *events.Completed) { c.AttemptID = "A" })},
		{"completed by a user who is not an operator", audit.Unauthorized, func(d *tamperedLog) events.Position {
			return editEvent(d, d.sent, func(ev *event, c *events.Completed) {
				c.Reason, ev.Actor = events.ReasonOperatorEstablished, rehearsal.Producer.Actor()
			})
		}},
		{"a completion that refunds", audit.CostMismatch, completed(func(c *events.Completed) { c.Cost = events.Amounts{"usd_cents": -30} })},
		{"unanswered but conclusive", audit.IllegalTransition, func(d *tamperedLog) events.Position {
			return editNthEvent(d, d.sent, 1, func(_ *event, e *events.ReconcileEnded) { e.Unanswered = true })
		}},
		{"the same refusal again", audit.IllegalTransition, func(d *tamperedLog) events.Position { return duplicateEvent[events.AdmissionRefused](d, d.open) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(newFormat2Story(t, rehearsal.New()))
			want := c.do(d)
			wantFinding(t, runAudit(d.rebuildHashChain()).First, c.code, want)
		})
	}
}

// The audit reports an event of format 2 in a log of format 1.
func TestFormat2EventsAreRejectedInFormat1(t *testing.T) {
	s := newFormat2Story(t, rehearsal.Reenact(t, 1))
	if r := runAudit(s.Entries); r.First != nil {
		t.Fatalf("%+v", r.First)
	}
	d := newTamperedLogFromStory(s)
	want := d.appendEvent(len(d.log)-1, events.Event{Tenant: "main", Actor: events.SystemActor, EffectID: s.open, Operation: "charge", TaskID: "t", RunID: "run", CausalID: "open",
		Data: events.AdmissionRefused{Code: "budget_exceeded", Message: "none left"}})
	wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.UnknownVersion, want)
}
