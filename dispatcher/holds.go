package dispatcher

import (
	"strings"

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

// Holds returns the holds and requested delays of tasks and resources that apply to effects like e,
// which may be a stand-in. It does not count their effects, and returns nil on a standby.
func (d *Dispatcher) Holds(e *aggregate.Effect) []wire.Hold {
	if !d.cfg.Last() {
		return nil
	}
	state := d.ledger.State()
	holds, clock := d.scheduler.Holds(e.Operation(), routeOf(state, e)), state.Head().Clock
	for i, h := range holds {
		holds[i].Since, holds[i].Until = clock.LedgerTime(h.Since), clock.LedgerTime(h.Until)
	}
	return holds
}

// EachHeldResource calls f for each resource in [Dispatcher.Holds]. The name is normalized.
func (d *Dispatcher) EachHeldResource(e *aggregate.Effect, f func(name string, heldBy wire.HeldBy, since events.Instant)) {
	for _, h := range d.Holds(e) {
		if h.TaskID == "" {
			f(h.Resource, h.HeldBy, h.Since)
		}
	}
}
