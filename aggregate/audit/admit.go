package audit

import (
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// checkAdmitted verifies an admission's digests and reservation, and checks that the conditions for
// admission in section 7 of the specification were met.
func (a *Audit) checkAdmitted(ev *events.Event, e *effectRecord, d events.Admitted, s *eventDigests) {
	first := !e.Admitted
	a.checkFreshID(string(d.ReservationID), "the reservation ID")
	a.checkIntent(ev, e, d, s)
	a.checkAdmitter(ev, e)
	a.checkAuthority(e)
	if r := a.lookupRun(e); r != nil {
		a.check(ruleAuthority, r.Outcome == "", Unauthorized, "the effect was admitted after its run had finished")
	}
	if !first {
		return
	}
	e.Admitted, e.Intent = true, ev.IntentSHA256
	e.Receipt = a.expectedReceipt(ev)
	a.checkReservation(e, d.Reservation)
}

// checkIntent recomputes the digests in an admission's intent and checks that they match the
// recorded values.
func (a *Audit) checkIntent(ev *events.Event, e *effectRecord, d events.Admitted, s *eventDigests) {
	i := d.Intent
	a.check(ruleDigests, i.V == events.Format, UnknownVersion, "the intent recorded at admission has an unknown version")
	a.check(rulePairs, ev.IntentSHA256 == s.intent, IntentMismatch, "\"intent_sha256\" does not match the digest of the "+
		"admission's intent")
	a.check(ruleDigests, i.BindingDigest == e.Prepared.BindingDigest && i.ContextSHA256 == e.Prepared.Binding.ContextSHA256 &&
		i.IdempotencyKey == e.Prepared.Binding.IdempotencyKey, DigestMismatch, "the intent recorded at admission does not "+
		"match the effect's binding, context or idempotency key")
	a.check(ruleReservations, d.ReservationID == i.Reservation.ReservationID && slices.Equal(d.Reservation, i.Reservation.Lines), ReservationWrong,
		"the reservation in the admission event does not match the reservation in the event's intent")
	if e.Permit == nil {
		return // already reported as an illegal transition
	}
	if e.permitSums == (permitDigests{}) {
		e.permitSums = digestPermit(e.Permit)
	}
	a.check(ruleDigests, d.PermitID == e.Permit.ID && i.PermitSHA256 == e.permitSums.permit &&
		i.AuthorizationSHA256 == e.permitSums.authorization, DigestMismatch, "the intent recorded at admission does not "+
		"refer to the effect's permit")
}

// checkAuthority checks that an effect is still authorized.
func (a *Audit) checkAuthority(e *effectRecord) {
	reason := a.lapseReason(e)
	a.check(ruleAuthority, reason == "", Unauthorized, "the effect was admitted after it had lost its authorization: "+string(reason))
	a.checkQuorums(e, e.Permit)
	a.check(ruleAuthority, !a.isDenied(e), Unauthorized, "the policy recorded in the log does not allow the effect")
	if e.Prepared.Binding.Retry != nil {
		a.check(ruleTransitions, !a.isStepContradicted(e), RetryUnfounded, "new evidence contradicts the recorded outcome of "+
			"an earlier attempt of this step")
	}
}

// expectedReceipt recomputes the receipt of an admission.
func (a *Audit) expectedReceipt(ev *events.Event) events.Receipt {
	r := events.Receipt{V: events.Format, EffectID: ev.EffectID, IntentSHA256: ev.IntentSHA256, RunID: ev.RunID, CausalID: ev.CausalID,
		Stream: wire.LogStream, DurablePosition: a.at, StoreFingerprint: a.head.Store, CommittedAt: a.now}
	r.ReceiptID = events.ReceiptID("rc_" + events.DigestOf(r))
	return r
}

// checkDispatched checks that a claim contains the effect's admission receipt, and that the effect
// was still authorized.
func (a *Audit) checkDispatched(ev *events.Event, e *effectRecord, d events.Dispatched) {
	if e.Admitted {
		a.check(ruleReceipts, d.Receipt == e.Receipt, ReceiptMismatch, "the receipt does not match the admission")
	}
	a.check(ruleAuthority, ev.Actor == events.SystemActor, Unauthorized, "the claim was granted by an actor other than the ledger")
	a.checkAuthority(e)
	a.check(ruleAuthority, !a.hasLostToken(e), Unauthorized, "the ledger's attempt was claimed after the request's token had been removed")
	a.checkNotPaused(e, "claimed")
	a.checkClaimDuringHold(e, d.ResourceTest)
	a.check(ruleAuthority, e.NotBefore <= a.now, PauseIgnored, "the attempt was claimed before its delay had passed")
	a.check(ruleDigests, events.ValidDigest(string(d.NonceSHA256)), ClaimMismatch, "\"nonce_sha256\" is not a valid digest")
	if e.Permit != nil && e.Permit.CredentialSHA256 != "" {
		a.check(ruleAuthority, d.CredentialSHA256 == e.Permit.CredentialSHA256, ClaimMismatch, "the secrets used to claim the effect differ "+
			"from the secrets recorded in its permit")
	}
	now, known := a.head.Nodes[d.Dispatcher.Node]
	a.check(ruleAuthority, d.DeadlineMS > 0 && d.Dispatcher.Incarnation != "" && (!known || now == d.Dispatcher.Incarnation), ClaimMismatch,
		"the claim is missing its deadline, or was made by a process that had already exited")
	var until events.Instant
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil && c.Idempotency != nil && c.Idempotency.Retention > 0 {
		firstClaim := a.now
		if r := e.Prepared.Binding.Retry; r != nil && r.FirstClaimAt != 0 {
			firstClaim = r.FirstClaimAt
		}
		until = firstClaim.Add(c.Idempotency.Retention)
	}
	a.check(ruleContracts, d.IdempotencyUntil == until, ClaimMismatch, "\"idempotency_until\" does not match the contract's "+
		"retention period for idempotency keys")
	if e.Claim == nil {
		e.Claim, e.Claimed, e.ClaimedIn = &d, a.now, a.at
	}
}
