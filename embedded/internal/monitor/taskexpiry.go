package monitor

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

const (
	alertTaskExpires = "EffectdTaskExpires"

	// A task's expiry is announced during the last tenth of its term, within these bounds.
	minExpiryNotice = 30 * time.Minute
	maxExpiryNotice = 7 * 24 * time.Hour
	// assumedTerm is the term of a task whose record does not have one. It is the default of
	// `effectd task open`.
	assumedTerm = 24 * time.Hour
)

// termOf returns the time from when a task's expiry was last set until that expiry.
func termOf(t *aggregate.Task) time.Duration {
	switch {
	case t.ExpirySetAt != 0:
		return t.ExpiresAt.Sub(t.ExpirySetAt)
	case t.LivesMS != 0 && t.Amended == nil:
		return time.Duration(t.LivesMS) * time.Millisecond
	}
	return assumedTerm
}

// taskEnds returns the expiries of the open root tasks. A child task is left to the producer that
// opened it.
func (v *View) taskEnds(r Reader) (all []end) {
	v.State.EachOpenTask(v.Now, func(t *aggregate.Task) bool {
		if t.Parent == "" && r.maySeeTask(v.State, t) {
			all = append(all, end{kind: "task", name: string(t.ID), tenant: t.Tenant, at: t.ExpiresAt, notice: min(max(termOf(t)/10, minExpiryNotice), maxExpiryNotice),
				describe: func() (string, *Finding) { return v.describeTaskEnd(r, t) }})
		}
		return true
	})
	return all
}

// describeTaskEnd plans a warning only for a task that is in use.
func (v *View) describeTaskEnd(r Reader, t *aggregate.Task) (string, *Finding) {
	name, when := string(t.Tenant)+"/"+string(t.ID), formatTime(v.wallTime(t.ExpiresAt))
	summary := fmt.Sprintf("task %s expires at %s", t.ID, when)
	if !v.isInUse(t) {
		return summary, nil
	}
	return summary, &Finding{Alert: alertTaskExpires, Warning: true,
		Message: fmt.Sprintf("task %s expires in %s, at %s; its requests are then refused, and it can no longer be extended; "+
			"an extension does not extend work that is already waiting; close the task if its work is done, or run %s", t.ID, formatDuration(t.ExpiresAt.Sub(v.Now)), when,
			r.command(t.Tenant, hint.New("task amend", "%s --expires %s", t.ID, suggestTerm(t)))),
		Notice: &Notice{On: home.NotifyBudget, Subject: name + " expires " + when, Title: "A task expires soon", Path: "/tasks",
			Text: "Task " + name + " expires at " + when + ", and its requests are then refused. Extend it before that time. " +
				"Work that is already waiting keeps its expiry."}}
}

// suggestTerm returns a value for --expires that renews a task, and is long enough to end the warning.
func suggestTerm(t *aggregate.Task) string {
	return duration.FormatWithoutDays(max(termOf(t).Round(time.Hour), assumedTerm))
}

// isInUse reports whether a root task has paid for an effect, or has one that waits for admission.
func (v *View) isInUse(root *aggregate.Task) bool {
	account := root.Accounts[aggregate.UnitEffects]
	isUsed := account.Reserved+account.Spent > 0
	for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted} {
		v.State.Longest(state, func(e *aggregate.Effect, _ events.Instant) bool {
			if !isUsed && e.Tenant == root.Tenant {
				isUsed = isUnder(v.State, e.Tenant, e.TaskID(), root.ID)
			}
			return !isUsed
		})
	}
	return isUsed
}

// isUnder reports whether a task is the given ancestor or one of its descendants.
func isUnder(s *aggregate.State, tenant events.Tenant, id, ancestor events.TaskID) bool {
	t := s.Task(tenant, id)
	return t != nil && s.Under(t, ancestor)
}
