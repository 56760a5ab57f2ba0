package dispatcher

import (
	"sync"
	"time"

	"github.com/effectd/effectd/events"
)

const (
	// After a failure, a standby leaves the operation to the leader for helpSuspension. The time doubles
	// with each failure in a row, up to maxHelpSuspension.
	helpSuspension    = 30 * time.Second
	maxHelpSuspension = 30 * time.Minute
	// helpProof is how long a success shows that the standby can reach the service.
	helpProof = 30 * time.Second
)

// A helpGate limits the effects that a standby with a broken path to a service can fail (invariant D17).
type helpGate struct {
	mu         sync.Mutex
	operations map[events.OperationName]*helpRecord
}

type helpRecord struct {
	suspendedUntil, provenUntil time.Time
	suspension                  time.Duration // the latest one since the last success
	inFlight                    int
}

// with calls f with the record of an operation, which it locks.
func (g *helpGate) with(name events.OperationName, f func(*helpRecord)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.operations == nil {
		g.operations = map[events.OperationName]*helpRecord{}
	}
	if g.operations[name] == nil {
		g.operations[name] = &helpRecord{}
	}
	f(g.operations[name])
}

// enter reports whether a send may start, and must then be followed by [helpGate.leave]. Without a recent
// success, it allows one at a time. `otherwise` is what to do with an effect that may not start.
func (g *helpGate) enter(name events.OperationName, now time.Time) (ok bool, otherwise nextAction) {
	g.with(name, func(r *helpRecord) {
		switch {
		case now.Before(r.suspendedUntil):
			otherwise = actionDone
		case r.inFlight > 0 && !now.Before(r.provenUntil):
			otherwise = actionRetry
		default:
			ok = true
			r.inFlight++
		}
	})
	return ok, otherwise
}

func (g *helpGate) leave(name events.OperationName) {
	g.with(name, func(r *helpRecord) { r.inFlight-- })
}

func (g *helpGate) succeed(name events.OperationName, now time.Time) {
	g.with(name, func(r *helpRecord) { r.provenUntil, r.suspension = now.Add(helpProof), 0 })
}

// suspend begins a suspension and returns its length, or zero if one is in force.
func (g *helpGate) suspend(name events.OperationName, now time.Time) (length time.Duration) {
	g.with(name, func(r *helpRecord) {
		if now.Before(r.suspendedUntil) {
			return
		}
		length = min(max(2*r.suspension, helpSuspension), maxHelpSuspension)
		r.suspension, r.suspendedUntil, r.provenUntil = length, now.Add(length), time.Time{}
	})
	return length
}
