package reconciler

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A pollState is the part of a job's polling that is not logged.
type pollState struct {
	next       events.Instant
	unanswered bool // the service did not answer the latest poll
}

// recheckDelay is the longest delay after the first unanswered poll. A single failure would otherwise make
// an old job need attention until its next hourly poll.
const recheckDelay = aggregate.AttentionGrace / 2

// pollUnlogged makes a poll between a job's first and last, and logs it only if it has news for the
// ledger (invariant R10). It returns false if such a result could not be logged.
func (a *autoRunner) pollUnlogged(ctx context.Context, e *aggregate.Effect, now events.Instant) bool {
	c := a.boundContract(e) // not nil, because the contract has set the schedule
	query := events.ReconcileStarted{Method: events.MethodQuery, Deadline: now.Add(aggregate.AutoDeadline(c))}
	end := a.runTraced(ctx, e, &aggregate.Attempt{ReconcileStarted: query}, true)
	state := a.ledger.State()
	current := state.Effect(e.ID)
	isNeeded := ctx.Err() == nil && current.Accepted()
	isChange := isNeeded && state.ChangesPollAnswer(current, end.Unanswered)
	isNews := end.Result.CompletesJob() || isChange || state.ReportsOtherJob(e, end.Result)
	if isNews && !a.logPoll(context.WithoutCancel(ctx), end) {
		return false // the poll is still due
	}
	next := e.Polling.After(now, c.Reconcile.AutoFor)
	if isChange && end.Unanswered {
		next = min(next, now.Add(recheckDelay))
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if end.Unanswered && !a.polls[e.ID].unanswered && isNeeded {
		a.cfg.Logger.Warn("cannot poll an accepted job; will retry", "effect_id", e.ID, "error", end.Result.Evidence.Detail)
	}
	a.polls[e.ID] = pollState{next: next, unanswered: end.Unanswered}
	return true
}

// logPoll logs a poll that has already been made, and reports whether it succeeded.
//
// No attempt starts if the job has been completed in the meantime, or an operator's attempt is running.
// The ledger then treats the result like any late one.
func (r *Reconciler) logPoll(ctx context.Context, end aggregate.EndAttempt) bool {
	o, err := r.ledger.Do(ctx, events.SystemActor, aggregate.AutoAttempt{EffectID: end.EffectID, Dispatcher: r.cfg.Self})
	if err != nil || o.Refusal != nil {
		return false
	}
	end.AttemptID = o.AttemptID
	_, err = r.ledger.Do(ctx, events.SystemActor, end)
	return err == nil
}
