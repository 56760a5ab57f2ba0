package aggregate

import (
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide gives the one right to send. It checks again all that admission
// checked, except the budget, which is held.
func (c ClaimEffect) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil || e.Admission == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	t.d.EffectID = e.ID
	if e.State != wire.StateAdmitted {
		t.d.Repeat = true
		return nil
	}
	if t.s.incarnationEnded(c.Dispatcher) {
		// Its claim would count as ended at once, whatever it then sends.
		return wire.NewError(wire.NotDispatching, "the log does not know this life of the node yet, or a later one")
	}
	if reason := t.s.ended(e, t.in.At); reason != "" {
		t.end(e, events.SystemActor, reason)
		return nil
	}
	if e.anotherCredential(c.CredentialSHA256) {
		t.endFor(e, events.SystemActor, events.ReasonCredentialChanged, "a secret of the operation was changed after the permit; what is asked for again is permitted with the new one")
		return nil
	}
	claim := events.Dispatched{Dispatcher: c.Dispatcher, NonceSHA256: c.NonceSHA256, Receipt: e.Admission.Receipt,
		DeadlineMS: c.DeadlineMS, CredentialSHA256: c.CredentialSHA256}
	if i := t.s.contract(&e.Prepared.Binding).Contract.Idempotency; i != nil && i.Retention > 0 {
		firstClaim := t.in.At
		if r := e.Prepared.Binding.Retry; r != nil && r.FirstClaimAt != 0 {
			firstClaim = r.FirstClaimAt
		}
		claim.IdempotencyUntil = firstClaim.Add(i.Retention)
	}
	t.about(e, events.SystemActor, claim)
	t.d.Claimed = true
	return nil
}

// decide settles an effect that was found unsendable before any claim.
func (c Abandon) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil || e.Admission == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	if e.State != wire.StateAdmitted {
		return nil
	}
	t.about(e, events.SystemActor, events.Settled{Outcome: events.OutcomeNoEffect, Reason: events.ReasonUnsendable,
		Evidence: events.Evidence{Source: "ledger", At: t.in.At, Detail: c.Detail}, Cost: events.Amounts{}})
	t.d.Repeat = false
	return nil
}

// decide records what the claimed send proved.
func (c Report) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil || e.Claim == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	if DigestNonce(c.Nonce) != e.Claim.NonceSHA256 {
		return wire.NewError(wire.Forbidden, "the report is not from the claim's winner")
	}
	t.d.EffectID, t.d.Repeat = e.ID, true
	over := c.Result.over()
	if t.s.Format() < 2 {
		c.Result.Evidence.Cleanup = nil
	}
	c.Result = t.founded(e, t.s.bounded(e, c.Result))
	passing := t.s.passing(c.Result).Evidence
	known := e.knows(c.Result.Evidence) || e.knows(passing)
	switch {
	case c.Result.Outcome != events.OutcomeUnknown:
		t.prove(e, events.SystemActor, c.Result, settleAs{late: e.State == wire.StateUnknown, auditIncomplete: c.AuditIncomplete})
	case e.State == wire.StateDispatched:
		t.about(e, events.SystemActor, events.Unknown{Reason: c.Result.Reason, Evidence: &passing, SendEnded: over,
			AuditIncomplete: c.AuditIncomplete})
		t.d.Repeat = false
	}
	if c.AuditIncomplete && (!known || t.wasUnconfirmed(e, c.Result)) {
		t.spooled(t.s.Effect(e.ID), c.Result.Outcome, passing)
	}
	return nil
}

// maxUnconfirmed is how long a dispatcher may wait for the log to confirm a result before the result
// counts as having waited outside of the log.
const maxUnconfirmed = 5 * time.Second

// wasUnconfirmed reports whether a spooled result that the log already contains got there late. An
// entry that was decided just before an outage can be stored after it, with its earlier time, so
// the entry cannot show the delay. A dispatcher that is still running and reports from its spool
// has waited until now. One that has restarted may only have failed to remove its copy.
func (t *draft) wasUnconfirmed(e *Effect, r Result) bool {
	return t.s.Format() >= 3 && !t.s.incarnationEnded(e.Claim.Dispatcher) && t.in.At.Sub(r.Evidence.At) >= maxUnconfirmed
}

// spooled marks an effect whose result has waited outside of the log, if what the result
// led to does not say so already.
func (t *draft) spooled(e *Effect, o events.Outcome, evidence events.Evidence) {
	if t.s.Format() < 2 || e.AuditIncomplete() {
		return
	}
	t.about(e, events.SystemActor, events.Spooled{Outcome: o, Evidence: evidence})
	t.d.Repeat = false
}

// knows reports whether the log had the evidence of a result in time: then what waited
// outside of it is a copy.
func (e *Effect) knows(evidence events.Evidence) bool {
	return e.Unknown != nil && e.Unknown.Evidence != nil && sameEvidence(*e.Unknown.Evidence, evidence) ||
		e.Settled != nil && sameEvidence(e.Settled.Evidence, evidence) ||
		slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return sameEvidence(c.Evidence, evidence) })
}

// settleAs is how evidence came.
type settleAs struct {
	late            bool
	auditIncomplete bool
	attempt         events.AttemptID
	signed          *events.Settled // statement, signature and public key of an operator
}

// prove settles by typed evidence. The first settle wins; evidence that agrees
// with it changes nothing, evidence that does not is appended as contradicted.
func (t *draft) prove(e *Effect, actor events.Actor, r Result, as settleAs) {
	if e.State == wire.StateSettled {
		t.contradict(e, actor, r)
		return
	}
	if a := e.Running(); a != nil && a.AttemptID != as.attempt {
		e = t.about(e, actor, events.ReconcileEnded{AttemptID: a.AttemptID, Result: events.AttemptSuperseded})
	}
	cost, overrun, invalid := charge(e, r)
	settled := events.Settled{Outcome: r.Outcome, Means: r.Means, Reason: r.Reason, Evidence: r.Evidence, Cost: cost,
		CostInvalid: invalid, Overrun: overrun, ProviderRef: r.ProviderRef, Late: as.late, AuditIncomplete: as.auditIncomplete, AttemptID: as.attempt}
	if t.s.allowsRetry(e, r) {
		settled.Retry, settled.RetryAfterMS = true, min(max(r.RetryAfterMS, 0), wire.MaxMS)
	}
	if as.signed != nil {
		settled.Statement, settled.Signature, settled.PublicKey = as.signed.Statement, as.signed.Signature, as.signed.PublicKey
		settled.WebAuthn = as.signed.WebAuthn
	}
	t.about(e, actor, settled)
	t.d.Repeat = false
}

// contradict records evidence that does not agree with the settled outcome; cost
// that it proves beyond what was charged is charged as overrun.
func (t *draft) contradict(e *Effect, actor events.Actor, r Result) {
	if e.agrees(r) {
		return
	}
	for _, c := range e.Contradicted {
		if c.Outcome == r.Outcome && sameEvidence(c.Evidence, r.Evidence) {
			return // the same evidence, delivered again
		}
	}
	var extra events.Amounts
	cost, _, _ := charge(e, r)
	charged := e.spent()
	for u, amount := range spentOn(r.Outcome, cost) {
		if more := amount - charged[u]; more > 0 {
			if extra == nil {
				extra = events.Amounts{}
			}
			extra[u] = more
		}
	}
	t.about(e, actor, events.Contradicted{Outcome: r.Outcome, Evidence: r.Evidence, Cost: extra})
	t.d.Repeat = false
	t.endUnclaimedAttempt(e)
}

// spent is what a settled effect has cost its tasks so far.
func (e *Effect) spent() events.Amounts {
	total := events.Amounts{}
	maps.Copy(total, spentOn(e.Settled.Outcome, e.Settled.Cost))
	for _, c := range e.Contradicted {
		for u, amount := range c.Cost {
			total[u] += amount
		}
	}
	if e.Completion != nil {
		for u, amount := range e.Completion.Cost {
			total[u] += amount
		}
	}
	return total
}

// sameEvidence compares evidence; the time of a document is when it was brought.
func sameEvidence(a, b events.Evidence) bool {
	if a.Source == sourceOperator && b.Source == sourceOperator {
		a.At, b.At = 0, 0
	}
	return events.DigestOf(a) == events.DigestOf(b)
}

// lost ends the claim of a dispatcher that will not report in time.
func (t *draft) lost(e *Effect) {
	ended := t.s.incarnationEnded(e.Claim.Dispatcher)
	detail := "no report by the deadline"
	if ended {
		detail = "the claiming process has ended"
	}
	t.about(e, events.SystemActor, events.Unknown{Reason: events.ReasonDispatcherLost, SendEnded: ended,
		Evidence: &events.Evidence{Source: "ledger", At: t.in.At, Detail: detail}})
}

// incarnationEnded reports whether the log knows a later life of the same node: one
// process per data directory, so the earlier one is gone.
func (s *State) incarnationEnded(d events.Dispatcher) bool {
	_, ended := s.endedAt(d)
	return ended
}

// endedAt is by when a life of a node has provably ended.
func (s *State) endedAt(d events.Dispatcher) (events.Instant, bool) {
	now, known := s.head.Nodes[d.Node]
	return now.Since, known && now.Incarnation != d.Incarnation
}

// deadline is when the claim's send must be over.
func (c *Claim) deadline() events.Instant {
	return c.At.Add(time.Duration(c.DeadlineMS) * time.Millisecond)
}
