package aggregate

import (
	"time"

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
	if due := t.s.nextAutoAttemptTime(e); due == 0 || due > t.in.At {
		t.d.Repeat = true
		return nil
	}
	t.emitAttemptStart(e, events.SystemActor, events.MethodQuery, c.Dispatcher, t.in.At.Add(DefaultAttemptDeadline))
	return nil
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
	from, made := e.Unknown.Since.Add(o.Contract.Reconcile.SettlingWindow), 0
	for _, a := range e.Attempts {
		if a.AuthorizedBy == events.SystemActor {
			made++
		}
		from = max(from, a.StartedAt)
	}
	if made >= MaxAutoAttempts {
		return 0
	}
	return from.Add(autoAttemptDelays[made])
}
