package dispatcher

import (
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher/internal/scheduler"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file connects the holds of resources and tasks, which only the scheduler has, to the ledger.

// markResult passes the result of a send to the scheduler. e is the effect with its claim.
func (d *Dispatcher) markResult(ticket scheduler.Ticket, e *aggregate.Effect, r aggregate.Result) {
	before, after, heldTasks := d.scheduler.MarkResult(ticket, sendResult(d.ledger.State(), e, r))
	switch { // an effect stands for its resource, whose name can be personal data
	case after.Resource && !before.Resource:
		d.cfg.Logger.Warn("a resource is held, because its latest sends failed", "operation", ticket.Operation, "effect_id", ticket.ID)
	case before.Resource && !after.Resource:
		d.cfg.Logger.Info("a held resource has answered", "operation", ticket.Operation, "effect_id", ticket.ID)
	}
	switch {
	case after.Task && !before.Task:
		heldTasks = append(heldTasks, ticket.Task)
	case before.Task && !after.Task:
		d.cfg.Logger.Info("a held task has been answered", "operation", ticket.Operation, "task_id", ticket.Task)
	}
	for _, task := range heldTasks {
		d.cfg.Logger.Warn("a task is held, because its latest sends failed", "operation", ticket.Operation, "task_id", task)
	}
}

func sendResult(s *aggregate.State, e *aggregate.Effect, r aggregate.Result) scheduler.Result {
	retry := e.Prepared.Binding.Retry
	result := scheduler.Result{Result: r, Claim: e.Claim.Position, IsLedgerRetry: retry != nil && retry.By == events.SystemActor}
	if result.HasFailed() {
		task := s.Reading().Task(e.Tenant, e.TaskID())
		result.IsChildTask = task != nil && task.Parent != ""
	}
	return result
}

// ResumeResources ends the holds of an operation's resources and tasks, and reports whether there
// were any. It is for a resume that the ledger has accepted without an event, because the log does
// not have those holds.
func (d *Dispatcher) ResumeResources(name events.OperationName) bool {
	return d.resumeOperation(name, nextPosition(d.ledger.State()))
}

// ResumeTask ends the holds of a task and its descendants, and reports whether there were any. It
// is for any resume of the task that the ledger has accepted.
func (d *Dispatcher) ResumeTask(tenant events.Tenant, id events.TaskID) bool {
	s := d.ledger.State().Reading()
	ended := d.scheduler.ResumeTasks(nextPosition(s), func(heldIn events.Tenant, held events.TaskID) bool {
		task := s.Task(heldIn, held)
		return heldIn == tenant && task != nil && s.Under(task, id)
	})
	if ended > 0 {
		d.cfg.Logger.Info("a resume has ended the holds of tasks", "task_id", id, "holds", ended)
	}
	return ended > 0
}

// nextPosition returns a position after all events of s, and before all later ones.
func nextPosition(s *aggregate.State) events.Position {
	next := s.Head().Last
	next.Index++
	return next
}

// applyLoggedResumes does what [Dispatcher.ResumeResources] does for the `resumed` events.
func (d *Dispatcher) applyLoggedResumes(s *aggregate.State) {
	for key, position := range s.Head().Resumed {
		_, name, _ := strings.Cut(key, "/")
		d.resumeOperation(events.OperationName(name), position)
	}
}

func (d *Dispatcher) resumeOperation(name events.OperationName, resume events.Position) bool {
	ended := d.scheduler.Resume(name, resume)
	if ended > 0 {
		d.cfg.Logger.Info("a resume has ended the holds of resources and tasks", "operation", name, "holds", ended)
	}
	return ended > 0
}

// Holds returns the holds and requested delays of tasks and resources that apply to effects like e,
// which may be a stand-in. It does not count their effects, and returns nil on a standby.
func (d *Dispatcher) Holds(e *aggregate.Effect) []wire.Hold {
	if !d.isLeader() {
		return nil
	}
	state := d.ledger.State()
	holds, clock := d.scheduler.Holds(e.Operation(), routeOf(state, e), e.Tenant), state.Head().Clock
	for i, h := range holds {
		holds[i].Since, holds[i].Until = clock.LedgerTime(h.Since), clock.LedgerTime(h.Until)
	}
	return holds
}
