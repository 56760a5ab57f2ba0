package aggregate

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/effectd/effectd/events"
)

// A step is the list of attempts that were requested under one causal ID, oldest first (invariant
// A10).
//
// The list itself is not stored. Instead, each retry's binding links to the first attempt, and the
// retry's [Causal] record preserves that link after the retry is collected. To rebuild the list,
// the ledger looks up each candidate attempt by the causal ID that it would have, and then checks
// that the candidate links to the first attempt.
type step []*Causal

// AttemptName returns the causal ID of a step's nth attempt, where n must be at least 2.
func AttemptName(first events.CausalID, n int) events.CausalID {
	return first + "#" + events.CausalID(strconv.Itoa(n))
}

// step returns all attempts of the step that c belongs to.
func (s *State) step(c *Causal) step {
	if c.Retry == nil {
		return s.readStep(c)
	}
	return recall(s, stepFact{name: "attempts", attempt: c.Retry.FirstEffectID}, func() step { return slices.Clip(s.readStep(c)) })
}

func (s *State) readStep(c *Causal) step {
	first := c
	if c.Retry != nil {
		if first = s.Causal(c.Tenant, c.RunID, c.Retry.FirstCausalID); first == nil {
			return step{c} // reading the record failed; State.Unread reports the error
		}
	}
	all := step{first}
	for s.Format() >= 3 && len(all) < events.MaxAttemptNumber {
		next := s.Causal(c.Tenant, c.RunID, AttemptName(first.CausalID, len(all)+1))
		if next == nil || next.Retry == nil || next.Retry.FirstEffectID != first.EffectID {
			break
		}
		all = append(all, next)
	}
	return all
}

// hasNextAttempt reports whether e is not its step's latest attempt, without reading the whole step.
func (s *State) hasNextAttempt(e *Effect) bool {
	link := e.nextRetry()
	next := s.Causal(e.Tenant, e.Prepared.Context.RunID, AttemptName(link.FirstCausalID, link.Number))
	return next != nil && next.Retry != nil && next.Retry.FirstEffectID == link.FirstEffectID
}

func (st step) latest() *Causal { return st[len(st)-1] }

// LatestAttempt returns the latest attempt of the step that has an attempt with the given name, or "".
func (s *State) LatestAttempt(tenant events.Tenant, run events.RunID, causal events.CausalID) events.EffectID {
	c := s.Causal(tenant, run, causal)
	if c == nil {
		return ""
	}
	return s.step(c).latest().EffectID
}

// RetriedAs returns the last of the attempts that the ledger or an operator has made directly after the
// named one, or "" if there is none. They have the same request, and their producer may not know of them.
func (s *State) RetriedAs(tenant events.Tenant, run events.RunID, causal events.CausalID) (last events.EffectID) {
	named := s.Causal(tenant, run, causal)
	if named == nil {
		return ""
	}
	for _, c := range s.step(named)[1:] {
		if c.Retry.By != "" && c.Retry.Previous == cmp.Or(last, named.EffectID) {
			last = c.EffectID
		}
	}
	return last
}

func (st step) has(id events.EffectID) bool {
	return slices.ContainsFunc(st, func(c *Causal) bool { return c.EffectID == id })
}

// currentRequest returns the latest replacement or, if there is none, the first attempt, and its retries.
func (st step) currentRequest() step {
	for i, c := range slices.Backward(st) {
		if c.isReplacement() {
			return st[i:]
		}
	}
	return st
}

// superseded returns the attempts before [step.currentRequest].
func (st step) superseded() step { return st[:len(st)-len(st.currentRequest())] }

// replaced returns the attempts before the latest one that replaces or reissues another.
func (st step) replaced() step {
	for i, c := range slices.Backward(st) {
		if c.isReplacement() || c.isReissue() {
			return st[:i]
		}
	}
	return nil
}

// HasSuperseded reports whether the step of c has the given attempt, and a replacement after it.
func (s *State) HasSuperseded(c *Causal, attempt events.EffectID) bool {
	return s.step(c).superseded().has(attempt)
}

// HasOutlived reports whether the step of c has outlived a request that was denied at the given time: its
// producer has since requested another attempt, or an operator has revoked or since dismissed it.
func (s *State) HasOutlived(c *Causal, denied events.Instant) bool {
	for _, attempt := range slices.Backward(s.step(c)) {
		switch e := s.Effect(attempt.EffectID); {
		case e == nil:
			n := findRecord(s, s.notDone, KindNotDone, string(attempt.EffectID))
			if n != nil && n.Revoked {
				return true
			}
		case e.isRevoked(), e.Dismissed != nil && e.Dismissed.At >= denied:
			return true
		case e.retriedBy() == "":
			return e.CreatedAt > denied
		}
	}
	return false
}

// withKeyOf returns the attempts that have the idempotency key of c.
func (st step) withKeyOf(c *Causal) step {
	return slices.DeleteFunc(slices.Clone(st), func(other *Causal) bool { return other.keyChanges() != c.keyChanges() })
}

// previousAttempt returns the attempt before e, or nil if there is none or it has been collected.
func (s *State) previousAttempt(e *Effect) *Effect {
	r := e.Prepared.Binding.Retry
	if r == nil {
		return nil
	}
	if previous := s.Effect(r.Previous); previous != nil && previous.PreparedIn.Less(e.PreparedIn) {
		return previous
	}
	return nil
}

func (c *Causal) isReplacement() bool { return c.Retry != nil && c.Retry.Replaces }

func (c *Causal) isReissue() bool { return c.Retry != nil && c.Retry.Reissues }

func (c *Causal) keyChanges() int {
	if c.Retry == nil {
		return 0
	}
	return c.Retry.KeyChanges
}

// isContradicted reports whether later evidence disputes any attempt of step p.
func (s *State) isContradicted(p step) bool {
	check := func() bool {
		return slices.ContainsFunc(p, func(c *Causal) bool { return s.putsInDoubt(c, p.latest()) })
	}
	if len(p) < 2 || p[0].Retry != nil { // a part of a step can have another answer
		return check()
	}
	return recall(s, stepFact{name: "doubt", attempt: p.latest().EffectID}, check)
}

// outlastsKey reports whether step p would still be in doubt under its next idempotency key.
func (s *State) outlastsKey(p step) bool {
	return slices.ContainsFunc(p, func(c *Causal) bool {
		return s.putsInDoubt(c, &Causal{Retry: &events.Retry{KeyChanges: p.latest().keyChanges() + 1}})
	})
}

// putsInDoubt reports whether an attempt puts its step in doubt. A dispute under the step's current key
// never ends. Under an earlier key, it ends if an operator records that the action was undone.
func (s *State) putsInDoubt(c, latest *Causal) bool {
	attempt, hasEarlierKey := s.Effect(c.EffectID), c.keyChanges() < latest.keyChanges()
	switch {
	case attempt != nil && hasEarlierKey:
		return attempt.mayHaveHappened()
	case attempt != nil:
		return attempt.isDisputed()
	case s.Format() >= 6 && c != latest && s.hasUnapplied(c.EffectID):
		return true
	case hasEarlierKey && c.Undone:
		return false
	}
	return c.Contradicted
}

// stopStepIfInDoubt ends the latest attempt of a step that is in doubt, unless that attempt has been
// claimed. It is called after new evidence about the attempt c. All earlier attempts have already ended.
func (t *draft) stopStepIfInDoubt(c *Causal) {
	attempts := t.s.step(c)
	latest := t.s.Effect(attempts.latest().EffectID)
	if !latest.isBeforeClaim() || !t.s.isContradicted(attempts) {
		return
	}
	if latest = t.recordLapse(latest); latest.isBeforeClaim() {
		t.terminateEffect(latest, events.SystemActor, events.ReasonContradicted)
	}
}
