package aggregate

import (
	"cmp"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// decide grants the exclusive right to send the effect. Only an admitted effect gets it, and no command
// returns an effect to that state, so there is never a second claim (invariant A3).
//
// It repeats every admission check except the budget check, because the budget is already reserved.
func (c ClaimEffect) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	if e == nil || e.Admission == nil || e.IntentSHA256() != c.IntentSHA256 {
		return wire.NoSuchEffect()
	}
	t.d.EffectID = e.ID
	isSpent := e.IsCall() && e.Prepared.Binding.Retry != nil && t.s.hasWon(c.NonceSHA256, t.s.step(e.causalRecord()))
	if e.State != wire.StateAdmitted || isSpent {
		t.d.Repeat = true
		return nil
	}
	if t.s.hasIncarnationEnded(c.Dispatcher) {
		// A claim by this dispatcher would be treated as orphaned immediately, even though the node
		// would still be sending the effect.
		return wire.NewError(wire.NotDispatching, "this process is not recorded in the log yet, or a newer process has taken "+
			"over as this node")
	}
	if reason := t.s.endReason(e, t.in.At); reason != "" {
		t.terminateEffect(e, events.SystemActor, reason)
		return nil
	}
	if refusal := pausedError(t.s.PauseOf(e)); refusal != nil {
		return refusal
	}
	if c.AfterResultOf != "" {
		if earlier := t.s.Effect(c.AfterResultOf); earlier != nil && earlier.State == wire.StateDispatched {
			return wire.NewError(wire.WaitTimeout, "the result of the previous send is not recorded yet")
		}
	}
	isResourceTest := c.ResourceTest && t.s.Format() >= formatWithResourceTests && t.s.holdAfter(e) > 0
	if refusal := cmp.Or(t.s.delayRefusal(e, t.in.At), t.s.holdRefusal(e, isResourceTest, t.in.At)); refusal != nil {
		return refusal
	}
	if e.hasDifferentCredential(c.CredentialSHA256) {
		t.endForCredential(e)
		return nil
	}
	claim := events.Dispatched{Dispatcher: c.Dispatcher, NonceSHA256: c.NonceSHA256, Receipt: e.Admission.Receipt,
		DeadlineMS: c.DeadlineMS, CredentialSHA256: c.CredentialSHA256, ResourceTest: isResourceTest}
	if e.IsCall() && t.s.Format() >= formatWithCallProcess {
		claim.Process = c.Process
	}
	if i := t.s.contract(&e.Prepared.Binding).Contract.Idempotency; i != nil && i.Retention > 0 {
		firstClaim := t.in.At
		if r := e.Prepared.Binding.Retry; r != nil && r.FirstClaimAt != 0 {
			firstClaim = r.FirstClaimAt
		}
		claim.IdempotencyUntil = firstClaim.Add(i.Retention)
	}
	t.emitEffectEvent(e, events.SystemActor, claim)
	t.d.Claimed = true
	return nil
}

// hasIncarnationEnded reports whether the log contains a later incarnation of the dispatcher's
// node. Only one process at a time can use a data directory, so a later incarnation proves that the
// dispatcher has exited.
func (s *State) hasIncarnationEnded(d events.Dispatcher) bool {
	_, ended := s.incarnationEndTime(d)
	return ended
}

// incarnationEndTime returns the time by which an incarnation had provably exited. It returns false
// if the log contains no proof of the exit.
func (s *State) incarnationEndTime(d events.Dispatcher) (events.Instant, bool) {
	now, known := s.head.Nodes[d.Node]
	return now.Since, known && now.Incarnation != d.Incarnation
}

// deadline returns the time by which the claimed send must finish.
func (c *Claim) deadline() events.Instant {
	return c.At.Add(time.Duration(c.DeadlineMS) * time.Millisecond)
}
