package reconciler

import (
	"cmp"
	"net/http"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the reasons not to believe a query that the log cannot show (invariant R2).

const answerWasCached = "the answer came from a cache, although the query forbade that, so the service may have shown the action since. " +
	"Exempt the query's URL from the cache and reconcile again, or settle the effect with evidence"

const answerIsOld = "by its Date header, the answer is from before the end of the settling window, so a cache has repeated it, or the " +
	"service's clock is slow. Reconcile again later, and exempt the query's URL from any cache"

// findDoubt returns the reason why the result that a rule has drawn from a query proves nothing, or "".
func (r *Reconciler) findDoubt(q *runningAttempt, found operation.Finding, end aggregate.EndAttempt) string {
	isAbsence := found.Verdict.NotFound || found.Verdict.NoRecord || found.Response.IsNotFound()
	if isAbsence || r.ledger.State().AwaitsWindow(q.effect, end) {
		if found.IsCached {
			return answerWasCached
		}
		if r.isDatedInsideWindow(q, found.Response) {
			return answerIsOld
		}
	}
	// An account that never received the effect could have given the same answer.
	if !isAbsence && end.Result.Outcome != events.OutcomeNoEffect {
		return ""
	}
	return cmp.Or(r.findAccountDoubt(q.effect, q.contract, q.secrets), r.findClockDoubt(q, found.Response))
}

// isDatedInsideWindow reports whether a query that began after the settling window has got an answer from
// within it, as from a cache that keeps the Date and adds no Age. A Date at which no cache can have had the
// answer is a wrong clock's.
func (r *Reconciler) isDatedInsideWindow(q *runningAttempt, response operation.Response) bool {
	date, err := http.ParseTime(response.Headers["date"])
	if err != nil || q.effect.State != wire.StateUnknown {
		return false
	}
	windowEnd := q.effect.Unknown.Since.Add(q.contract.Reconcile.SettlingWindow)
	now, _ := r.ledger.Now()
	latest := now.Add(date.Sub(r.cfg.Now()) + time.Second) // the header has whole seconds
	return q.began >= windowEnd && q.firstCacheableTime() < latest && latest <= windowEnd
}

// firstCacheableTime returns the time from which a cache can have stored an answer for the query's URL. All
// attempts with one key have the same URL.
func (q *runningAttempt) firstCacheableTime() events.Instant {
	if !q.contract.QueryURLNamesEffect() {
		return 0
	}
	if link := q.effect.Prepared.Binding.Retry; link != nil && link.FirstClaimAt != 0 {
		return link.FirstClaimAt
	}
	return q.effect.SentAt()
}

// findJobDoubt returns the reason why the service may yet show the job whose failure the verdict reports, or "". The
// ledger cannot tell, because most polls are logged only after their answer.
func findJobDoubt(q *runningAttempt, v operation.Verdict) string {
	isUnnamedRefusal := v.Outcome == events.OutcomeNoEffect && v.ProviderRef == ""
	restsOnAbsence := v.NoRecord || v.Unidentified || isUnnamedRefusal
	if !q.effect.Accepted() || !restsOnAbsence {
		return ""
	}
	const doubt = "the answer does not identify a record of the job, so it proves nothing "
	window := q.contract.Reconcile.SettlingWindow
	accepted := max(q.effect.Settled.Evidence.At, q.clock.WallTime(q.effect.SentAt()))
	switch {
	case v.Retry:
		return "the service has no record of the job, which proves nothing, because it had accepted the job"
	case v.NoRecord && window <= 0:
		return doubt + `without a positive "settling_window" in its version of the operation. Check the service's records, and settle the job with evidence`
	case window > 0 && q.clock.WallTime(q.began).Sub(accepted) < window:
		return doubt + `until the "settling_window" has passed since its acceptance`
	}
	return ""
}
