package worldsim

import (
	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the runs that begin in the previous log format, and checks invariant X12.

var (
	switchedInFlight = expect("the log format was switched during a send")
	switchedWaiting  = expect("the log format was switched while a payment waited or was unknown")
)

// switchFormat does what `ledger upgrade` does: the running leader opens the ledger again.
func (w *world) switchFormat() {
	before := w.node.ledger.State()
	if before.Format() == events.NewestLogFormat {
		return
	}
	w.tell("the owner switches the log from format %d", before.Format())
	w.openLedger(before.Head().Fingerprint, true)
	after, at := w.node.ledger.State(), events.InstantOf(w.now())
	for _, e := range w.effects {
		was, is := before.Effect(e.id), after.Effect(e.id)
		if was == nil {
			continue
		}
		w.countIf(was.State == wire.StateDispatched, switchedInFlight)
		w.countIf(!was.State.Terminal() && was.State != wire.StateDispatched, switchedWaiting)
		want, got := before.View(was, at), after.View(is, at)
		got.Position = want.Position // the end of the log
		if diff := cmp.Diff(string(events.CanonicalOf(want)), string(events.CanonicalOf(got))); diff != "" {
			w.violate("X12", "the switch has changed %v, want it as before (-want +got):\n%s", e, diff)
		}
	}
}
