package aggregate

import (
	"regexp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file decides which attempt of a step a piece of evidence is about, and keeps a warning about
// evidence that cannot be applied to its effect.

// ClaimedWithKey returns the claimed attempts that have the idempotency key of the attempt c, latest first.
// It includes those whose claim may be missing from the log.
func (s *State) ClaimedWithKey(c *Causal) (claimed []events.EffectID) {
	for _, attempt := range slices.Backward(s.step(c).withKeyOf(c)) {
		e := s.Effect(attempt.EffectID)
		mayBeClaimed := e != nil && e.MayHaveBeenSent()
		if attempt.Claimed || mayBeClaimed || attempt.FromGap != nil {
			claimed = append(claimed, attempt.EffectID)
		}
	}
	return claimed
}

// ReferenceConcealer returns the function that gives a provider reference the form in which it is logged once e's payload is
// gone, and its hidden values cannot be scrubbed. A reference that the step has keeps its logged form. Any other becomes a keyed
// digest, so that it still differs from the rest. `digests` returns one for each key, the current one first.
func (s *State) ReferenceConcealer(e *Effect, digests func(reference string) []string) func(string) string {
	var known []string
	for a := e; a != nil; a = s.previousAttempt(a) {
		known = append(known, a.ProviderRef(), a.corroboratedRef())
		if a.Completion != nil {
			known = append(known, a.Completion.ProviderRef)
		}
		for _, c := range a.Contradicted {
			known = append(known, c.ProviderRef)
		}
	}
	return func(reference string) string {
		forms := []string{reference}
		for _, digest := range digests(reference) {
			forms = append(forms, "[shredded "+digest+"]")
		}
		i := slices.IndexFunc(known, func(k string) bool { return slices.Contains(forms, k) })
		if i < 0 {
			i = slices.IndexFunc(known, func(k string) bool { return mayBeScrubbedFrom(k, reference) })
		}
		if i < 0 {
			return forms[1]
		}
		return known[i]
	}
}

// mayBeScrubbedFrom reports whether two texts differ only where the first has been scrubbed.
func mayBeScrubbedFrom(scrubbed, text string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(scrubbed), regexp.QuoteMeta(secretPlaceholder), ".+")
	matches, _ := regexp.MatchString("(?s)^"+pattern+"$", text) // a quoted pattern is valid
	return matches
}

// KeyOwner returns the attempt that the idempotency key of the attempt c identifies: the latest claimed
// attempt with that key or, if none was claimed, the latest one.
func (s *State) KeyOwner(c *Causal) events.EffectID {
	if claimed := s.ClaimedWithKey(c); len(claimed) > 0 {
		return claimed[0]
	}
	if attempts := s.step(c).withKeyOf(c); len(attempts) > 0 {
		return attempts.latest().EffectID
	}
	return c.EffectID // reading a record failed; State.Unread reports the error
}

// evidenceOwner returns the effect to which a late reconciliation result for e should be attributed. A
// result found under e's key belongs to the latest claimed attempt with that key, if that has sent the
// same request.
func (s *State) evidenceOwner(e *Effect, r Result) *Effect {
	if r.Outcome == events.OutcomeNoEffect {
		return e
	}
	owner := s.Effect(s.KeyOwner(e.causalRecord()))
	if owner == nil || owner.Claim == nil || !e.PreparedIn.Less(owner.PreparedIn) {
		return e
	}
	ours, theirs := &e.Prepared.Binding, &owner.Prepared.Binding
	if ours.OperationDigest != theirs.OperationDigest || ours.PayloadSHA256 != theirs.PayloadSHA256 || s.mayBeEarlierFailure(owner, r) || owner.cannotEndCall(r) {
		return e
	}
	return owner
}

// mayBeEarlierFailure reports whether r, which arrived unasked, may be the failure of a replaced or lost
// attempt with e's key. Ending e with it would allow a third attempt, although e may have been performed.
func (s *State) mayBeEarlierFailure(e *Effect, r Result) bool {
	isFailure := r.Outcome == events.OutcomeFailed || r.Outcome == events.OutcomeNoEffect
	if !isFailure || e.hasEnded() || isSameReference(r.ProviderRef, e.ProviderRef()) {
		return false
	}
	own := e.causalRecord()
	return s.mayRepeatLostFailure(e) || slices.ContainsFunc(s.step(own).replaced().withKeyOf(own), func(c *Causal) bool {
		if earlier := s.Effect(c.EffectID); earlier != nil {
			return earlier.Claim != nil && !earlier.isSettledAsRetryable()
		}
		return c.Claimed
	})
}

// mayBeAboutEarlierKey reports whether the result of a query for the effect e may describe an
// attempt that has failed or was undone, because the query cannot tell the attempts apart.
func (s *State) mayBeAboutEarlierKey(e *Effect, r Result) bool {
	own := e.causalRecord()
	if own.keyChanges() == 0 || r.Outcome == events.OutcomeUnknown {
		return false
	}
	if s.contract(&e.Prepared.Binding).Contract.Reconcile.IdentifiesAttempt() {
		return false
	}
	return slices.ContainsFunc(s.step(own), func(c *Causal) bool {
		wasClaimed, isUndone, reference := c.Claimed, c.Undone, ""
		if earlier := s.Effect(c.EffectID); earlier != nil {
			wasClaimed, isUndone, reference = earlier.Claim != nil, earlier.isUndone(), earlier.ProviderRef()
		}
		isOtherRequest := reference != "" && r.ProviderRef != "" && reference != r.ProviderRef
		if !wasClaimed || c.keyChanges() == own.keyChanges() || isOtherRequest {
			return false
		}
		return isUndone || r.Outcome != events.OutcomeSucceeded
	})
}

// withoutEarlierResult makes the result of a query for an unsettled effect inconclusive if it may be
// about another attempt.
func (s *State) withoutEarlierResult(e *Effect, c EndAttempt) Result {
	if !c.endsResubmission(e) && s.showsUndoneAction(e, c.Result) {
		return c.Result.withoutProof("the result has the provider reference of an earlier action that was undone")
	}
	if s.mayBeOtherReturn(e, c.Result) {
		return c.Result.withoutProof("the return may be that of another request, because it lacks the effect's provider reference, " +
			"and the query does not use the idempotency key")
	}
	if e.Settled != nil || c.endsResubmission(e) || !s.mayBeAboutEarlierKey(e, c.Result) {
		return c.Result
	}
	return c.Result.withoutProof("the result may be that of an earlier attempt of the step, because the query does not use the idempotency key")
}

// Unapplied records that evidence named an effect but could not be applied to it. The record
// outlives the effect, and is always in memory. It was added in log format 4.
type Unapplied struct {
	Tenant    events.Tenant        `json:"tenant"`
	Operation events.OperationName `json:"operation"`
	EffectID  events.EffectID      `json:"effect_id"`
	RunID     events.RunID         `json:"run_id"`
	CausalID  events.CausalID      `json:"causal_id"`
	wire.Unapplied
	Open   bool            `json:"open,omitzero"` // no operator has acknowledged the warning yet
	Raised events.Position `json:"raised"`        // position of the latest evidence
	// Seen contains the fingerprints of the most recent evidence.
	Seen []events.Digest `json:"seen"`
}

// maxSeenFingerprints limits the length of [Unapplied.Seen].
const maxSeenFingerprints = 32

// withFingerprint returns a copy of the most recent fingerprints that ends with another one.
func withFingerprint(seen []events.Digest, next events.Digest) []events.Digest {
	return append(slices.Clip(seen[max(0, len(seen)+1-maxSeenFingerprints):]), next)
}

// ReportUnapplied is the command that raises a warning about evidence for an effect that has been
// collected, whose payload has been shredded, or whose version has no rule for a return. The effect is identified by its run and causal ID,
// which remain after it has been collected.
type ReportUnapplied struct {
	Tenant      events.Tenant
	RunID       events.RunID
	CausalID    events.CausalID
	Operation   events.OperationName
	Fingerprint events.Digest // see [events.EvidenceUnapplied]
	// IsReturn is set if the evidence may report the return of a live effect.
	IsReturn bool
}

func (c ReportUnapplied) decide(tx *draft) *wire.Error {
	known := tx.s.Causal(c.Tenant, c.RunID, c.CausalID)
	if known == nil || len(tx.s.rules.versions[c.Operation]) == 0 || !events.ValidDigest(string(c.Fingerprint)) {
		return wire.NoSuchEffect()
	}
	cause, about := events.UnappliedCollected, eventEnvelope{actor: events.SystemActor, collected: known, operation: c.Operation}
	if e := tx.s.Effect(known.EffectID); e != nil && e.MayHaveBeenSent() && e.Operation() == c.Operation {
		cause, about = events.UnappliedShredded, eventEnvelope{actor: events.SystemActor, effect: e}
		if c.IsReturn {
			cause = events.UnappliedNoReturnRule
		}
	} else if !known.Collected || known.Operation != "" && known.Operation != c.Operation {
		return wire.NoSuchEffect()
	}
	if u, ok := tx.s.unapplied.Get(string(known.EffectID)); ok && slices.Contains(u.Seen, c.Fingerprint) {
		tx.d.Repeat = true
		return nil
	}
	tx.emit(about, events.EvidenceUnapplied{Cause: cause, Fingerprint: c.Fingerprint})
	tx.stopStepIfInDoubt(known)
	return nil
}

// acknowledgeCollected closes the warning about an effect that has been collected. The policy can
// no longer see the effect, so it must allow the operator to acknowledge some effect of the
// operation.
func (c Acknowledge) acknowledgeCollected(tx *draft, user events.User, u *Unapplied) *wire.Error {
	if !slices.ContainsFunc(tx.s.rules.versions[u.Operation], func(o *Operation) bool { return tx.s.isPossible(user, policy.ActionAcknowledge, o.Contract) }) {
		return wire.NewError(wire.PolicyDenied, "the owner's policy does not allow "+policy.ActionAcknowledge)
	}
	known := tx.s.Causal(u.Tenant, u.RunID, u.CausalID)
	if known == nil {
		return wire.NoSuchEffect()
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	tx.d.EffectID, tx.d.Collected, tx.d.Repeat = u.EffectID, known, !u.Open
	if u.Open {
		tx.emit(eventEnvelope{actor: c.Actor(), collected: known, operation: u.Operation}, events.Acknowledged{By: c.Actor(), Reason: c.Reason})
	}
	return nil
}

// foldUnapplied opens or closes the warning about the effect that an event refers to.
func (s *State) foldUnapplied(ev *events.Event, pos events.Position) {
	next := Unapplied{Tenant: ev.Tenant, Operation: ev.Operation, EffectID: ev.EffectID, RunID: ev.RunID, CausalID: ev.CausalID}
	if old, ok := s.unapplied.Get(string(ev.EffectID)); ok {
		next = *old
	}
	d, raises := ev.Data.(events.EvidenceUnapplied)
	if !raises && !next.Open {
		return
	}
	if raises && !next.Open {
		next.Unapplied = wire.Unapplied{Cause: d.Cause, Since: ev.Time}
	}
	next.Open = raises
	if raises {
		next.Raised = pos
		next.Seen = withFingerprint(next.Seen, d.Fingerprint)
	}
	if c := s.Causal(ev.Tenant, ev.RunID, ev.CausalID); raises && c != nil && c.ReleasedKey != "" {
		s.reacquireCollectedKey(c, ev.Time, pos)
	}
	s.unapplied.Set(string(ev.EffectID), &next)
	s.touch(KindUnapplied, string(ev.EffectID))
}

// hasUnapplied reports whether any evidence could not be applied to an effect.
func (s *State) hasUnapplied(id events.EffectID) bool {
	_, found := s.unapplied.Get(string(id))
	return found
}

// openWarning returns the open warning about unapplied evidence for an effect, or nil.
func (s *State) openWarning(id events.EffectID) *wire.Unapplied {
	if u, ok := s.unapplied.Get(string(id)); ok && u.Open {
		warning := u.Unapplied
		return &warning
	}
	return nil
}

// EachUnapplied calls f for every open warning about unapplied evidence, oldest effect first. It
// stops when f returns false.
func (s *State) EachUnapplied(f func(*Unapplied) bool) {
	s.unapplied.Scan(func(_ string, u *Unapplied) bool { return !u.Open || f(u) })
}
