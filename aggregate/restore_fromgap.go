package aggregate

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets the ledger learn what was sent during a gap (invariant A45).
//
// For example, a payout was paid on Tuesday, and Monday's backup is restored. The owner lists the bank's keys, and the
// producer repeats its request. The request has a listed key, so it becomes an unknown effect "from the gap", which
// holds budget and is never sent. A query then finds the payout, and it is charged.
//
// The log does not show what was sent under the key, or how often. So only a success settles such an effect without
// an operator, and only while nothing suggests a second request or a later setback.

// IsFromGap reports whether e stands for a send that the log lacks; see [events.FromGap].
func (e *Effect) IsFromGap() bool { return e.Prepared.Binding.FromGap != nil }

// beginFromGap decides the request of a new step if one of its keys is listed. It reports false, and changes nothing,
// if there is no such key or if anything refuses the request.
func (c Prepare) beginFromGap(tx *draft, user events.User) bool {
	if c.Replaces != "" && !c.mayNameLostAttempt(tx.s) {
		return false
	}
	c.fromGap = c.findLatestListedKey(tx.s, tx.in.At)
	return c.fromGap != nil && c.create(tx, user) == nil
}

// continueFromGap is like [Prepare.beginFromGap] for a step whose next attempt is missing from the log.
func (c Prepare) continueFromGap(tx *draft, user events.User, attempts step) bool {
	c.fromGap = c.findNextListedKey(tx.s, attempts, tx.in.At)
	if c.fromGap == nil {
		return false
	}
	c.replaced = tx.s.Effect(attempts.latest().EffectID)
	c.Request.CausalID = new(AttemptName(c.replaced.FirstCausalID(), len(attempts)+1))
	return c.create(tx, user) == nil
}

// mayNameLostAttempt reports whether the effect in c's `replaces` may be missing from the log.
func (c Prepare) mayNameLostAttempt(s *State) bool { return !s.MaySee(c.Caller, s.Effect(c.Replaces)) }

// withLostAttemptResolved makes a correction of a lost attempt name the latest one that the log has. The step has a
// listed key, so that can only record the correction, and never leads to a send.
func (c Prepare) withLostAttemptResolved(s *State, attempts step) Prepare {
	if c.Replaces != "" && !attempts.has(c.Replaces) && c.mayNameLostAttempt(s) && c.findLatestListedKey(s, 0) != nil {
		c.Replaces = attempts.latest().EffectID
	}
	return c
}

// findLatestListedKey returns the mark for the latest listed key of c's step, or nil. `at` stands in for the start
// of the gap if the log records none.
func (c Prepare) findLatestListedKey(s *State, at events.Instant) *events.FromGap {
	r := &c.Request
	if s.Format() < formatWithGapEffects || c.isBegin() || !s.hasSentKeys(r.Operation) {
		return nil
	}
	for changes := events.MaxStepKeys - 1; changes >= 0; changes-- {
		key := s.stepKey(c.Tenant, *r.RunID, *r.CausalID, changes)
		if sent := s.sentKey(sentIdempotencyKeyID(r.Operation, string(key))); sent != nil {
			return &events.FromGap{KeyChanges: changes, Since: s.startOfGapBefore(sent.Since, at)}
		}
	}
	return nil
}

// startOfGapBefore returns the start of the newest gap that had begun by the time of a listing, or else `otherwise`.
func (s *State) startOfGapBefore(listed, otherwise events.Instant) events.Instant {
	for g := s.head.Gap; g != nil; g = g.Before {
		otherwise = g.From
		if g.From < listed {
			break
		}
	}
	return otherwise
}

// findNextListedKey returns the mark for an attempt of an existing step that the lists have and the log lacks, if c can
// stand for it. Otherwise it returns nil.
func (c Prepare) findNextListedKey(s *State, attempts step, at events.Instant) *events.FromGap {
	listed, e := c.findLatestListedKey(s, at), (*Effect)(nil)
	if listed != nil && !c.Decided {
		e = s.Effect(attempts.latest().EffectID)
	}
	if e == nil || !c.canFollow(s, e, attempts) {
		return nil
	}
	switch own := attempts.latest().keyChanges(); {
	case listed.KeyChanges > own:
		return listed
	case listed.KeyChanges < own, s.hasSpentKey(e, attempts), slices.ContainsFunc(attempts.withKeyOf(attempts.latest()), s.isSettledSinceGap):
		return nil
	case e.loggedReason() == events.ReasonClassified && !e.isSettledAsRetryable() && c.Replaces == "": // the list may have the refused request
		return nil
	}
	return listed
}

// canFollow reports whether c can be the request that a gap has made after e, the latest attempt of its step.
func (c Prepare) canFollow(s *State, e *Effect, attempts step) bool {
	wasRefusedEarlier := e.AlreadySent && e.PreparedIn.Less(s.head.Format9From) // its cost was taken from the budget by hand
	switch {
	case !s.hasComeToNothing(e, attempts), wasRefusedEarlier, e.isRevoked(), e.PreparedIn.IsZero():
		return false
	case e.Operation() != c.Request.Operation, !s.Owned(e), s.isGuarded(e), e.IsCall():
		return false
	case len(attempts) == events.MaxAttemptNumber, s.checkAttemptName(e) != nil, s.outlastsKey(attempts):
		return false
	case c.hasLostToCorrection(s, e), c.hasSupersededPayload(s, attempts) && !c.mayRevert(s, attempts):
		return false
	}
	return c.namesLatestAttempt(s, attempts) || c.matches(s, attempts)
}

// isSettledSinceGap reports whether an attempt has an outcome from after the newest gap, which therefore covers
// whatever the gap has sent with its key.
func (s *State) isSettledSinceGap(c *Causal) bool {
	e := s.Effect(c.EffectID)
	if e == nil {
		return c.FromGap != nil
	}
	endedBeforeGap := s.head.Gap != nil && s.head.Gap.beganAfterEndOf(e)
	return e.MayHaveBeenSent() && !endedBeforeGap
}

// bindListedKey marks a binding as from the gap, and gives it the listed key.
func (c Prepare) bindListedKey(s *State, b *events.Binding) {
	first, changes := *c.Request.CausalID, c.fromGap.KeyChanges
	if link := b.Retry; link != nil {
		first = link.FirstCausalID
		if changes > c.replaced.causalRecord().keyChanges() {
			link.KeyChanges, link.KeyEffectID, link.FirstClaimAt = changes, b.EffectID, 0
		}
	}
	b.FromGap, b.IdempotencyKey = c.fromGap, s.stepKey(c.Tenant, *c.Request.RunID, first, changes)
}

// emitFromGap records a new effect as unknown, without a permit, and whatever budget is left. It changes nothing if
// it refuses the effect.
func (c Prepare) emitFromGap(tx *draft, user events.User, about *Effect) *wire.Error {
	isDenied := !tx.verdict.commit.Allow && tx.verdict.approvalRequest == nil
	if isDenied {
		return RefusalError(events.ReasonPolicyDenied)
	}
	if tx.s.isReadOnly(about) || tx.applyLoggedControls(about, user).refusal != "" {
		return RefusalError(events.ReasonDuplicate)
	}
	prepared := tx.encodeEvent(eventEnvelope{actor: c.Actor(), effect: about}, *about.Prepared)
	if refusal := tx.checkCapacity(about, int64(len(prepared.encoded)), 0, nil); refusal != nil {
		return refusal
	}
	tx.d.Seal = about.Prepared.PayloadRef != "" && !c.Sealing.Stored // a query may need the payload
	if tx.d.Seal {
		return nil
	}
	tx.push(prepared)
	e, detail := tx.s.Effect(about.ID), "the ledger's owner has listed the effect's key as already sent, and this request may differ from the one that was sent"
	if why := tx.s.doubtOfSuccess(e); why != "" {
		detail += "; only an operator can settle the effect, because " + why
	}
	tx.d.EffectID = e.ID
	tx.emitEffectEvent(e, events.SystemActor, events.Unknown{Reason: events.ReasonHistoryMissing,
		Evidence: &events.Evidence{Source: "ledger", At: tx.in.At, Detail: detail},
		Reservation: &events.Reservation{ReservationID: events.ReservationID(tx.nextID()),
			Lines: reservationLines(e, tx.s.taskWithAncestors(e.Tenant, e.TaskID()))}})
	tx.recordRevealedKey(e.Tenant, e.Operation(), tx.s.stepKeysOf(e), e.BusinessKey())
	return nil
}

const onlySuccessSettles = "the effect's key is listed as already sent, so only a success or an operator can settle it"

// doubtOfSuccess explains why not even a success can settle e without an operator, or returns "".
func (s *State) doubtOfSuccess(e *Effect) string {
	if !e.IsFromGap() {
		return ""
	}
	if _, other := s.findSentKey(e.Operation(), s.stepKeysOf(e)[1:]); other != nil {
		return "its step has several keys that are listed as already sent"
	}
	if report := s.reportOfKey(e); report != nil {
		return "an earlier webhook for its key may have reported the outcome " + string(report.Outcome)
	}
	return ""
}

// reportOfKey returns the webhooks that were logged under the key of an effect from a gap, or nil.
func (s *State) reportOfKey(e *Effect) *keyReport {
	if !e.IsFromGap() {
		return nil
	}
	if _, own := s.findSentKey(e.Operation(), []string{string(e.Prepared.Binding.IdempotencyKey)}); own != nil {
		return own.Report
	}
	return nil
}

// A keyReport summarizes the webhooks for a listed key that no effect had.
type keyReport struct {
	At      events.Instant  `json:"at"`      // of the latest
	Outcome events.Outcome  `json:"outcome"` // of the latest
	Seen    []events.Digest `json:"seen"`    // the fingerprints of the most recent
}

// ReportKey is the command that logs a webhook under an idempotency key that is recorded as already sent. It is
// refused for any other key.
type ReportKey struct {
	Operation events.OperationName
	events.KeyReported
}

func (c ReportKey) decide(tx *draft) *wire.Error {
	_, sent := tx.s.findSentKey(c.Operation, []string{c.IdempotencyKey})
	if !tx.s.IsListed(c.Operation, c.IdempotencyKey) || !events.ValidDigest(string(c.Fingerprint)) {
		return wire.NoSuchEffect()
	}
	isProven := slices.ContainsFunc(tx.s.rules.versions[c.Operation], func(o *Operation) bool { return o.Contract.Webhook.Proves(c.Outcome) })
	if !isProven || c.Outcome == events.OutcomeSucceeded {
		return wire.NewError(wire.InvalidRequest, "the outcome is a success, or no webhook rule of the operation has it")
	}
	tx.d.Repeat = sent.Report != nil && slices.Contains(sent.Report.Seen, c.Fingerprint)
	if !tx.d.Repeat {
		about := systemSubject
		about.operation = c.Operation
		tx.emit(about, c.KeyReported)
	}
	return nil
}

// IsListed reports whether an idempotency key, in a form that [operation.KeyFingerprint] accepts, is recorded as already sent,
// and the log's format lets a webhook be logged under it.
func (s *State) IsListed(o events.OperationName, key string) bool {
	return s.Format() >= formatWithGapEffects && s.hasSentKeys(o) && operation.KeyFingerprint(key) != "" && s.sentKey(sentIdempotencyKeyID(o, key)) != nil
}

func (s *State) applyKeyReported(o events.OperationName, d events.KeyReported, at events.Instant) {
	if !s.IsListed(o, d.IdempotencyKey) {
		return
	}
	s.updateKeyRecord(sentIdempotencyKeyID(o, d.IdempotencyKey), func(k *businessKey) {
		next, seen := *k.Sent, []events.Digest(nil)
		if next.Report != nil {
			seen = next.Report.Seen
		}
		next.Text, next.Report = d.IdempotencyKey, &keyReport{At: at, Outcome: d.Outcome, Seen: withFingerprint(seen, d.Fingerprint)}
		k.Sent = &next
	})
	s.head.SentKeyChanges++
}
