package aggregate

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
)

// This file decides what a gap means for the steps that are older (invariant A46).
//
// For example, a payout was declined on Monday, and Monday's backup is restored on Wednesday. The payout may have been
// corrected and paid on Tuesday, so its producer cannot continue it. That changes once the owner has listed the
// keys of all payouts, and the list lacks those of this step.

// precedesGap reports whether a gap in the log's history may contain a later attempt of e's step, or evidence
// about it. An operator continues such a step only by a reissue.
func (s *State) precedesGap(e *Effect) bool {
	if e.IsFromGap() && e.ReopenedIn.IsZero() {
		return true
	}
	return s.head.Gap != nil && s.head.Gap.follows(e)
}

// follows reports whether e was prepared before the gap, and has not been reopened since.
func (g *Gap) follows(e *Effect) bool {
	began := e.PreparedIn
	if began.IsZero() && e.Claim != nil { // before log format 3; an effect is never claimed across a gap
		began = e.Claim.Position
	}
	return began.Less(g.Position) && e.ReopenedIn.Less(g.Position)
}

// beganAfterEndOf reports whether the ended effect e has had no news since the gap began.
func (g *Gap) beganAfterEndOf(e *Effect) bool {
	if e.UpdatedAt == g.From {
		return e.Position.Less(g.Position)
	}
	return e.UpdatedAt < g.From
}

// mayBeDoneInGap reports whether a gap keeps e's producer from continuing its step.
func (s *State) mayBeDoneInGap(e *Effect) bool {
	if !s.precedesGap(e) {
		return false
	}
	hadNotHappened := e.hasEnded() && e.provablyDidNothing() && !e.isKeyReleasedByOperator()
	return !hadNotHappened || !s.isCoveredByLists(e, e.BusinessKey()) || s.isAlreadySent(e)
}

// mayCollectedBeDoneInGap is [State.mayBeDoneInGap] for a collected attempt that does not stand.
func (s *State) mayCollectedBeDoneInGap(n *NotDone, c *Causal) bool {
	e := n.identity()
	if c.FromGap == nil && !s.precedesGap(e) {
		return false
	}
	return c.FromGap != nil || c.Undone || !s.isCoveredByLists(e, n.BusinessKey) || s.isAnySent(n.sentKeyIDs(), n.CreatedAt)
}

// isCoveredByLists reports whether the ended effect e had ended before each later gap, and each of them has a list that
// would have one of e's keys if the gap had performed its action.
func (s *State) isCoveredByLists(e *Effect, businessKey string) bool {
	needsBusinessKeys := s.countKeyedVersions(e.Operation()) > 0
	lacksBusinessKey := needsBusinessKeys && businessKey == ""
	if e.IsFromGap() || e.PreparedIn.IsZero() || lacksBusinessKey {
		return false
	}
	fits := func(l events.SentList) bool {
		isComplete := l.HasBusinessKeys || !needsBusinessKeys
		return l.Operation == e.Operation() && isComplete
	}
	for g := s.head.Gap; g != nil && g.follows(e); g = g.Before {
		if !g.beganAfterEndOf(e) || !slices.ContainsFunc(g.Lists, fits) {
			return false
		}
	}
	return true
}

// mayBeReplacedInGap reports whether the missing history may contain a new step for e's action.
func (s *State) mayBeReplacedInGap(e *Effect) bool {
	return !s.wasCreatedAfterGap(e) && s.mayBeDoneInGap(e)
}

// wasCreatedAfterGap reports whether e is newer than the last gap, although the log has no position for that, as
// for an unclaimed effect before log format 3.
func (s *State) wasCreatedAfterGap(e *Effect) bool {
	gap := s.head.Gap
	return e.PreparedIn.IsZero() && gap != nil && gap.Confirmed && e.CreatedAt > gap.Since
}

// repeatPeriod is how long after a gap a new effect is taken for a possible repeat of a request from that gap.
const repeatPeriod = 7 * 24 * time.Hour

// mayRepeatLostFailure reports whether a gap may have a failed request with the key of the newer effect e, and the service
// may have acted on both. A list omits such a request, and its failure must not settle e (invariant A48).
func (s *State) mayRepeatLostFailure(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	if op == nil || e.Claim == nil || e.IsCall() {
		return false
	}
	for g := s.head.Gap; g != nil && e.CreatedAt < g.Since.Add(repeatPeriod); g = g.Before {
		isRemembered := !s.hasRecordPerAttempt(e) && e.Claim.deadline() < g.From.Add(op.Contract.Idempotency.Retention)
		if !g.follows(e) && !isRemembered {
			return true
		}
	}
	return false
}
