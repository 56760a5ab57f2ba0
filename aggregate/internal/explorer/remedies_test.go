package explorer

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file follows the ledger's remedies, each time in a copy of the world.

// tryRemedies checks that no remedy is refused once its prerequisites are met.
func (w *world) tryRemedies(v *wire.StepVerdict) {
	for _, r := range v.Remedies {
		trial := *w
		for _, p := range r.After {
			trial.meet(p)
		}
		if refusal := trial.follow(r); refusal != nil {
			w.fail(fmt.Sprintf("the remedy %s is refused: %v", describe(r), refusal))
		}
		if r.Verb == wire.PermitRevoke && !r.Permanent {
			w.fail("a revocation is not marked as permanent")
		}
	}
}

func describe(r wire.Remedy) string {
	return fmt.Sprintf("{%s %s retry=%t replace=%t after=%v}", r.Who, r.Verb, r.Retry, r.Replace, r.After)
}

// meet fulfills a prerequisite, which must be unfulfilled according to the model.
func (w *world) meet(p wire.Prerequisite) {
	switch {
	case p == wire.AfterResume && w.isPaused:
		resume(w, 0)
	case p == wire.AfterPolicy && w.policy != "":
		restorePolicy(w, 0)
	case p == wire.AfterCorrection && w.policy != "":
		// No verdict can foresee the policy's answer to another payload ("The verdict" in
		// specification section 6).
		restorePolicy(w, 0)
	case p == wire.AfterRoom && w.attempts[w.latest()].amount == overBudget:
		w.raiseBudget()
	case p == wire.AfterTask && w.hasTaskEnded:
		w.provideTask()
	case p == wire.AfterAllow && isBlockedByGap(w):
		allow(w, 0)
	case p == wire.AfterCorrection: // the request itself meets it
	default:
		w.fail("a remedy waits for `" + string(p) + "`, which is not missing")
	}
}

// provideTask makes sure that there is a second task, with room for the latest request.
func (w *world) provideTask() {
	if !w.hasLongTask {
		openSecondTask(w, 0)
	}
	if w.attempts[w.latest()].amount == overBudget {
		w.raiseBudget()
	}
}

func (w *world) raiseBudget() {
	task := w.stepRequest(0).Request.TaskID
	w.must(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: task, Revision: w.State.Task("main", task).Revision(),
		Budgets: events.Amounts{"usd_cents": 2 * overBudget}}))
}

// follow carries out a remedy, and returns its refusal. A remedy that changes nothing is a fault too.
func (w *world) follow(r wire.Remedy) *wire.Error {
	before := w.State
	d, _ := w.apply(w.commandFor(r))
	if d.Refusal == nil && w.State == before {
		w.fail("the remedy " + describe(r) + " changes nothing")
	}
	return d.Refusal
}

func (w *world) commandFor(r wire.Remedy) aggregate.Command {
	i, operator := w.latest(), rehearsal.Operator
	switch id := cmp.Or(r.EffectID, w.ids[i]); r.Verb {
	case wire.EffectSubmit:
		return w.submissionFor(r)
	case wire.EffectAdmit:
		return w.Admit(rehearsal.Producer, id)
	case wire.EffectWithdraw:
		return aggregate.Withdraw{Caller: rehearsal.Producer, EffectID: id}
	case wire.PermitApprove:
		return w.Approve(rehearsal.Approver, id)
	case wire.PermitDeny:
		return w.Deny(rehearsal.Approver, id)
	case wire.EffectRetry:
		var task events.TaskID
		if slices.Contains(r.After, wire.AfterTask) {
			task = "long"
		}
		return aggregate.RetryByOperator{Caller: operator, EffectID: id, Replace: r.Replace, TaskID: task}
	case wire.EffectDismiss:
		return aggregate.Dismiss{Caller: operator, EffectID: id, Reason: "given up"}
	case wire.PermitRevoke:
		return aggregate.Revoke{Caller: operator, EffectID: id}
	case wire.EffectReconcile:
		w.Tick(10 * time.Second) // the settling window
		return w.Start(operator, id, r.Method)
	case wire.EffectSettle:
		return w.SettleAt(operator, id, w.truthOfKey(i), w.cost(i, w.truthOfKey(i)))
	case wire.EffectAcknowledge:
		return aggregate.Acknowledge{Caller: operator, EffectID: id, Reason: "checked"}
	case wire.EffectCorrect:
		if r.JobFinished {
			return w.FinishJob(operator, id, events.Amounts{"usd_cents": 0}, r.ReleaseKey)
		}
		return w.Correct(operator, id, events.Amounts{"usd_cents": 0}, r.ReleaseKey)
	case wire.LedgerResume:
		return aggregate.Resume{Caller: operator, Scope: wholeOperation}
	default:
		w.t.Fatalf("no command for the remedy %s; add one to commandFor", describe(r))
		return nil
	}
}

func (w *world) submissionFor(r wire.Remedy) aggregate.Prepare {
	amount := w.attempts[w.latest()].amount
	if slices.Contains(r.After, wire.AfterCorrection) {
		amount = small
	}
	c := w.stepRequest(amount)
	c.Retry = r.Retry
	if r.Replace {
		c.Replaces = w.ids[w.latest()]
	}
	return c
}

// tryToClose checks that an operator can close a step that did not happen, under the producer's first ID.
func (w *world) tryToClose() {
	// Without a business key, a returned payment was not undone ("Differences in formats 1 to 6" in
	// the specification).
	if w.isOutcomeOpen() || w.paidAmount() != 0 || w.wasDeadEnd && w.hasReturn() {
		return
	}
	trial := *w
	if trial.Do(w.revocation()).Refusal != nil {
		w.fail("an operator cannot close a step that did not happen")
		return
	}
	if v := trial.verdict(0, w.At.Add(2*aggregate.AttentionGrace)); v.Attention != "" {
		w.fail("a revoked step needs attention")
	}
}

// tryToReturn checks that a producer who can correct a stopped request can also go back to it.
func (w *world) tryToReturn(v *wire.StepVerdict) {
	r := v.Remedy(wire.EffectSubmit, true)
	if r == nil || !w.isStopped[w.latest()] {
		return
	}
	trial := *w
	for _, p := range r.After {
		trial.meet(p)
	}
	c := trial.stepRequest(w.attempts[w.latest()].amount)
	c.Replaces = w.ids[w.latest()]
	if _, isCreated := trial.apply(c); !isCreated {
		w.fail("a stopped amount can never be paid")
	}
}

// isLeftToProducer lists every reason for which an operator alone may be unable to have an unpaid
// step sent ("Retries by an operator" in specification section 5, and "Differences in formats 1 to
// 6" in the specification).
func (w *world) isLeftToProducer() bool {
	latest := w.attempts[w.latest()]
	switch {
	case latest.amount != w.wanted(), w.isStopped[w.latest()], w.isOnlyPrepared, w.wasDeadEnd, w.isCalledOff():
		return true
	case w.effect(w.latest()) == nil: // collected
		return true
	}
	return w.hasOwnExpiry && w.hasWaited && latest.amount == amounts[0]
}

// tryToFinish checks that an operator who only follows remedies gets the wanted amount sent.
func (w *world) tryToFinish() {
	if w.isOutcomeOpen() || w.paidAmount() != 0 || w.isLeftToProducer() {
		return
	}
	trial := *w
	for trial.used.attempts < maxAttempts && !trial.isSending() {
		if before := trial.State; !trial.advance() || trial.State == before {
			break
		}
	}
	if !trial.isSending() {
		w.fail("an operator alone cannot finish the work")
		return
	}
	if trial.used.attempts > w.used.attempts {
		w.count("an operator finishes the work alone")
	}
}

// advance takes the next step toward a send without the producer, and reports whether there is one.
func (w *world) advance() bool {
	i := w.latest()
	if is(wire.StateAdmitted)(w, i) {
		if w.isPaused {
			w.meet(wire.AfterResume)
		}
		claimStep(w, i)
		return true
	}
	for _, r := range w.verdict(i, w.At).Remedies {
		if r.Verb == wire.EffectRetry || r.Verb == wire.PermitApprove || r.ReleaseKey {
			for _, p := range r.After {
				w.meet(p)
			}
			return w.follow(r) == nil
		}
	}
	return false
}
