package dispatcher

import (
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ResumeResources ends the holds of an operation's resources, and reports whether there were any. It is for a
// resume that the ledger has accepted without an event, because the log does not have those holds.
func (d *Dispatcher) ResumeResources(name events.OperationName) bool {
	next := d.ledger.State().Head().Last
	next.Index++
	return d.resumeResources(name, next)
}

// applyLoggedResumes does the same for the `resumed` events.
func (d *Dispatcher) applyLoggedResumes(s *aggregate.State) {
	for key, position := range s.Head().Resumed {
		_, name, _ := strings.Cut(key, "/")
		d.resumeResources(events.OperationName(name), position)
	}
}

func (d *Dispatcher) resumeResources(name events.OperationName, resume events.Position) bool {
	ended := d.scheduler.Resume(name, resume)
	if ended > 0 {
		d.cfg.Logger.Info("a resume has ended the holds of resources", "operation", name, "resources", ended)
	}
	return ended > 0
}

// EachHeldResource calls f for each resource whose own hold or requested delay applies to effects like e, which may be
// a stand-in. The name is normalized. f must not call the dispatcher.
func (d *Dispatcher) EachHeldResource(e *aggregate.Effect, f func(name string, heldBy wire.HeldBy, since events.Instant)) {
	if !d.cfg.Last() {
		return
	}
	state := d.ledger.State()
	clock := state.Head().Clock
	d.scheduler.EachHeldResource(e.Operation(), routeOf(state, e), func(name string, heldBy wire.HeldBy, since time.Time) {
		f(name, heldBy, clock.LedgerTime(events.InstantOf(since)))
	})
}
