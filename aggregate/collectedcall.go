package aggregate

import (
	"time"

	"github.com/effectd/effectd/events"
)

// This file lets the key of a collected call be repeated and replaced.

// callRetention is how long a call is kept after it has ended. Its task may be open for years.
const callRetention = 30 * 24 * time.Hour

// A collectedCall is the part of a call that its [Causal] record keeps.
type collectedCall struct {
	PayloadSHA256 events.Digest  `json:"payload_sha256"`
	NonceSHA256   events.Digest  `json:"nonce_sha256,omitzero"`
	ClaimedAt     events.Instant `json:"claimed_at,omitzero"`
	// IsFree is set if it left its key to a next attempt. It then has a [NotDone] record.
	IsFree bool `json:"is_free,omitzero"`
}

// keepCall returns what remains of an effect that is about to be collected, or nil if it is not a call.
func (s *State) keepCall(e *Effect) *collectedCall {
	if !e.IsCall() {
		return nil
	}
	kept := &collectedCall{PayloadSHA256: e.Prepared.Binding.PayloadSHA256, IsFree: s.leavesKeyFree(e)}
	if e.Claim != nil {
		kept.NonceSHA256, kept.ClaimedAt = e.Claim.NonceSHA256, e.Claim.At
	}
	if _, hasRecord := s.notDone.Get(string(e.ID)); kept.IsFree && !hasRecord {
		n := summarizeStep(e)
		s.addKeys(n, e, s.step(e.causalRecord()))
		n.Unlisted = true
		s.setNotDone(n)
	}
	return kept
}

// leavesKeyFree reports whether the ended call e did nothing, and no person has said no to its work.
func (s *State) leavesKeyFree(e *Effect) bool {
	reason := s.endingReason(e, e.UpdatedAt)
	if e.StepEnded != nil {
		reason = e.StepEnded.Reason
	}
	switch reason {
	case events.ReasonApprovalDenied, events.ReasonRevoked, events.ReasonDuplicate, events.ReasonContradicted:
		return false
	}
	return e.provablyDidNothing() && e.ReplacedBy == "" && !e.ReliedOn && !e.AwaitsKeyRelease()
}

// replaceableCall returns the latest attempt of a step if it is a collected call that can be replaced, and
// nil otherwise. The result has only the fields from which the next attempt is derived.
func (s *State) replaceableCall(attempts step) *Effect {
	c := attempts.latest()
	if c.Call == nil || !c.Call.IsFree || s.hasUnapplied(c.EffectID) || s.isContradicted(attempts) {
		return nil
	}
	kept := findRecord(s, s.notDone, KindNotDone, string(c.EffectID))
	if kept == nil || kept.Revoked {
		return nil
	}
	n := *kept
	s.addStepKeys(&n, attempts)
	e := n.identity()
	e.State, e.Prepared.Context.RunID, e.Prepared.Context.CausalID = c.State, c.RunID, c.CausalID
	e.Prepared.Binding.Retry, e.Prepared.Binding.IdempotencyKey = c.Retry, n.IdempotencyKey
	if c.Claimed {
		e.Claim, e.Settled = &Claim{At: c.Call.ClaimedAt}, &events.Settled{Outcome: c.Outcome}
	}
	if s.precedesGap(e) || s.hasRivalOfStep(&n, forAttention) || s.numberingObstacle(e, attempts) != "" {
		return nil
	}
	return e
}

// markCallReplaced records that a collected call has a next attempt. It ignores every other effect.
func (s *State) markCallReplaced(id events.EffectID) {
	old := findRecord(s, s.notDone, KindNotDone, string(id))
	if old == nil {
		return
	}
	n := *old
	n.Unlisted, n.Cause = true, ""
	s.setNotDone(&n)
	if known := s.Causal(n.Tenant, n.RunID, n.CausalID); known != nil && known.Call != nil {
		c, key := *known, causalKey(n.Tenant, n.RunID, n.CausalID)
		c.Revised, c.SupersededPayload, c.changed = true, c.Call.PayloadSHA256, s.head.Last.Seq
		s.causal.Set(key, &c)
		s.touch(KindCausal, key)
	}
}
