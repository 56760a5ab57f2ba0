package worldsim

import (
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks invariant X17.

// wall returns the time that the clocks of the node and the people show. Unlike [world.now], it can be
// set back.
func (w *world) wall() events.Instant { return w.toWall(w.now()) }

func (w *world) toWall(at time.Time) events.Instant {
	return events.InstantOf(at).Add(-time.Duration(w.setBack.Load()))
}

// correctClock sets back a clock that has been hours ahead, and confirms the new time.
func (w *world) correctClock() {
	w.tell("an operator corrects the clock")
	w.setBack.Add(int64(8 * time.Hour))
	for _, e := range w.effects {
		e.hadWrongClock = e.wasClaimed
	}
	reply, refusal := w.request(w.anyone(events.RoleOperator), wire.LedgerConfirm, wire.EmptyRequest{})
	if want := time.Duration(w.setBack.Load()).Milliseconds(); refusal != nil || reply.(wire.ClockReply).ClockOffsetMS != want {
		w.violate("X17", "the confirmation returns %+v, %v, want an offset of %d ms", reply, refusal, want)
	}
	w.commands["ConfirmClock"] = true // the writer issues it
}
