package attention

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

// This file finds the task or the run whose sends fail, and offers to set its work aside.

// A culprit is the only task with failing sends. It is zero if there is no such task.
type culprit struct {
	task events.TaskID
	run  events.RunID // set if all of the failures are in one run
	// isHeldAlone is set if the service has answered another task since. Otherwise the whole version
	// is held, and the service may be down.
	isHeldAlone bool
}

func (b *builder) findCulprit(of scope, sends []Send, holds *HoldPage) (c culprit) {
	var failures []Send
	switch hold, tasks := b.state.HoldOf(of.operation), holds.heldTasks(); {
	case b.state.RejectedCredential(of.operation) != "": // all work shares the credential
	case hold.InForce():
		failures = latestFailures(sends)
		// The sample lacks the sends of other tenants, and those that the reader may not see.
		known := distinct(where(sends, func(x Send) bool { return x.HasFailed }), Send.resource)
		isIncomplete := slices.ContainsFunc(hold.Resources, func(r string) bool { return !known[r] })
		if isIncomplete || len(distinct(failures, Send.TaskID)) != 1 || slices.ContainsFunc(failures, Send.couldNotConnect) {
			return culprit{}
		}
		c.task = failures[0].TaskID()
		c.isHeldAlone = slices.Contains(tasks, c.task)
	case len(tasks) == 1:
		c.task, c.isHeldAlone = tasks[0], true
		failures = latestFailures(where(sends, func(x Send) bool { return x.TaskID() == c.task }))
	}
	if len(distinct(failures, Send.run)) == 1 {
		c.run = failures[0].run()
	}
	return c
}

func (c culprit) describe(w waitingWork) []string {
	switch {
	case c.isHeldAlone && c.run != "":
		return []string{fmt.Sprintf("the latest failed sends of task %q are all in run %q", c.task, c.run)}
	case c.isHeldAlone, c.task == "":
		return nil
	}
	work, isGone := fmt.Sprintf("task %q", c.task), !w.inTask
	if c.run != "" {
		work, isGone = fmt.Sprintf("run %q of %s", c.run, work), !w.inRun && !w.isSample
	}
	if isGone {
		work += ", which has no unpaused effect left"
	}
	return []string{"the latest failed sends are all in " + work, "the service has answered nothing since, so it may also be down"}
}

// adviseOnSettingAside offers the narrowest step that covers the failing work. The log has no pause of
// a run, so a run needs a task of its own. A task that is not held alone is worth pausing only if that
// lets other work go first.
func adviseOnSettingAside(name events.OperationName, c culprit, w waitingWork, holds *HoldPage, keepsTrying bool) (all []choice) {
	pausesTask := "aside, which keeps its waiting effects and refuses its new direct requests"
	if !keepsTrying {
		pausesTask += " (a queued one stops its producer's queue)"
	}
	if c.task == "" {
		if holds.Tasks > 0 {
			return []choice{suggest("set a task "+pausesTask, hint.New("pause", "--task TASK --reason TEXT"))}
		}
		return nil
	}
	if w.inRun && w.besideRun {
		all = append(all, suggest("set the run aside: open a task for it, and move the effects that have been held for a minute there "+
			"(they take the newest version, and need any approvals again)",
			hint.New("retry", "--replace --to-task TASK --run-id %s --cause failing --operation %s", c.run, name)))
	}
	isWorthPausing := c.isHeldAlone || w.inOtherTasks && len(all) == 0
	if w.inTask && isWorthPausing && !w.inSubtasks {
		all = append(all, suggest("set the task "+pausesTask, hint.New("pause", "--task %s --reason TEXT", c.task)))
	}
	return all
}

// A waitingWork tells where effects wait without a pause.
type waitingWork struct {
	// These are about the failing operation.
	inTask, inRun, inOtherTasks bool
	// These are about all operations, as the pause of a task is.
	inSubtasks, besideRun bool
	isSample              bool // the runs of some effects were not read
}

// maxSurveyedEffects limits the records that a survey reads. Beyond it, a cohort's oldest effect
// stands for the others.
const maxSurveyedEffects = 2048

func (b *builder) surveyWaiting(of scope, c culprit) (w waitingWork) {
	if c.task == "" {
		return w
	}
	var own []aggregate.Cohort
	b.state.EachCohort(func(x aggregate.Cohort) bool {
		e := x.Effect
		isFailing := e.Operation() == of.operation
		switch {
		case e.Tenant != of.tenant, b.state.PauseOf(e) != nil:
		case e.TaskID() == c.task:
			own, w.inTask = append(own, x), w.inTask || isFailing
		case b.isBelow(e, c.task):
			w.inSubtasks, w.besideRun = true, true
		case isFailing:
			w.inOtherTasks = true
		}
		return true
	})
	if c.run == "" {
		return w
	}
	reads := 0
	for _, x := range slices.Backward(own) { // the work that the run delays is the newest
		for e := range b.state.Members(x) {
			isInRun := e.Prepared.Context.RunID == c.run
			w.inRun = w.inRun || isInRun && e.Operation() == of.operation
			w.besideRun = w.besideRun || !isInRun
			reads++
			if reads >= maxSurveyedEffects {
				w.isSample = true
				break
			}
		}
	}
	return w
}

// isBelow reports whether an effect's task descends from the given one.
func (b *builder) isBelow(e *aggregate.Effect, ancestor events.TaskID) bool {
	for t := b.state.Task(e.Tenant, e.TaskID()); t != nil; t = b.state.Task(e.Tenant, t.Parent) {
		if t.Parent == ancestor {
			return true
		}
	}
	return false
}
