package chaos

import (
	"sync"

	"github.com/effectd/effectd/events"
)

// A Boundary is a point in the protocol at which a fault can be injected.
type Boundary string

// Boundaries that occur during a send or a reconciliation query.
const (
	Connected Boundary = "service connected" // nothing has been read yet
	Asked     Boundary = "request begun"     // headers read, body not yet read
	Received  Boundary = "request received"  // the request is fully read but not yet forwarded
	Done      Boundary = "answer held"       // the service has processed the request
	Half      Boundary = "half answered"

	Questioned Boundary = "question received" // the query has not been forwarded yet
	Found      Boundary = "finding held"      // the service has responded
)

// Offered returns the boundary that occurs just before the log receives an entry containing an
// event of type t.
func Offered(t events.Type) Boundary { return Boundary(string(t) + " offered") }

// Stored returns the boundary that occurs after the log has stored an entry containing an event of
// type t, but before the node receives the acknowledgement.
func Stored(t events.Type) Boundary { return Boundary(string(t) + " stored") }

// A trap blocks the first goroutine that reaches a chosen boundary.
type trap struct {
	mu       sync.Mutex
	at       Boundary // empty if the trap is not set
	reached  chan struct{}
	released chan struct{}
}

// set arms the trap at boundary b. The returned channel is closed once the trap has blocked a
// goroutine.
func (t *trap) set(b Boundary) (reached <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at, t.reached, t.released = b, make(chan struct{}), make(chan struct{})
	return t.reached
}

// release disarms the trap and unblocks any blocked goroutine.
func (t *trap) release() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at = ""
	if t.released != nil {
		close(t.released)
		t.released = nil
	}
}

// isSetAt reports whether the trap is set at b.
func (t *trap) isSetAt(b Boundary) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.at == b
}

// blockIfArmed blocks the first caller that reaches the boundary at which the trap is set. Once the
// trap is released, blockIfArmed returns true to signal that the caller's connection must fail. For
// all other callers, it returns false immediately.
func (t *trap) blockIfArmed(b Boundary) bool {
	t.mu.Lock()
	if t.at != b {
		t.mu.Unlock()
		return false
	}
	t.at = ""
	close(t.reached)
	sprung := t.released
	t.mu.Unlock()
	<-sprung
	return true
}
