package audit

import (
	"cmp"
	"maps"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// checkSettled checks a settlement's actor and cost, and releases the reservation.
func (a *Audit) checkSettled(ev *events.Event, e *effectRecord, d events.Settled) {
	if e.Settled != nil {
		return // already reported as a duplicate
	}
	a.checkOutcome(e, d)
	a.checkRetryRule(e, d)
	a.checkLostSend(e, d)
	if e.isFromGap() {
		a.check(ruleAuthority, d.Reason == events.ReasonOperatorEstablished || !a.needsOperator(e, d.Outcome), Unauthorized,
			"the effect is from a gap, and only an operator can settle it, except by a success under its step's only listed key")
	}
	switch {
	case e.Stage == stageAdmitted:
		a.checkEndReason(ev, e, d.Reason)
	case d.Reason == events.ReasonOperatorEstablished:
		a.checkOperatorSettlement(ev, e, d)
		a.check(ruleTransitions, a.head.Format < 4 || !e.Overtaken || d.Outcome == events.OutcomeSucceeded, OutcomeUnfounded,
			"an operator settled the effect without success while a resubmission was on its way")
	}
	a.checkSettlementReason(e, d)
	a.checkSettlementEvidence(e, d)
	if a.head.Format >= 4 {
		e.CountsAt = cmp.Or(e.Resubmitted, e.Claimed, e.CountsAt)
	}
	if e.Stage == stageUnknown {
		a.books.updateAccounts(e.Tenant, e.Lines, func(c *account, n int64) { c.Unknown -= n })
	}
	a.books.updateAccounts(e.Tenant, e.Lines, func(c *account, n int64) { c.Reserved -= n })
	if a.countsAsSent(e) {
		a.releaseLimits(e, events.Amounts{aggregate.UnitEffects: 1})
	} else {
		a.adjustLimitReservations(e, -1)
	}
	e.Charged = spentAmounts(d.Outcome, d.Cost)
	a.charge(e, e.Charged, d.Overrun)
	e.Settled, e.Conclusive, e.Attempts = &d, "", 0
	e.Incomplete = e.Incomplete || d.AuditIncomplete
	if c := a.rules.lookupContract(&e.Prepared.Binding); e.isAccepted() && c != nil && c.Reconcile != nil && c.Reconcile.AutoFor > 0 {
		e.LastPoll, e.PollUntil = a.now, a.now.Add(c.Reconcile.AutoFor)
	}
}

// checkSettlementReason checks that a settlement's reason fits its outcome and its evidence.
func (a *Audit) checkSettlementReason(e *effectRecord, d events.Settled) {
	ok := (d.Reason == events.ReasonOperatorEstablished) == (d.Evidence.Source == sourceOperator)
	switch {
	case e.Stage == stageAdmitted || d.Evidence.Source == "ledger":
		ok = ok && (e.Stage == stageAdmitted || d.Reason == events.ReasonDispatcherLost) && d.Evidence.Rule == "" && d.Means == "" && d.ProviderRef == ""
	case d.Reason == events.ReasonOperatorEstablished:
		ok = ok && d.Means == "" && !d.CostInvalid && (d.ProviderRef == "" || a.head.Format >= 4)
	case isRuleName(d.Evidence.Rule):
		ok = ok && (d.Reason == events.ReasonClassified || d.Reason == events.ReasonReconciled || a.isInconclusiveRead(e, d))
	case d.Reason == events.ReasonNotSent:
		ok = ok && d.Outcome == events.OutcomeNoEffect
	}
	a.check(ruleTransitions, ok, OutcomeUnfounded, "the settlement's reason does not fit its outcome or its evidence")
}

// checkSettlementEvidence checks that the settlement's evidence can give its outcome and cost.
func (a *Audit) checkSettlementEvidence(e *effectRecord, d events.Settled) {
	if e.Stage == stageAdmitted || a.isInconclusiveRead(e, d) {
		return
	}
	var terms costTerms
	if r := a.followingReturn(e, &d.Evidence); r != nil {
		a.checkImpliedSuccess(e, d, r)
	} else {
		// Accept a missing "retry", because a custom adapter written for 0.2.0 does not report it.
		_, terms, _ = a.checkVerdict(e, verdict{&d.Evidence, d.Outcome, &d.Means, &d.ProviderRef})
	}
	if d.Outcome == events.OutcomeNoEffect {
		return // see checkNoEffectCost
	}
	stated := d.StatedCost
	if a.head.Format < 4 {
		stated = inferStatedCost(terms, d.Cost)
	}
	a.checkStatedCost(stated, &d.CostInvalid, terms)
	a.check(ruleBudget, maps.Equal(d.Cost, overlay(e.Prepared.Binding.MaxCost, stated)), CostMismatch,
		"the cost must be the amount that the evidence states, or the maximum cost in a unit for which it states none")
}

// checkOutcome performs the settlement checks that depend only on the effect's own events, and not
// on the rest of the log.
func (a *Audit) checkOutcome(e *effectRecord, d events.Settled) {
	a.checkCleanupEvidence(&d.Evidence)
	isImplied := a.followingReturn(e, &d.Evidence) != nil
	if !isImplied {
		a.checkWebhook(e, d.Outcome, &d.Evidence)
	}
	a.check(ruleTransitions, d.Outcome == events.OutcomeSucceeded || d.Outcome == events.OutcomeFailed || d.Outcome == events.OutcomePartial ||
		d.Outcome == events.OutcomeNoEffect, IllegalTransition, "the effect was settled without a proven outcome")
	a.check(ruleTransitions, e.Stage != stageAdmitted || d.Outcome == events.OutcomeNoEffect, IllegalTransition, "the effect was never claimed, so its "+
		"outcome must be \"no_effect\"")
	a.check(ruleTransitions, d.Reason != events.ReasonOperatorEstablished || e.Stage == stageAdmitted || e.Stage == stageUnknown, IllegalTransition,
		"an operator settled an effect that was not in the \"unknown\" state")
	a.check(ruleTransitions, e.Running == "" && d.AttemptID == e.Conclusive, IllegalTransition, "the effect was settled while a "+
		"reconciliation attempt was still running, or \"attempt_id\" refers to the wrong attempt")
	a.check(ruleTransitions, !d.Late || e.Stage == stageUnknown, IllegalTransition, "the settlement is marked as late, but the "+
		"effect was not in the \"unknown\" state")
	if !isImplied && !a.isSettledForRelease(e, d) {
		a.checkRequiredEvidence(e, d.Outcome, d.Means, d.Evidence.Named)
	}
	a.checkCost(e, d)
	a.checkDeferredApplied(e, d)
}

// checkRequiredEvidence checks that a successful outcome includes the evidence that the contract
// requires.
func (a *Audit) checkRequiredEvidence(e *effectRecord, o events.Outcome, m events.Means, named events.Raw) {
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil && o == events.OutcomeSucceeded {
		lacks := c.Lacking(m, named)
		a.check(ruleContracts, lacks == "", ContractMismatch, "the effect was settled as \"succeeded\", but its evidence is missing "+lacks+", which the contract requires")
	}
}

// checkCost checks the cost that a settlement charged. Unless the outcome is `no_effect`, the cost
// must include an amount for every reserved unit, and anything above the effect's maximum cost must
// be recorded as an overrun.
func (a *Audit) checkCost(e *effectRecord, d events.Settled) {
	bound := e.Prepared.Binding.MaxCost
	if d.Outcome == events.OutcomeNoEffect {
		a.checkNoEffectCost(e, d)
		return
	}
	ok := true
	for u, amount := range d.Cost {
		over := max(0, amount-bound[u])
		ok = ok && amount >= 0 && amount <= events.MaxAmount && d.Overrun[u] == over && u != aggregate.UnitEffects
	}
	for u := range d.Overrun {
		_, charged := d.Cost[u]
		ok = ok && charged
	}
	for u := range bound {
		_, charged := d.Cost[u]
		ok = ok && charged
	}
	a.check(ruleBudget, ok, CostMismatch, "the cost is invalid: a unit is missing, an amount is out of range, or the excess "+
		"over the maximum cost is not recorded as an overrun")
}

// spentAmounts returns the amounts charged for an outcome, including the "effects" unit.
func spentAmounts(o events.Outcome, cost events.Amounts) events.Amounts {
	out := events.Amounts{}
	for u, amount := range cost {
		out[u] = amount
	}
	if o != events.OutcomeNoEffect {
		out[aggregate.UnitEffects] = 1
	}
	return out
}

// checkOperatorSettlement checks a settlement by an operator.
func (a *Audit) checkOperatorSettlement(ev *events.Event, e *effectRecord, d events.Settled) {
	u, ok := a.checkOperator(ev, e, "settle")
	a.check(ruleDigests, d.Evidence.SHA256 == events.DigestBytes(d.Evidence.Named), DigestMismatch, "the evidence digest does not match the "+
		"evidence document")
	a.checkStatedReference(e, d)
	lowers := d.Outcome == events.OutcomeNoEffect
	for unit, amount := range d.StatedCost {
		lowers = lowers || amount < max(e.Prepared.Binding.MaxCost[unit], e.Charged[unit])
	}
	if d.Statement == "" && !lowers || !ok {
		return
	}
	// A cost of zero that is signed together with `no_effect` is not recorded as a stated cost.
	if signed, _ := policy.ParseSettlement(d.Statement); d.Outcome == events.OutcomeNoEffect && signed.Cost != nil && isFree(*signed.Cost) {
		d.StatedCost = *signed.Cost
	}
	_, err := policy.VerifySettlement(policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn}, a.signingKeys(u, d.PublicKey),
		policy.Settlement{V: events.Format, LedgerID: a.head.Ledger, EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, Outcome: d.Outcome,
			EvidenceSHA256: d.Evidence.SHA256, Cost: &d.StatedCost, ProviderRef: d.ProviderRef, Operator: ev.Actor, IssuedAt: a.now})
	a.check(ruleAuthority, err == nil, SignatureInvalid, "the statement is not signed by the operator, or does not match this settlement")
	if a.head.Format >= 4 {
		a.checkCitedReference(&d.Evidence)
	}
}

// checkOperator checks that the event's actor is an operator in the effect's tenant, that the
// policy allows the action, and that the operator did not request the effect.
func (a *Audit) checkOperator(ev *events.Event, e *effectRecord, action string) (events.User, bool) {
	u, ok := a.checkRole(ev.Actor, e.Tenant, events.RoleOperator)
	allowed := a.check(ruleAuthority, !e.isOwnedBy(u) && a.rules.allows(action, ev.Actor, e), Unauthorized, "the operator acted on their own effect, "+
		"or the policy recorded in the log does not allow the "+action+" action")
	return u, ok && allowed
}

// checkAttemptStarted checks that a reconciliation attempt is authorized, has a deadline and does
// not overlap another attempt.
func (a *Audit) checkAttemptStarted(ev *events.Event, e *effectRecord, d events.ReconcileStarted) {
	a.checkFreshID(string(d.AttemptID), "attempt_id")
	a.check(ruleTransitions, e.Stage != stageSettled || a.head.Format >= 2 && e.isAccepted() && d.Method == events.MethodQuery, IllegalTransition,
		"the effect was reconciled after it was settled; the only reconciliation allowed after settlement is a status query "+
			"for an accepted job")
	a.countAttempt(ev, e, d)
	a.check(ruleAuthority, d.AuthorizedBy == ev.Actor, Unauthorized, "\"authorized_by\" does not match the actor that "+
		"started the reconciliation attempt")
	switch {
	case e.Polling:
		a.checkPoll(e)
	case ev.Actor == events.SystemActor:
		a.checkAutoAttempt(e, d)
	default:
		operator, _ := a.checkOperator(ev, e, "reconcile")
		a.check(ruleAuthority, a.head.Format < 3 || operator.ExpiresAt == 0 || d.Deadline <= operator.ExpiresAt, Unauthorized,
			"the reconciliation attempt was authorized by an operator whose access expires before the attempt's deadline")
	}
	a.check(ruleTransitions, d.Deadline > a.now && d.Deadline <= a.now.Add(aggregate.MaxAttemptDeadline), IllegalTransition, "the attempt's deadline is in the past or "+
		"too far in the future")
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil {
		a.check(ruleContracts, c.Supports()[string(d.Method)], ContractMismatch, "the contract does not declare this "+
			"reconciliation method")
		if d.Method == events.MethodResubmitSameKey && e.Claim != nil {
			a.check(ruleContracts, d.Deadline < e.Claim.IdempotencyUntil, ContractMismatch, "the effect was resubmitted at a time when "+
				"its idempotency key may already have expired at the service")
			a.checkResubmission(ev, e, d)
		}
	}
}

// countAttempt records the start of a reconciliation attempt. It checks that no other attempt is
// running, and that the effect has not used up its attempts. Automatic polls of an accepted job do
// not count toward that limit.
func (a *Audit) countAttempt(ev *events.Event, e *effectRecord, d events.ReconcileStarted) {
	e.Polling = e.Stage == stageSettled && ev.Actor == events.SystemActor
	a.check(ruleTransitions, e.Running == "" && (e.Polling || e.Attempts < aggregate.MaxAttempts), IllegalTransition, "another attempt is running, or the effect "+
		"has had too many attempts")
	a.check(ruleTransitions, len(e.Deferred) == 0, IllegalTransition, "the effect was reconciled, although its deferred "+
		"evidence leaves it to an operator")
	e.Running, e.Method, e.Started = d.AttemptID, d.Method, a.now
	if !e.Polling {
		e.Attempts++
	}
}

// checkPoll checks that an automatic poll of an accepted job's status follows the schedule set by
// the contract's `reconcile.auto_for`.
func (a *Audit) checkPoll(e *effectRecord) {
	due := min(e.LastPoll.Add(aggregate.PollDelay(e.Polls)), e.PollUntil)
	a.check(ruleAuthority, e.PollUntil != 0 && a.now >= due, Unauthorized, "the ledger polled the job at a time when the "+
		"contract does not allow polling")
	e.LastPoll, e.Polls = a.now, e.Polls+1
	if a.now >= e.PollUntil {
		e.PollUntil = 0
	}
}

// checkResubmission checks that a resubmission met the same authorization conditions as a claim,
// because a resubmission may be the first request to reach the service. Log format 1 is exempt from
// this check.
func (a *Audit) checkResubmission(ev *events.Event, e *effectRecord, d events.ReconcileStarted) {
	if a.head.Format < 2 {
		return
	}
	a.checkOperator(ev, e, policy.ActionResubmit)
	a.checkNotPaused(e, "resubmitted")
	a.requireOfAttempt(e.StepEnded == "", "the effect was resubmitted after its step had been revoked, withdrawn or superseded")
	a.checkResubmittedKey(e)
	a.checkResubmittedClock(e)
	a.check(ruleTransitions, a.head.Format < 4 || !a.isStepContradicted(e), RetryUnfounded, "the effect was resubmitted after new evidence "+
		"had contradicted an earlier attempt of its step")
	a.check(ruleTransitions, a.head.Format < 4 || !a.precedesGap(e), RetryUnfounded, "the effect was resubmitted, although it is "+
		"older than a gap in the ledger's history")
	a.checkQuorums(e, e.Permit)
	a.check(ruleAuthority, a.authorizationEndReason(e) == "" && !a.isDenied(e), Unauthorized, "the effect was resubmitted after it had lost its authorization")
	_, tasks := a.books.taskWithAncestors(e.Tenant, e.Prepared.Binding.TaskID)
	a.check(ruleAuthority, taskEndReason(tasks, d.Deadline-1) == "", Unauthorized, "the attempt's deadline is later than its task's expiry")
}

// checkAutoAttempt checks that an automatic reconciliation attempt is a query, that the contract
// allows it, and that the effect has not reached the maximum number of automatic attempts.
func (a *Audit) checkAutoAttempt(e *effectRecord, d events.ReconcileStarted) {
	c := a.rules.lookupContract(&e.Prepared.Binding)
	a.check(ruleAuthority, c != nil && c.Reconcile != nil && c.Reconcile.Auto && d.Method == events.MethodQuery && e.Auto < aggregate.MaxAutoAttempts,
		Unauthorized, "the contract does not allow this automatic reconciliation attempt, or the effect has had too many "+
			"automatic attempts")
	e.Auto++
}

func (a *Audit) checkAttemptEnded(e *effectRecord, d events.ReconcileEnded) {
	a.check(ruleTransitions, e.Running != "" && d.AttemptID == e.Running, IllegalTransition, "the event ends a reconciliation attempt "+
		"that is not running")
	e.Running, e.Conclusive = "", ""
	if e.Method == events.MethodResubmitSameKey && !d.Unanswered {
		e.Resubmitted, e.Overtaken = e.Started, d.Result == events.AttemptSuperseded
	}
	if d.Result == events.AttemptConclusive {
		e.Conclusive, e.Concluded = d.AttemptID, matchedRule{}
		if d.Evidence != nil {
			e.Concluded = matchedRule{d.Evidence.Rule, d.Evidence.Status}
		}
	}
	if d.Unanswered {
		a.requireFormat2("a reconciliation attempt that is marked as unanswered")
		a.check(ruleTransitions, d.Result == events.AttemptInconclusive, IllegalTransition, "the reconciliation attempt received no "+
			"response, but its result is not \"inconclusive\"")
		if !e.Polling {
			e.Attempts--
		}
	}
}
