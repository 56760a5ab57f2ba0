package projector

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"pgregory.net/rapid"
)

// runRandomBatches runs n batches of random commands, some of which are refused.
func (w *simulatedLedger) runRandomBatches(t *rapid.T, n int) {
	for range n {
		w.at = w.at.Add(time.Duration(rapid.SampledFrom([]int{0, 0, 0, 1, 1, 20, 20, 90_000, 7_200_000}).Draw(t, "pause")) * time.Millisecond)
		commands := make([]aggregate.Command, rapid.IntRange(1, 4).Draw(t, "commands"))
		for i := range commands {
			commands[i] = w.randomCommand(t)
		}
		w.execute(commands...)
	}
}

// growLog runs random commands until the log has at least n entries. The same seed always produces
// the same commands.
func (w *simulatedLedger) growLog(n int, seed uint64) *simulatedLedger {
	rapid.Custom(func(t *rapid.T) int {
		for len(w.entries) < n {
			w.runRandomBatches(t, 1)
		}
		return n
	}).Example(int(seed))
	return w
}

func (w *simulatedLedger) randomCommand(t *rapid.T) aggregate.Command {
	id := w.randomEffect(t)
	task := w.randomTask(t)
	run := rapid.SampledFrom([]events.RunID{"r1", "r2", "r3"}).Draw(t, "run")
	switch rapid.SampledFrom([]string{"prepare", "prepare", "prepare", "task", "withdraw", "claim", "claim", "report", "report", "report",
		"attempt", "attempted", "settle", "acknowledge", "revoke", "sweep", "collect", "collect", "close", "cancel", "finish", "law", "amend"}).Draw(t, "command") {
	case "prepare":
		c := rapid.SampledFrom([]aggregate.Caller{producer, producer, otherProducer}).Draw(t, "who")
		op := rapid.SampledFrom([]events.OperationName{"charge", "charge", "pay"}).Draw(t, "operation")
		return w.newPrepareCommand(c, op, task, run, rapid.Bool().Draw(t, "admit"))
	case "task":
		w.ids++
		return w.newOpenTaskCommand(events.TaskID(fmt.Sprintf("t%d", w.ids)), rapid.SampledFrom([]time.Duration{time.Minute, 3 * time.Hour}).Draw(t, "life"))
	case "amend":
		// changes the task's key in the index of open tasks, and creates or keeps its limit
		// counters
		limits := []events.TaskLimit{{Unit: "usd_cents", Max: 100_000, Per: events.PerResource,
			Window: rapid.SampledFrom([]events.Window{"day", "60s"}).Draw(t, "window")}}
		return aggregate.AmendTask{Caller: operator, Request: wire.TaskAmendRequest{TaskID: task, Limits: &limits},
			ExpiresAt: w.state.Task(operator.Tenant, task).ExpiresAt.Add(time.Minute)}
	case "withdraw":
		return aggregate.Withdraw{Caller: producer, EffectID: id}
	case "revoke":
		return aggregate.Revoke{Caller: operator, EffectID: id}
	case "sweep":
		return aggregate.Sweep{Limit: 8, Recheck: rapid.Bool().Draw(t, "recheck")}
	case "collect":
		return aggregate.Collect{Limit: 4}
	case "close":
		return aggregate.CloseTask{Caller: operator, TaskID: w.excludeRootTask(task)}
	case "cancel":
		return aggregate.CancelRun{Caller: otherProducer, RunID: run}
	case "finish":
		return aggregate.FinishRun{Caller: otherProducer, RunID: run, Outcome: events.RunApplicationFailed}
	case "law":
		w.ids++
		return aggregate.ChangePolicy{Text: policyText + fmt.Sprintf("// %d\n", w.ids)}
	}
	return w.randomTransition(t, id)
}

// randomTransition returns a command that advances an admitted effect.
func (w *simulatedLedger) randomTransition(t *rapid.T, id events.EffectID) aggregate.Command {
	e := w.state.Effect(id)
	outcome := rapid.SampledFrom([]events.Outcome{events.OutcomeUnknown, events.OutcomeSucceeded, events.OutcomeNoEffect}).Draw(t, "outcome")
	switch {
	case e == nil || e.Admission == nil:
		return w.newPrepareCommand(producer, "charge", "root", "r1", true)
	case e.State == wire.StateAdmitted:
		return w.newClaimCommand(id)
	case e.State == wire.StateUnknown && e.Running() != nil:
		return aggregate.EndAttempt{EffectID: id, AttemptID: e.Running().AttemptID,
			Result: aggregate.Result{Outcome: outcome, Reason: events.ReasonReconciled, Evidence: events.Evidence{Source: "query"}}}
	case (e.State == wire.StateUnknown || e.OpenContradictions() > 0) && rapid.Bool().Draw(t, "acknowledge"):
		return aggregate.Acknowledge{Caller: operator, EffectID: id, Reason: "known"}
	case e.State == wire.StateSettled && e.Claim != nil && len(e.Contradicted) > 0 && outcome == events.OutcomeUnknown:
		return aggregate.ReportUnapplied{Tenant: e.Tenant, RunID: e.Prepared.Context.RunID, CausalID: e.Prepared.Context.CausalID,
			Operation: e.Operation(), Fingerprint: events.DigestOf(outcome)}
	case e.State == wire.StateUnknown:
		return aggregate.StartAttempt{Caller: operator, EffectID: id, Dispatcher: dispatcher}
	}
	return w.newReportCommand(id, outcome)
}

// randomEffect returns a random live effect, or "" if there is none.
func (w *simulatedLedger) randomEffect(t *rapid.T) events.EffectID {
	var ids []events.EffectID
	w.state.EachEffect(func(e *aggregate.Effect) bool {
		ids = append(ids, e.ID)
		return true
	})
	if len(ids) == 0 {
		return ""
	}
	return rapid.SampledFrom(ids).Draw(t, "effect")
}

// excludeRootTask returns id, or the ID of a nonexistent task if id is the root task. It keeps
// tests from closing the root task, which would make most later commands fail.
func (w *simulatedLedger) excludeRootTask(id events.TaskID) events.TaskID {
	if id == "root" {
		return "none"
	}
	return id
}

// randomTask returns a random open task, biased toward the root.
func (w *simulatedLedger) randomTask(t *rapid.T) events.TaskID {
	ids := []events.TaskID{"root", "root"}
	w.state.EachTask(func(task *aggregate.Task) bool {
		if task.Tenant == producer.Tenant && task.Closed == nil && task.ExpiresAt > w.at {
			ids = append(ids, task.ID)
		}
		return true
	})
	return rapid.SampledFrom(ids).Draw(t, "task")
}
