package leadership

import (
	"errors"
	"sync"
	"time"

	"github.com/effectd/effectd/events/eventlog"
)

// blockedHoldOff is how long a node that has been replaced for failing appends keeps leading when
// they fail again (invariant L8). Takeovers can succeed while other appends fail everywhere, for
// example if the network drops only large messages.
const blockedHoldOff = 10 * time.Minute

// An appendWatch detects that the leader cannot append (invariant L7). It is safe for concurrent
// use.
type appendWatch struct {
	now     func() time.Time
	timeout time.Duration

	mu        sync.Mutex
	inFlight  bool
	since     time.Time // when the first of the consecutive unsuccessful appends began, or zero
	failed    time.Time // when the last append failed
	reported  time.Time // when isBlocked last returned true, unless an append has succeeded since
	holdUntil time.Time
}

// begin records that the leader has begun an append.
func (w *appendWatch) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight = true
	if w.since.IsZero() {
		w.since = w.now()
	}
}

// end records the result of the append.
func (w *appendWatch) end(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.inFlight = false
	switch {
	case err == nil:
		w.since, w.reported, w.holdUntil = time.Time{}, time.Time{}, time.Time{}
	case errors.Is(err, eventlog.ErrConflict), errors.Is(err, eventlog.ErrFull), errors.Is(err, eventlog.ErrTooLarge):
		w.since = time.Time{} // The log has responded, and would tell any other node the same.
	default:
		w.failed = w.now()
	}
}

// beginTerm forgets the failures of this node's previous term as the leader.
func (w *appendWatch) beginTerm() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.since = (time.Time{})
	if !w.reported.IsZero() {
		w.holdUntil = w.reported.Add(blockedHoldOff)
	}
}

// isBlocked reports whether the leader asks to be replaced. Time in which no append was attempted
// after the last failure does not count.
func (w *appendWatch) isBlocked() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, until := w.now(), w.failed
	if w.inFlight {
		until = now
	}
	if w.since.IsZero() || until.Sub(w.since) < w.timeout || now.Before(w.holdUntil) {
		return false
	}
	w.reported = now
	return true
}
