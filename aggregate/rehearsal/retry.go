package rehearsal

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// RetryRule is the rule of [RetryingCharge] that allows a retry.
const RetryRule = "outcomes[1]"

// RetryingCharge returns version 3 of the "charge" operation, which requires log format 3. This
// version allows a retry after an HTTP 429 response, records results, and polls accepted jobs for
// 10 minutes.
func RetryingCharge() *operation.Contract { return Contract(retryingChargeText(3)) }

func retryingChargeText(version int) string {
	return strings.Replace(fmt.Sprintf(chargeContract, version), "reconcile:\n", `  - {when: response.status == 429, outcome: no_effect, retry: true, result: response.json}
  - {when: response.status == 202, outcome: succeeded, means: accepted, result: response.json}
reconcile:
  auto_for: 10m
`, 1)
}

// RateLimited returns a command that reports an HTTP 429 response for a claimed effect. The
// response matches [RetryRule], so a retry is allowed. If the effect's contract lacks that rule, the
// report names no rule but still asks for a retry.
func (w *World) RateLimited(id events.EffectID) aggregate.Report {
	cmd := w.Report(id, events.OutcomeNoEffect, nil)
	cmd.Result.Evidence.Status = 429
	if e := w.State.Effect(id); e != nil && w.State.Operation(e.Operation(), e.Prepared.Binding.OperationVersion).Contract.RuleRetries(RetryRule) {
		cmd.Result.Evidence.Rule = RetryRule
	}
	cmd.Result.Retry, cmd.Result.RetryAfterMS = true, 2000
	return cmd
}

// Retry returns a command that retries e's step under the given task.
func Retry(e *aggregate.Effect, task events.TaskID) aggregate.Prepare {
	b := &e.Prepared.Binding
	cmd := PrepareAs(aggregate.Caller{Tenant: e.Tenant, Principal: e.Principal}, wire.PrepareRequest{
		TaskID: task, Operation: b.Operation, Payload: e.Prepared.Payload, Precondition: b.Precondition,
		SealedContext: Sealed(e.Prepared.Context.RunID, e.FirstCausalID())})
	cmd.Admit, cmd.Retry = true, true
	return cmd
}

// Restore simulates restoring a backup by discarding all but the first n entries. It then confirms
// that history is missing, and marks the open effects as unknown.
func (w *World) Restore(n int) {
	w.State, w.Entries = aggregate.New(), slices.Clip(w.Entries[:n])
	for i := range w.Entries {
		w.State.Apply(&w.Entries[i])
	}
	since := w.State.Head().Time
	w.mustDo(w.Takeover())
	w.mustDo(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: Node, Place: "restored"}, HistoryMissing: true, Since: since})
	for len(w.State.Astray(1)) > 0 {
		w.mustDo(aggregate.LoseTrack{Limit: 8})
	}
}

// Retrying returns a random command that exercises retries or job polling: a retry, a claim, a
// result that allows a retry, a replacement, an operator's retry or dismissal, or late evidence.
func (w *Walker) Retrying() aggregate.Command {
	if w.State.Operation("charge", 3) == nil && w.Pick(2) == 0 {
		return aggregate.RegisterOperation{Contract: RetryingCharge()}
	}
	if w.Pick(8) == 0 {
		return w.steering()
	}
	if w.Pick(5) == 0 {
		return w.replacing()
	}
	if w.Pick(7) == 0 {
		return w.attending()
	}
	switch w.Pick(12) {
	case 0, 1, 2:
		return w.Claim(w.pickEffect(wire.StateAdmitted))
	case 3, 4:
		return w.RateLimited(w.pickEffect(wire.StateDispatched))
	case 5:
		cmd := w.Report(w.pickEffect(wire.StateDispatched), events.OutcomeNoEffect, nil)
		cmd.Result.Reason = events.ReasonNotSent
		return cmd
	case 6:
		cmd := w.Report(w.pickEffect(wire.StateDispatched), events.OutcomeSucceeded, nil)
		cmd.Result.Means, cmd.Result.Evidence.Result = events.MeansAccepted, events.Raw(`{"job":7}`)
		return cmd
	case 7:
		if id, due := w.State.NextAuto(); id != "" && due < w.At.Add(time.Minute) {
			w.At = max(w.At, due)
			return aggregate.AutoAttempt{EffectID: id, Dispatcher: w.Dispatcher()}
		}
		return w.End(w.pickEffect(wire.StateSettled), w.pickOutcome(), false)
	}
	e := w.State.Effect(w.pickEnded(func(v *wire.Effect) bool { return v.Retryable }))
	if e == nil {
		return w.randomPrepare()
	}
	if w.Pick(4) == 0 {
		return Retry(e, w.pickTaskID())
	}
	return Retry(e, e.TaskID())
}

// pickEnded picks a random effect, with a strong preference for the ended ones that are wanted.
func (w *Walker) pickEnded(isWanted func(*wire.Effect) bool) events.EffectID {
	var all []events.EffectID
	w.State.EachEffect(func(e *aggregate.Effect) bool {
		if e.State.Terminal() && isWanted(w.State.View(e, w.At)) {
			all = append(all, e.ID)
		}
		return true
	})
	if len(all) == 0 || w.Pick(3) == 0 {
		return w.pickEffect()
	}
	return all[w.Pick(len(all))]
}
