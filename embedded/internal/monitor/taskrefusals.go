package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

const (
	alertTaskRefuses = "EffectdTaskRefuses"

	// rootRefusalTTL is how long a refusal by a root task is reported. A child task often serves a
	// single job, so its refusal is reported only for [refusalTTL].
	rootRefusalTTL = time.Hour
	// maxTaskRefusalsPerUser bounds the memory, and keeps one user from displacing another's records.
	maxTaskRefusalsPerUser = 8
	// maxTaskRefusals keeps a node's report to the other nodes small.
	maxTaskRefusals = 256
)

// A TaskRefusal records that a task has refused a producer's request because the task had expired,
// or because its budget was too small.
type TaskRefusal struct {
	Tenant    events.Tenant        `json:"tenant"`
	Principal events.Principal     `json:"principal"`
	Operation events.OperationName `json:"operation"`
	// Task is the request's task, or the ancestor that caused the refusal.
	Task   events.TaskID `json:"task"`
	IsRoot bool          `json:"is_root,omitzero"`
	// Unit is empty if the task had expired. Otherwise the request needed Amount of it.
	Unit   events.Unit    `json:"unit,omitzero"`
	Amount int64          `json:"amount,omitzero"`
	At     events.Instant `json:"at"`

	// hasMovedOn is set once the producer has used another task for the operation, which is the
	// remedy for an expired task. If it is refused again after that, it uses both tasks, and
	// usesSeveralTasks keeps the other task from hiding the refusals.
	hasMovedOn, usesSeveralTasks bool
}

func (x TaskRefusal) isRecent(now events.Instant) bool {
	if x.IsRoot {
		return now.Sub(x.At) < rootRefusalTTL
	}
	return now.Sub(x.At) < refusalTTL
}

// TaskRefusals remembers the latest refusals that tasks have caused. It observes the leader's
// decisions, because a request for an expired task leaves no entry in the log.
//
// The zero value is ready for use. TaskRefusals is safe for concurrent use.
type TaskRefusals struct {
	mu     sync.Mutex
	byUser map[aggregate.Caller][]TaskRefusal // oldest first
}

// Decided observes a command's decision. The state s must include the decision.
func (r *TaskRefusals) Decided(s *aggregate.State, c aggregate.Command, d *aggregate.Decision, at events.Instant) {
	if x, found := findTaskRefusal(s, c, d, at); found {
		r.add(x)
	}
	for i := range d.Events {
		if d.Events[i].Type == events.TypeAdmitted {
			r.admitted(s, &d.Events[i])
		}
	}
}

// findTaskRefusal returns the refusal in a decision, if a task's expiry or budget caused one.
func findTaskRefusal(s *aggregate.State, c aggregate.Command, d *aggregate.Decision, at events.Instant) (TaskRefusal, bool) {
	for i := range d.Events { // an approval succeeds even if the admission is refused
		if refused, ok := d.Events[i].Data.(events.AdmissionRefused); ok && refused.Code == string(wire.BudgetExceeded) {
			return findShortTask(s.Reading(), d.Events[i].EffectID, events.Unit(refused.Field), at)
		}
	}
	if d.Refusal == nil {
		return TaskRefusal{}, false
	}
	if d.Refusal.Code == wire.BudgetExceeded && d.EffectID != "" {
		return findShortTask(s.Reading(), d.EffectID, events.Unit(d.Refusal.Field), at)
	}
	request, isRequest := c.(aggregate.Prepare)
	if !isRequest || d.Refusal.Code != wire.Expired {
		return TaskRefusal{}, false
	}
	x := TaskRefusal{Tenant: request.Tenant, Principal: request.Principal, Operation: request.Request.Operation, At: at}
	return x.blame(s.Reading(), request.Request.TaskID)
}

// findShortTask returns the refusal of an effect whose maximum cost in a unit did not fit.
func findShortTask(s *aggregate.State, id events.EffectID, unit events.Unit, at events.Instant) (TaskRefusal, bool) {
	e := s.Effect(id)
	if e == nil {
		return TaskRefusal{}, false
	}
	x := TaskRefusal{Tenant: e.Tenant, Principal: e.Principal, Operation: e.Operation(), Unit: unit, Amount: e.Prepared.Binding.MaxCost[unit], At: at}
	if unit == aggregate.UnitEffects {
		x.Amount = 1
	}
	return x.blame(s, e.TaskID())
}

// blame completes x with the highest task that causes it, among a task and its ancestors. No change
// to a lower task could cure that cause.
func (x TaskRefusal) blame(s *aggregate.State, id events.TaskID) (TaskRefusal, bool) {
	for _, t := range chainOf(s, x.Tenant, id) {
		if x.isCausedBy(t, x.At) {
			x.Task, x.IsRoot = t.ID, t.Parent == ""
		}
	}
	return x, x.Task != ""
}

// isCausedBy reports whether the task would refuse the request at the given time, for x's cause.
func (x TaskRefusal) isCausedBy(t *aggregate.Task, at events.Instant) bool {
	if x.Unit == "" {
		return t.ExpiresAt <= at
	}
	return at < t.ExpiresAt && amountLeft(t, x.Unit) < x.Amount
}

func amountLeft(t *aggregate.Task, unit events.Unit) int64 {
	a := t.Accounts[unit]
	return a.Max - a.Reserved - a.Spent
}

// chainOf returns a task followed by its ancestors.
func chainOf(s *aggregate.State, tenant events.Tenant, id events.TaskID) (chain []*aggregate.Task) {
	for id != "" {
		t := s.Task(tenant, id)
		if t == nil {
			return nil
		}
		chain, id = append(chain, t), t.Parent
	}
	return chain
}

// Restore adds the result of [TaskRefusals.Recent] from before a restart.
func (r *TaskRefusals) Restore(recent []TaskRefusal) {
	for _, x := range slices.Backward(recent) {
		r.add(x)
	}
}

func (r *TaskRefusals) add(x TaskRefusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byUser == nil {
		r.byUser = map[aggregate.Caller][]TaskRefusal{}
	}
	user := aggregate.Caller{Tenant: x.Tenant, Principal: x.Principal}
	all := r.byUser[user]
	if i := slices.IndexFunc(all, func(old TaskRefusal) bool { return old.Task == x.Task && old.Unit == x.Unit }); i >= 0 {
		x.usesSeveralTasks = all[i].hasMovedOn || all[i].usesSeveralTasks
		all = slices.Delete(all, i, i+1)
	}
	all = append(all, x)
	if len(all) > maxTaskRefusalsPerUser {
		i := max(0, slices.IndexFunc(all, func(old TaskRefusal) bool { return !old.IsRoot })) // the oldest child task, if any
		all = slices.Delete(all, i, i+1)
	}
	r.byUser[user] = all
}

// admitted notes that a producer has moved on from the tasks that do not cover an admitted effect.
func (r *TaskRefusals) admitted(s *aggregate.State, ev *events.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.byUser) == 0 {
		return
	}
	s = s.Reading()
	e := s.Effect(ev.EffectID)
	if e == nil {
		return
	}
	all := r.byUser[aggregate.Caller{Tenant: e.Tenant, Principal: e.Principal}]
	for i, x := range all {
		if x.Operation == e.Operation() && !x.usesSeveralTasks && !isUnder(s, e.Tenant, e.TaskID(), x.Task) {
			all[i].hasMovedOn = true
		}
	}
}

// Recent forgets old refusals, and returns those from which the producer has not moved on. The
// refusals of root tasks come first.
func (r *TaskRefusals) Recent(now events.Instant) (recent []TaskRefusal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var children []TaskRefusal
	for user, all := range r.byUser {
		all = slices.DeleteFunc(all, func(x TaskRefusal) bool { return !x.isRecent(now) })
		r.byUser[user] = all
		if len(all) == 0 {
			delete(r.byUser, user)
		}
		for _, x := range all {
			switch {
			case x.hasMovedOn:
			case x.IsRoot:
				recent = append(recent, x)
			default:
				children = append(children, x)
			}
		}
	}
	newestFirst := func(a, b TaskRefusal) int {
		return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Task, b.Task), cmp.Compare(a.Unit, b.Unit))
	}
	slices.SortFunc(recent, newestFirst)
	slices.SortFunc(children, newestFirst)
	recent = append(recent, children...)
	return recent[:min(len(recent), maxTaskRefusals)]
}

// refusalFindings reports the tasks that have refused one of the reader's requests, and would refuse
// it again.
func (v *View) refusalFindings(r Reader) (all []Finding) {
	latest := map[string]TaskRefusal{} // for each task and cause
	for _, x := range v.TaskRefusals {
		key := string(x.Tenant) + "\x00" + string(x.Task) + "\x00" + string(x.Unit)
		isOwn := r.user.Tenant == x.Tenant && r.user.Principal == x.Principal
		if isVisible := isOwn || r.oversees(x.Tenant); isVisible && x.At > latest[key].At && v.isStillRefused(x) {
			latest[key] = x
		}
	}
	for _, key := range slices.Sorted(maps.Keys(latest)) {
		x := latest[key]
		if t := v.State.Task(x.Tenant, x.Task); t != nil && r.maySeeTask(v.State, t) {
			all = append(all, v.describeRefusal(r, x, t))
		}
	}
	return all
}

// isStillRefused reports whether the cause of a refusal remains. Closing the task is a decision to
// refuse its requests, and ends the warning.
func (v *View) isStillRefused(x TaskRefusal) bool {
	chain := chainOf(v.State, x.Tenant, x.Task)
	isClosed := slices.ContainsFunc(chain, func(t *aggregate.Task) bool { return t.Closed != nil })
	return len(chain) > 0 && !isClosed && x.isCausedBy(chain[0], v.Now)
}

func (v *View) describeRefusal(r Reader, x TaskRefusal, t *aggregate.Task) Finding {
	cause := "it expired at " + formatTime(v.wallTime(t.ExpiresAt))
	remedy := "the producer can repeat them in a new task; to give up the unfinished steps permanently, run " +
		r.command(t.Tenant, hint.New("task close", "%s", t.ID))
	if x.Unit != "" {
		cause = "its budget has " + v.Units.Format(x.Unit, max(0, amountLeft(t, x.Unit))) + " left"
		total := t.Accounts[x.Unit].Max - amountLeft(t, x.Unit) + x.Amount
		remedy = "before you retry the latest, run " + r.command(t.Tenant, attention.BudgetCommand(v.Units, t.ID, x.Unit, total))
	}
	f := Finding{Tenant: t.Tenant, Alert: alertTaskRefuses, Warning: true,
		Message: fmt.Sprintf("requests for task %s are being refused, because %s; %s", t.ID, cause, remedy)}
	if name := string(t.Tenant) + "/" + string(t.ID); x.IsRoot {
		f.Notice = &Notice{On: home.NotifyBudget, Subject: name + " refuses " + string(x.Unit), Title: "A task is refusing requests", Path: "/tasks",
			Text: "Requests for task " + name + " are being refused, because " + cause + "."}
	}
	return f
}
