package aggregate

import (
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// autoAfter is how long the ledger waits before each attempt that it makes by
// itself, counted from what came before. They are fewer than [MaxAttempts]: some are
// left to a person.
var autoAfter = [...]time.Duration{time.Second, 30 * time.Second, 5 * time.Minute, 30 * time.Minute}

// MaxAutoAttempts is how often the ledger asks about an effect by itself.
const MaxAutoAttempts = len(autoAfter)

// AutoAttempt starts the next attempt of the ledger itself on an effect whose
// contract allows it (SPEC 9).
type AutoAttempt struct {
	EffectID   events.EffectID
	Dispatcher events.Dispatcher
}

func (c AutoAttempt) decide(t *draft) *wire.Error {
	e := t.s.Effect(c.EffectID)
	t.d.EffectID = c.EffectID
	if due := t.s.autoAt(e); due == 0 || due > t.in.At {
		t.d.Repeat = true
		return nil
	}
	t.attempt(e, events.SystemActor, events.MethodQuery, c.Dispatcher, t.in.At.Add(DefaultAttemptDeadline))
	return nil
}

// NextAuto is the effect about which the ledger asks next by itself, and when; zero
// if there is none.
func (s *State) NextAuto() (events.EffectID, events.Instant) {
	_, id, _ := s.auto.Min()
	return id, first(s.auto)
}

// autoAt is when the ledger may ask about an effect by itself; zero for never.
func (s *State) autoAt(e *Effect) events.Instant {
	switch {
	case e == nil || e.Running() != nil:
		return 0
	case e.Polling != nil:
		return e.Polling.Next
	case e.State != wire.StateUnknown || e.tried() >= MaxAttempts:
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
	return from.Add(autoAfter[made])
}
