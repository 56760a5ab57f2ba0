package audit

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// settled checks an outcome: who may say it, what it costs, what it frees.
func (a *Audit) settled(ev *events.Event, e *life, d events.Settled) {
	if e.Settled != nil {
		return // named as a duplicate; it settles nothing
	}
	a.outcome(e, d)
	a.retryRule(e, d)
	switch {
	case e.Stage == admitted:
		a.founded(ev, e, d.Reason)
	case d.Reason == events.ReasonOperatorEstablished:
		a.operatorSettled(ev, e, d)
	}
	if e.Stage == unknown {
		a.books.add(e.Tenant, e.Lines, func(c *account, n int64) { c.Unknown -= n })
	}
	a.books.add(e.Tenant, e.Lines, func(c *account, n int64) { c.Reserved -= n })
	e.Charged = spent(d.Outcome, d.Cost)
	a.charge(e, e.Charged, d.Overrun)
	e.Settled, e.Conclusive, e.Attempts = &d, "", 0
	e.Incomplete = e.Incomplete || d.AuditIncomplete
	if c := a.rules.bound(&e.Prepared.Binding); e.accepted() && c != nil && c.Reconcile != nil && c.Reconcile.AutoFor > 0 {
		e.LastPoll, e.PollUntil = a.now, a.now.Add(c.Reconcile.AutoFor)
	}
}

// outcome checks what the events of the effect alone say about its end.
func (a *Audit) outcome(e *life, d events.Settled) {
	a.cleanup(&d.Evidence)
	a.check(ruleTransitions, d.Outcome == events.OutcomeSucceeded || d.Outcome == events.OutcomeFailed || d.Outcome == events.OutcomePartial ||
		d.Outcome == events.OutcomeNoEffect, IllegalTransition, "settled without a proven outcome")
	a.check(ruleTransitions, e.Stage != admitted || d.Outcome == events.OutcomeNoEffect, IllegalTransition, "never claimed, so never sent: only no_effect")
	a.check(ruleTransitions, d.Reason != events.ReasonOperatorEstablished || e.Stage == admitted || e.Stage == unknown, IllegalTransition,
		"only an unknown effect is settled by an operator")
	a.check(ruleTransitions, e.Running == "" && d.AttemptID == e.Conclusive, IllegalTransition, "an attempt is running, or another one proved it")
	a.check(ruleTransitions, !d.Late || e.Stage == unknown, IllegalTransition, "late, but not after unknown")
	a.demanded(e, d.Outcome, d.Means, d.Evidence.Named)
	a.cost(e, d)
}

// demanded checks that a success has what the contract demands of one.
func (a *Audit) demanded(e *life, o events.Outcome, m events.Means, named events.Raw) {
	if c := a.rules.bound(&e.Prepared.Binding); c != nil && o == events.OutcomeSucceeded {
		lacks := c.Lacking(m, named)
		a.check(ruleContracts, lacks == "", ContractMismatch, "a success without "+lacks+", which the contract demands")
	}
}

// cost checks what is charged: nothing for no_effect, every reserved unit
// otherwise, and beyond the bound only as overrun.
func (a *Audit) cost(e *life, d events.Settled) {
	bound := e.Prepared.Binding.MaxCost
	if d.Outcome == events.OutcomeNoEffect {
		a.check(ruleBudget, len(d.Cost) == 0 && len(d.Overrun) == 0, CostMismatch, "no_effect is charged")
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
	a.check(ruleBudget, ok, CostMismatch, "the cost lacks a unit, is no amount, or exceeds the bound without overrun")
}

// spent is what an outcome costs, the admission counted.
func spent(o events.Outcome, cost events.Amounts) events.Amounts {
	out := events.Amounts{}
	for u, amount := range cost {
		out[u] = amount
	}
	if o != events.OutcomeNoEffect {
		out[aggregate.UnitEffects] = 1
	}
	return out
}

// operatorSettled checks an operator's word.
func (a *Audit) operatorSettled(ev *events.Event, e *life, d events.Settled) {
	u, ok := a.overseen(ev, e, "settle")
	a.check(ruleDigests, d.Evidence.SHA256 == events.DigestBytes(d.Evidence.Named), DigestMismatch, "the evidence's digest is not that of its document")
	if d.Statement == "" && d.Outcome != events.OutcomeNoEffect || !ok {
		return
	}
	_, err := policy.VerifySettlement(policy.Signed{Statement: d.Statement, Signature: d.Signature, PublicKey: d.PublicKey, WebAuthn: d.WebAuthn}, a.signs(u, d.PublicKey),
		policy.Settlement{V: events.Format, LedgerID: a.head.Ledger, EffectID: e.ID, BindingDigest: e.Prepared.BindingDigest, Outcome: d.Outcome,
			EvidenceSHA256: d.Evidence.SHA256, Operator: ev.Actor, IssuedAt: a.now})
	a.check(ruleAuthority, err == nil, SignatureInvalid, "the statement is not signed by the operator, or not about this outcome")
}

// overseen checks that an operator of the tenant acts, whom policy lets, and not
// on an effect of their own.
func (a *Audit) overseen(ev *events.Event, e *life, action string) (events.User, bool) {
	u, ok := a.role(ev.Actor, e.Tenant, events.RoleOperator)
	allowed := a.check(ruleAuthority, !e.own(u) && a.rules.allows(action, ev.Actor, e), Unauthorized, "the logged policy does not allow "+action)
	return u, ok && allowed
}

// contradicted charges what disagreeing evidence proves, as overrun.
func (a *Audit) contradicted(e *life, d events.Contradicted) {
	if e.Settled == nil {
		return // named as a transition
	}
	disagrees := d.Outcome != e.Settled.Outcome || e.Completed != nil && d.Outcome != e.Completed.Outcome
	a.check(ruleTransitions, disagrees && d.Outcome != events.OutcomeUnknown, IllegalTransition, "what agrees contradicts nothing")
	ok := d.Outcome != events.OutcomeNoEffect || len(d.Cost) == 0
	for u, amount := range d.Cost {
		ok = ok && amount > 0 && amount <= events.MaxAmount
		e.Charged[u] += max(amount, 0)
		ok = ok && e.Charged[u] <= events.MaxAmount && (u != aggregate.UnitEffects || e.Charged[u] == 1)
	}
	a.check(ruleBudget, ok, CostMismatch, "the extra cost is no amount")
	if r := a.runOf(e); r != nil && e.Format >= 3 {
		if r.Contradicted == nil {
			r.Contradicted = map[events.EffectID]bool{}
		}
		r.Contradicted[e.firstID()] = true
	}
	a.charge(e, d.Cost, d.Cost)
}

// attemptStarted checks the one bounded attempt at a time.
func (a *Audit) attemptStarted(ev *events.Event, e *life, d events.ReconcileStarted) {
	a.freshID(string(d.AttemptID), "attempt_id")
	a.check(ruleTransitions, e.Stage != settled || a.head.Format >= 2 && e.accepted() && d.Method == events.MethodQuery, IllegalTransition,
		"only of a job that was accepted is it asked what became of it")
	a.countAttempt(ev, e, d)
	a.check(ruleAuthority, d.AuthorizedBy == ev.Actor, Unauthorized, "authorized by another than who started it")
	switch {
	case e.Polling:
		a.poll(e)
	case ev.Actor == events.SystemActor:
		a.auto(e, d)
	default:
		operator, _ := a.overseen(ev, e, "reconcile")
		a.check(ruleAuthority, a.head.Format < 3 || operator.ExpiresAt == 0 || d.Deadline <= operator.ExpiresAt, Unauthorized,
			"the attempt outlives the operator who authorized it")
	}
	a.check(ruleTransitions, d.Deadline > a.now && d.Deadline <= a.now.Add(aggregate.MaxAttemptDeadline), IllegalTransition, "the attempt has no bounded deadline")
	if c := a.rules.bound(&e.Prepared.Binding); c != nil {
		a.check(ruleContracts, c.Supports()[string(d.Method)], ContractMismatch, "the contract does not declare the method")
		if d.Method == events.MethodResubmitSameKey && e.Claim != nil {
			a.check(ruleContracts, d.Deadline < e.Claim.IdempotencyUntil, ContractMismatch, "resubmitted when the service may have forgotten the key")
			a.resubmitted(ev, e, d)
		}
	}
}

// countAttempt checks that no other attempt is running and, except for a poll, that the effect has
// attempts left.
func (a *Audit) countAttempt(ev *events.Event, e *life, d events.ReconcileStarted) {
	e.Polling = e.Stage == settled && ev.Actor == events.SystemActor
	a.check(ruleTransitions, e.Running == "" && (e.Polling || e.Attempts < aggregate.MaxAttempts), IllegalTransition, "an attempt is running, or there were too many")
	e.Running, e.Method = d.AttemptID, d.Method
	if !e.Polling {
		e.Attempts++
	}
}

// poll checks a query of an accepted job against the schedule of reconcile.auto_for.
func (a *Audit) poll(e *life) {
	due := min(e.LastPoll.Add(aggregate.PollDelay(e.Polls)), e.PollUntil)
	a.check(ruleAuthority, e.PollUntil != 0 && a.now >= due, Unauthorized, "the contract does not let the ledger poll the job at this time")
	e.LastPoll, e.Polls = a.now, e.Polls+1
	if a.now >= e.PollUntil {
		e.PollUntil = 0
	}
}

// resubmitted checks that what may be a first send had the authority of one. The first
// format did not ask for it.
func (a *Audit) resubmitted(ev *events.Event, e *life, d events.ReconcileStarted) {
	if a.head.Format < 2 {
		return
	}
	a.overseen(ev, e, policy.ActionResubmit)
	a.check(ruleAuthority, a.closed(e) == "" && !a.denied(e), Unauthorized, "resubmitted when the effect had lost its authority")
	_, tasks := a.books.chain(e.Tenant, e.Prepared.Binding.TaskID)
	a.check(ruleAuthority, alive(tasks, d.Deadline-1) == "", Unauthorized, "the attempt outlives its task")
}

// auto checks an attempt that the ledger made by itself: the owner's contract allows
// it, so often, and to ask only.
func (a *Audit) auto(e *life, d events.ReconcileStarted) {
	c := a.rules.bound(&e.Prepared.Binding)
	a.check(ruleAuthority, c != nil && c.Reconcile != nil && c.Reconcile.Auto && d.Method == events.MethodQuery && e.Auto < aggregate.MaxAutoAttempts,
		Unauthorized, "the contract does not let the ledger ask by itself, or not so often")
	e.Auto++
}

func (a *Audit) attemptEnded(e *life, d events.ReconcileEnded) {
	a.check(ruleTransitions, e.Running != "" && d.AttemptID == e.Running, IllegalTransition, "the attempt is not running")
	e.Running, e.Conclusive = "", ""
	e.Resubmitted = e.Resubmitted || e.Method == events.MethodResubmitSameKey && !d.Unanswered
	if d.Result == events.AttemptConclusive {
		e.Conclusive = d.AttemptID
	}
	if d.Unanswered {
		a.since2("an attempt that does not count")
		a.check(ruleTransitions, d.Result == events.AttemptInconclusive, IllegalTransition, "an attempt that was not answered proves something")
		if !e.Polling {
			e.Attempts--
		}
	}
}
