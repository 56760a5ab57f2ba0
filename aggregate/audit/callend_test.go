package audit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
)

// trustSearches registers a version with a settling window of a minute.
func (c *calls) trustSearches() *calls {
	c.do(aggregate.RegisterOperation{Contract: rehearsal.Contract(fmt.Sprintf(callContract, 2, "true, not_found_is_conclusive: true, settling_window: 1m"))})
	return c
}

// end reports the call's end, and lets some time pass.
func (c *calls) end(ending events.Ending, wait time.Duration) *calls {
	c.do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: c.id, Nonce: rehearsal.Nonce(c.id), Ending: ending})
	c.Tick(wait)
	return c
}

func (c *calls) forgeSearch(by aggregate.Caller) (*tamperedLog, events.Position) {
	return c.force(by.Actor(), c.id, events.Settled{Outcome: events.OutcomeNoEffect, Reason: events.ReasonReconciled, Cost: cents(0),
		Evidence: events.Evidence{Source: "caller", Who: by.Actor(), At: c.At}})
}

func TestAuditAcceptsASearchAfterALateEnd(t *testing.T) {
	c := newCalls(newPayouts(t, events.NewestLogFormat, "")).trustSearches().abandon().end(events.EndingComplete, time.Minute)
	cut := len(c.Entries)
	c.do(aggregate.FinishCall{Caller: rehearsal.Producer, EffectID: c.id, SearchedAt: c.At, Result: aggregate.Result{Outcome: events.OutcomeNoEffect}})
	searched := c.id
	c.next().perform(events.OutcomeSucceeded)
	if f := saveAndResume(t, c.Entries[:cut], c.Entries[cut-1:]).First; f != nil {
		t.Errorf("finding = %+v, want none", *f)
	}
	x := newPassportIssuer(t, c.Entries)
	if f := audit.Passport(x.buildPassport(searched, false), x.key.Verifier).First; f != nil {
		t.Errorf("finding in the passport = %+v, want none", *f)
	}
}

// Invariant A31.
func TestAuditDetectsAnUnfoundedSearch(t *testing.T) {
	type log = *tamperedLog
	type at = events.Position
	own := rehearsal.Producer
	runForgeries(t, 7, "", []forgery{
		callForgery("no end", audit.OutcomeUnfounded, "complete end", func(c *calls) (log, at) { return c.trustSearches().abandon().forgeSearch(own) }),
		callForgery("abandoned", audit.OutcomeUnfounded, "complete end", func(c *calls) (log, at) {
			return c.trustSearches().claim().end(events.EndingAbandoned, time.Hour).forgeSearch(own)
		}),
		callForgery("too early", audit.OutcomeUnfounded, "settling window", func(c *calls) (log, at) {
			return c.trustSearches().abandon().end(events.EndingComplete, 59*time.Second).forgeSearch(own)
		}),
		callForgery("not conclusive", audit.OutcomeUnfounded, "conclusive", func(c *calls) (log, at) {
			return c.claim().end(events.EndingComplete, time.Hour).forgeSearch(own)
		}),
		callForgery("another producer", audit.Unauthorized, "own producer", func(c *calls) (log, at) {
			return c.trustSearches().claim().end(events.EndingComplete, time.Hour).forgeSearch(rehearsal.Other)
		}),
		callForgery("an operator reports the end", audit.Unauthorized, "holder", func(c *calls) (log, at) {
			return c.abandon().force(rehearsal.Operator.Actor(), c.id, events.CallEnded{Ending: events.EndingComplete})
		}),
		callForgery("a second end", audit.IllegalTransition, "already reported", func(c *calls) (log, at) {
			return c.claim().end(events.EndingAbandoned, 0).force(own.Actor(), c.id, events.CallEnded{Ending: events.EndingComplete})
		}),
	})
}
