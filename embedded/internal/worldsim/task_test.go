package worldsim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the actions on tasks, and the terms that people believe their tasks to have.

type task struct {
	id       events.TaskID
	parent   *task
	opener   *person
	holders  []*person
	budget   int64
	limits   []limit
	expires  time.Time
	isClosed bool
	// relisted has the holders that an amendment named, who need not hold the parent.
	relisted []*person
	// lostBy has those who were removed from an ancestor, and whom no amendment has listed since.
	lostBy []*person

	limitsChanged int // the last moment at which its limits were set
}

// A limit is a limit of a task.
type limit struct {
	events.TaskLimit
	task  *task
	since int // the moment since which the task has had a limit with this unit, window and scope
}

func (l limit) countsLike(other events.TaskLimit) bool {
	return l.Unit == other.Unit && l.Window == other.Window && l.Per == other.Per
}

// chain returns the task and its ancestors.
func (t *task) chain() (all []*task) {
	for ; t != nil; t = t.parent {
		all = append(all, t)
	}
	return all
}

func (w *world) isOpen(t *task) bool {
	return !slices.ContainsFunc(t.chain(), func(t *task) bool { return t.isClosed || !w.now().Before(t.expires) })
}

func (t *task) hasBeenClosed() bool {
	return slices.ContainsFunc(t.chain(), func(t *task) bool { return t.isClosed })
}

// canUse reports whether p holds an open task and all of its ancestors.
func (w *world) canUse(p *person, t *task) bool {
	return w.isOpen(t) && !slices.Contains(t.lostBy, p) && !slices.ContainsFunc(t.chain(), func(t *task) bool { return !t.isHeldBy(p) })
}

func (t *task) isHeldBy(p *person) bool { return slices.Contains(t.holders, p) }

func (w *world) setLimits(t *task, limits []events.TaskLimit) {
	before := t.limits
	t.limits, t.limitsChanged = nil, w.nextMoment()
	for _, l := range limits {
		next := limit{TaskLimit: l, task: t, since: w.nextMoment()}
		if i := slices.IndexFunc(before, func(old limit) bool { return old.countsLike(l) }); i >= 0 {
			next.since = before[i].since
		}
		t.limits = append(t.limits, next)
	}
}

func (w *world) randomLimit() events.TaskLimit {
	l := events.TaskLimit{Unit: cents, Max: pick[int64](w, 5000, 8000, 15000), Window: pick(w, "5s", "20s", events.WindowHour),
		Per: pick(w, "", "", events.PerResource, events.PerPrincipal)}
	if w.chance(0.15) {
		l.Unit, l.Max = aggregate.UnitEffects, pick[int64](w, 2, 4)
	}
	if w.chance(0.5) {
		l = w.toggleSoftness(l)
	}
	return l
}

func (w *world) toggleSoftness(l events.TaskLimit) events.TaskLimit {
	if l.IsSoft() {
		return events.TaskLimit{Unit: l.Unit, Max: l.Max, Window: l.Window, Per: l.Per}
	}
	lifters := w.randomQuorum()
	l.Over, l.Approvers, l.Approvals = events.OverApproval, lifters.group, lifters.approvals
	return l
}

func actors(people []*person) (names []events.Actor) {
	for _, p := range people {
		names = append(names, p.actor())
	}
	return names
}

// ampleBudget is enough for all invoices of a run.
const ampleBudget = 10_000_000

func (w *world) openTask() {
	t := &task{opener: w.operator(), holders: w.staff(events.RoleProducer), budget: pick[int64](w, 20_000, 200_000, 200_000)}
	if w.isCalm {
		t.budget = ampleBudget
		w.open(t, 24*time.Hour, false)
		return
	}
	w.open(t, pick(w, 30*time.Second, w.traits.taskLife, w.traits.taskLife), w.chance(0.6))
}

func (w *world) openSubtask(parent *task) {
	t := &task{parent: parent, opener: pick(w, parent.holders...), holders: parent.holders, budget: min(parent.budget, pick[int64](w, 8000, 50_000))}
	w.open(t, time.Hour, w.chance(0.3))
}

func (w *world) open(t *task, life time.Duration, hasLimit bool) {
	t.id = events.TaskID(fmt.Sprint("task-", w.nextMoment()))
	r := wire.TaskOpenRequest{TaskID: t.id, Budgets: events.Amounts{cents: t.budget}, Holders: actors(t.holders), ExpiresInMS: life.Milliseconds()}
	if t.parent != nil {
		r.Parent = t.parent.id
	}
	if hasLimit {
		r.Limits = []events.TaskLimit{w.randomLimit()}
	}
	w.tell("%s opens %s", t.opener.name, events.CanonicalOf(r))
	if reply, refusal := w.request(t.opener, wire.TaskOpen, r); refusal == nil {
		t.expires = reply.(*wire.Task).ExpiresAt.Time()
		w.setLimits(t, r.Limits)
		w.tasks = append(w.tasks, t)
	}
}

// manager returns a user who can normally amend or close the task.
func (w *world) manager(t *task) *person {
	if t.parent != nil && !t.opener.isGone && w.strays(0.5) {
		return t.opener
	}
	return w.operator()
}

// onOpenTask turns an action on a task into an action that picks an open task first.
func onOpenTask(act func(*world, *task)) func(*world) {
	return func(w *world) {
		if t := pickRecent(w, w.tasks, w.isOpen); t != nil {
			act(w, t)
		}
	}
}

// amend returns the amended task, or nil if the amendment is refused.
func (w *world) amend(t *task, r wire.TaskAmendRequest) *wire.Task {
	by := w.manager(t)
	r.TaskID = t.id
	w.tell("%s amends %s", by.name, events.CanonicalOf(r))
	reply, refusal := w.request(by, wire.TaskAmend, r)
	if refusal != nil {
		return nil
	}
	w.checkManager(t, by)
	return reply.(*wire.Task)
}

func (w *world) amendLimits(t *task) {
	intended, sent := []events.TaskLimit{}, []events.TaskLimit{}
	add := func(l events.TaskLimit, keepsLifters bool) {
		intended = append(intended, l)
		if keepsLifters {
			l.Approvers, l.Approvals = "", 0
		} else if l.IsSoft() {
			l.Approvers, l.Approvals = cmp.Or(l.Approvers, wire.AnyApprover), max(l.Approvals, 1)
		}
		sent = append(sent, l)
	}
	for _, l := range t.limits {
		switch w.random.IntN(6) {
		case 0: // the limit is removed
		case 1, 2:
			l.Max = pick(w, l.Max/2+1, l.Max, l.Max*2)
			add(l.TaskLimit, true)
		case 3: // a soft limit gets other approvers
			add(w.toggleSoftness(w.toggleSoftness(l.TaskLimit)), false)
		default:
			add(w.toggleSoftness(l.TaskLimit), false)
		}
	}
	if l := w.randomLimit(); len(sent) < 2 && w.chance(0.3) && !slices.ContainsFunc(t.limits, func(old limit) bool { return old.countsLike(l) }) {
		add(l, false)
	}
	if w.amend(t, wire.TaskAmendRequest{Limits: &sent}) != nil {
		w.setLimits(t, intended)
	}
}

func (w *world) amendBudget(t *task) {
	budget := pick[int64](w, 10_000, 30_000, 200_000)
	if w.amend(t, wire.TaskAmendRequest{Budgets: events.Amounts{cents: budget}}) != nil {
		t.budget = budget
	}
}

func (w *world) amendExpiry(t *task) {
	w.setExpiry(t, w.now().Add(pick(w, 20*time.Second, time.Minute, time.Hour)))
}

// extendForJob extends the task of a job that is taking long.
func (w *world) extendForJob() {
	if e := pickRecent(w, w.effects, func(e *effect) bool { return e.isUnfinishedJob && w.isOpen(e.step.task) }); e != nil {
		w.setExpiry(e.step.task, w.now().Add(time.Hour))
	}
}

func (w *world) setExpiry(t *task, at time.Time) {
	if reply := w.amend(t, wire.TaskAmendRequest{ExpiresAt: w.toWall(at).String()}); reply != nil {
		t.expires = reply.ExpiresAt.Time()
		for _, e := range w.effects {
			e.noteTaskExpiry()
		}
	}
}

func (w *world) amendHolders(t *task) {
	holders := w.staff(events.RoleProducer)
	if w.chance(0.5) {
		holders = []*person{pick(w, holders...)}
	}
	if w.amend(t, wire.TaskAmendRequest{Holders: actors(holders)}) != nil {
		removed := filter(t.holders, func(p *person) bool { return !slices.Contains(holders, p) })
		for _, other := range filter(w.tasks, func(other *task) bool { return slices.Contains(other.chain(), t) }) {
			other.lostBy = append(other.lostBy, removed...)
		}
		t.holders, t.relisted, t.lostBy = holders, holders, nil
		for _, s := range w.steps {
			if slices.Contains(s.task.chain(), t) && !slices.Contains(actors(holders), s.producer.actor()) {
				s.lostTask = w.moment
			}
		}
	}
}

func (w *world) closeTask(t *task) { w.close(t, w.manager(t)) }

func (w *world) close(t *task, by *person) {
	if w.succeeds(by, wire.TaskCloseVerb, wire.TaskCloseRequest{TaskID: t.id}) {
		t.isClosed = true
		if !slices.Contains(t.relisted, by) { // a holder may close its own subtask
			w.checkManager(t, by)
		}
	}
}
