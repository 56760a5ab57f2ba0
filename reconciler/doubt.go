package reconciler

import (
	"cmp"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// This file finds the reasons not to believe a query that the log cannot show (invariant R2).

const answerWasCached = "the answer came from a cache, although the query forbade that, so the service may have shown the action since. " +
	"Exempt the query's URL from the cache and reconcile again, or settle the effect with evidence"

// findDoubt returns the reason why the result that a rule has drawn from a query proves nothing, or "".
func (r *Reconciler) findDoubt(q *runningAttempt, found operation.Finding, end aggregate.EndAttempt) string {
	isAbsence := found.Verdict.NotFound || found.Verdict.NoRecord || found.Response.IsNotFound()
	if found.IsCached && (isAbsence || r.ledger.State().AwaitsWindow(q.effect, end)) {
		return answerWasCached
	}
	// An account that never received the effect could have given the same answer.
	if !isAbsence && end.Result.Outcome != events.OutcomeNoEffect {
		return ""
	}
	return cmp.Or(r.findAccountDoubt(q.effect, q.contract, q.secrets), r.findClockDoubt(q, found.Response))
}

// findJobDoubt returns the reason why the service may yet show the job whose failure `end` reports, or "". The
// ledger cannot tell, because most polls are logged only after their answer.
func findJobDoubt(q *runningAttempt, end aggregate.EndAttempt) string {
	isUnnamedRefusal := end.Result.Outcome == events.OutcomeNoEffect && end.Result.ProviderRef == ""
	restsOnAbsence := end.NoRecord || isUnnamedRefusal
	if !q.effect.Accepted() || !restsOnAbsence {
		return ""
	}
	const doubt = "the service has no record of the job, but that proves nothing "
	window := q.contract.Reconcile.SettlingWindow
	accepted := max(q.effect.Settled.Evidence.At, q.clock.WallTime(q.effect.SentAt()))
	switch {
	case end.Result.Retry:
		return "the service has no record of the job, which proves nothing, because it had accepted the job"
	case end.NoRecord && window <= 0:
		return doubt + `without a positive "settling_window" in its version of the operation. Check the service's records, and settle the job with evidence`
	case q.clock.WallTime(q.began).Sub(accepted) < window:
		return doubt + `until the "settling_window" has passed since its acceptance`
	}
	return ""
}
