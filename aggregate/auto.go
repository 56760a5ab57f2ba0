package aggregate

import (
	"iter"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// autoAttemptDelays lists how long to wait before each automatic reconciliation attempt. Each delay
// is measured from the previous attempt or from the end of the settling window. The list has fewer
// than [MaxAttempts] entries, so that operators can still make attempts after the automatic ones.
var autoAttemptDelays = [...]time.Duration{time.Second, 30 * time.Second, 5 * time.Minute, 30 * time.Minute}

// MaxAutoAttempts is the maximum number of automatic reconciliation attempts for an effect.
const MaxAutoAttempts = len(autoAttemptDelays)

// AutoAttempt is the command that starts an effect's next automatic reconciliation attempt. The
// effect's contract must allow automatic attempts (specification section 9).
type AutoAttempt struct {
	EffectID   events.EffectID
	Dispatcher events.Dispatcher
}

func (c AutoAttempt) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	t.d.EffectID = c.EffectID
	if !t.s.IsAutoDue(e, t.in.At) {
		t.d.Repeat = true
		return nil
	}
	t.emitAttemptStart(e, events.SystemActor, events.MethodQuery, c.Dispatcher, t.in.At.Add(AutoDeadline(t.s.contract(&e.Prepared.Binding).Contract)))
	return nil
}

// AutoDeadline returns the time limit of an automatic query. Each page of a paged query may have to
// wait for the operation's rate, and for a send that takes the turn before it.
func AutoDeadline(c *operation.Contract) time.Duration {
	if !c.Reconcile.IsPaged() {
		return DefaultAttemptDeadline
	}
	interval := c.Rate.Interval()
	if c.PerResource != nil {
		interval += c.PerResource.Rate.Interval()
	}
	return min(DefaultAttemptDeadline+2*operation.MaxPages*interval, MaxAttemptDeadline)
}

// IsAutoDue reports whether an automatic attempt for the effect may start at the given time.
func (s *State) IsAutoDue(e *Effect, at events.Instant) bool {
	due := s.nextAutoAttemptTime(e)
	return due != 0 && due <= at
}

// IsAutoPostponed reports whether the node holds back a due automatic query, because the absence of the effect
// would not count at the given time. The schedule in the state, and so [State.IsAutoDue], ignores that.
// `sendEndedAt` is as in [EndAttempt].
func (s *State) IsAutoPostponed(e *Effect, sendEndedAt, at events.Instant) bool {
	return e != nil && e.State == wire.StateUnknown && s.autoQueryTime(e.withSendEndedAt(sendEndedAt), at) > at
}

// autoQueryTime returns when the node makes its next automatic query about the unknown effect e. That is zero
// if it makes none, and [Never] until another node has restarted.
//
// The first query is always on schedule, because it can find the action. A later one waits for a settling
// window that has begun, and the last one until an absence can count.
func (s *State) autoQueryTime(e *Effect, at events.Instant) events.Instant {
	due, made := s.nextAutoAttemptTime(e), e.countAutoAttempts()
	if due == 0 || made == 0 {
		return due
	}
	term := s.expectedTerm(e, at)
	hasWindowBegun := term.from <= max(due, at).Add(s.settlingWindow(e))
	if term.obstacle == "" && (hasWindowBegun || made == MaxAutoAttempts-1) {
		return max(due, term.from)
	}
	return due
}

func (e *Effect) countAutoAttempts() (n int) {
	for i := range e.Attempts {
		if e.Attempts[i].AuthorizedBy == events.SystemActor {
			n++
		}
	}
	return n
}

// DueAuto yields the effects for which [State.IsAutoDue] is true, the longest overdue first.
func (s *State) DueAuto(at events.Instant) iter.Seq[events.EffectID] {
	return func(yield func(events.EffectID) bool) {
		s.auto.Scan(func(key string, id events.EffectID) bool { return dueKeyTime(key) <= at && yield(id) })
	}
}

// NextAuto returns the effect whose automatic reconciliation attempt is due next, and the due time.
// It returns zero values if no attempt is scheduled.
func (s *State) NextAuto() (events.EffectID, events.Instant) {
	_, id, _ := s.auto.Min()
	return id, earliestTimeInIndex(s.auto)
}

// nextAutoAttemptTime returns the time of an effect's next automatic attempt, or zero if there is
// none.
func (s *State) nextAutoAttemptTime(e *Effect) events.Instant {
	switch {
	case e == nil || e.Running() != nil:
		return 0
	case e.Polling != nil:
		return e.Polling.Next
	case e.State != wire.StateUnknown || e.countedAttempts() >= MaxAttempts:
		return 0
	}
	o := s.contract(&e.Prepared.Binding)
	if o == nil || o.Contract.Reconcile == nil || !o.Contract.Reconcile.Auto {
		return 0
	}
	from, made := e.Unknown.Since.Add(o.Contract.Reconcile.SettlingWindow), e.countAutoAttempts()
	for _, a := range e.Attempts {
		from = max(from, a.StartedAt)
	}
	if made >= MaxAutoAttempts {
		return 0
	}
	return from.Add(autoAttemptDelays[made])
}
