package leadership

import (
	"sync"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
)

// A clockWatch detects jumps of the wall clock from the node's start on, in every role (invariant
// L10). The node's writers read the clocks through it. It is safe for concurrent use.
type clockWatch struct {
	read func() ledger.Reading

	mu            sync.Mutex
	state         clockState
	confirmations int // the log's confirmations that cannot make the node forget a jump
}

// A clockState is the result of one reading of the clocks.
type clockState struct {
	now       ledger.Reading
	good      ledger.Reading // the last trusted reading
	origin    events.Instant // the wall time at which the monotonic clock read zero
	hasJumped bool           // since the start or the last confirmation, even if the clock is right again
}

func newClockWatch(read func() ledger.Reading) *clockWatch {
	w := &clockWatch{read: read}
	w.state.trust(read())
	return w
}

func (s clockState) isTrusted() bool {
	return s.now.Wall.Sub(s.good.Wall.Add(s.now.Mono-s.good.Mono)).Abs() <= ledger.MaxClockStep
}

func (s *clockState) trust(r ledger.Reading) { s.good, s.origin = r, r.Wall.Add(-r.Mono) }

// check reads the clocks.
func (w *clockWatch) check() clockState {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state.now = w.read()
	if w.state.isTrusted() {
		w.state.good = w.state.now
	} else {
		w.state.hasJumped = true
	}
	return w.state
}

func (w *clockWatch) reading() ledger.Reading { return w.check().now }

// confirm trusts the wall clock as it is now.
func (w *clockWatch) confirm() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state.trust(w.read())
	w.state.hasJumped = false
}

// expect makes the node trust only a clock that continues from the given reading.
func (w *clockWatch) expect(r ledger.Reading) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.state.trust(r)
}

// skipConfirmations notes the confirmations that the log has when the node becomes a standby.
func (w *clockWatch) skipConfirmations(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.confirmations = n
}

// agree trusts a reading that agrees with the time of a leader whose own clock is trusted. It forgets
// an earlier jump only if the log has a new confirmation.
func (w *clockWatch) agree(s clockState, confirmations int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !s.isTrusted() {
		w.state.trust(s.now)
	}
	if confirmations > w.confirmations {
		w.confirmations, w.state.hasJumped = confirmations, false
	}
}
