package aggregate

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides when a request can refer to an effect from a gap (invariant A47).
//
// Such an effect has the values of a repeat, and a new effect ID. For example, a payment was made and refunded in the
// gap. The refund's business key has the payment's lost ID, so nothing would stop a second refund under the new one.

// gapReferenceObstacle explains why a request of the given version and step must not refer to `named`, or returns "".
// A notice may, unless its step has that effect's ID, because the gap's notice then had another idempotency key.
func (s *State) gapReferenceObstacle(c *operation.Contract, step wire.PrepareRequest, named *Effect) string {
	const fromGap = "the value refers to an effect that was sent during a gap in the ledger's history"
	confirm := ", and then confirm its cost with effectd correct " + string(named.ID)
	switch {
	case !named.IsFromGap(), named.IsConfirmed, c.Notice && !isNamedAfter(step, named.ID):
		return ""
	case !c.ReadOnly && s.mayHaveUnrepeatedSends(c.Name):
		return fromGap + ", and this operation has listed keys whose requests were not repeated, so it may have acted on that effect under " +
			"its lost ID; repeat those requests first, or have an operator check that in the service's records" + confirm
	case !c.Notice && c.ReliesOnReferences() && !named.hasProvenCost():
		return fromGap + ", perhaps with other values, and nobody has stated its cost; an operator can check the service's records" + confirm
	}
	return ""
}

// isNamedAfter reports whether the request's run or step contains an effect ID, in any case.
func isNamedAfter(r wire.PrepareRequest, id events.EffectID) bool {
	contains := func(name *string) bool { return name != nil && strings.Contains(strings.ToUpper(*name), string(id)) }
	return contains((*string)(r.RunID)) || contains((*string)(r.CausalID))
}

// mayHaveUnrepeatedSends reports whether an operation's lists may have a send that no effect from a gap stands for.
func (s *State) mayHaveUnrepeatedSends(o events.OperationName) bool {
	namesSteps := s.head.Gap != nil && slices.ContainsFunc(s.head.Gap.Lists, func(l events.SentList) bool { return l.Operation == o })
	areAllRepeated := namesSteps && s.head.UnrepeatedKeys[string(o)] <= 0
	return s.hasSentKeys(o) && !areAllRepeated
}

// markKeysRepeated notes that e stands for the keys of its step. One file can list them for several operations.
func (s *State) markKeysRepeated(e *Effect) {
	for _, key := range s.stepKeysOf(e) {
		for _, o := range s.head.AlreadySent {
			if _, sent := s.findSentKey(o, []string{key}); sent != nil && sent.IsUnrepeated {
				repeated := *sent
				repeated.IsUnrepeated = false
				s.updateKeyRecord(sentIdempotencyKeyID(o, key), func(k *businessKey) { s.setSentKey(o, k, &repeated) })
			}
		}
	}
}

// hasProvenCost reports whether the evidence for e's outcome, which can be an operator's, states its cost.
func (e *Effect) hasProvenCost() bool {
	if e.Settled == nil {
		return false
	}
	return e.Settled.StatedCost != nil || e.hasStatedCost()
}

// isConfirmedBy reports whether a correction only confirms the effect e from a gap, and so is not a revision. It must be
// the first, and keep the cost, or state one that was only assumed.
func (e *Effect) isConfirmedBy(d events.Corrected) bool {
	if !e.IsFromGap() || len(e.Corrections) > 0 || d.ReleaseKey {
		return false
	}
	replacesAssumption := !e.hasProvenCost() && !isZeroCost(d.Cost)
	return len(d.Charged)+len(d.Released) == 0 || replacesAssumption
}
