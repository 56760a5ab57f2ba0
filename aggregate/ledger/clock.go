package ledger

import (
	"sync"
	"time"

	"github.com/effectd/effectd/events"
)

// Reading is one sample of the machine's clocks.
type Reading struct {
	Wall events.Instant // the wall clock
	Mono time.Duration  // monotonic time since an arbitrary origin
}

// MaxClockStep is the largest tolerated jump of the wall clock relative to the monotonic clock. It
// also limits how far in the future the last entry's timestamp may be at startup. If either bound
// is exceeded, the ledger stops writing.
const MaxClockStep = 5 * time.Second

// A clock provides ledger time, which is the later of two values: the wall clock, and the last
// entry's timestamp plus the monotonic time that has elapsed since that entry.
//
// The wall clock is ignored while it is untrusted. If it were used, a read could show an effect as
// expired, and a later read could show the effect as valid again after the wall clock is corrected.
//
// A clock is safe for concurrent use.
type clock struct {
	read func() Reading

	mu   sync.Mutex
	good Reading // the last trusted reading
	// ahead is the last entry's timestamp if that timestamp was in the future at startup. The field
	// is reset once the wall clock catches up.
	ahead   events.Instant
	base    Reading // ledger time and monotonic time of the last entry
	trusted bool
}

// newClock returns a clock that starts at `last`, the timestamp of the last entry. For an empty
// log, `last` is zero.
func newClock(read func() Reading, last events.Instant) *clock {
	now := read()
	c := &clock{read: read, good: now, base: Reading{Wall: last, Mono: now.Mono}, trusted: true}
	if last.Sub(now.Wall) > MaxClockStep {
		c.trusted, c.ahead = false, last
	}
	return c
}

// now returns the ledger time, and whether the wall clock is trusted.
func (c *clock) now() (events.Instant, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.read()
	c.observe(r)
	return c.toLedgerTime(r), c.trusted
}

// toLedgerTime converts an observed reading to ledger time.
func (c *clock) toLedgerTime(r Reading) events.Instant {
	wall := r.Wall
	if !c.trusted {
		wall = c.good.Wall.Add(r.Mono - c.good.Mono)
	}
	return max(wall, c.base.Wall.Add(r.Mono-c.base.Mono))
}

// observe uses reading r to decide whether the wall clock can be trusted. To be trusted, the wall
// clock must have advanced in step with the monotonic clock since the last trusted reading, and
// must not be far behind the last entry's timestamp.
func (c *clock) observe(r Reading) {
	if c.ahead.Sub(r.Wall) <= MaxClockStep {
		c.ahead = 0
	}
	step := r.Wall.Sub(c.good.Wall.Add(r.Mono - c.good.Mono))
	steady := -MaxClockStep <= step && step <= MaxClockStep
	if steady {
		c.good = r
	}
	c.trusted = steady && c.ahead == 0
}

// recordWrite records the ledger time of an entry.
func (c *clock) recordWrite(at events.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if at > c.base.Wall {
		c.base = Reading{Wall: at, Mono: c.read().Mono}
	}
}

// confirm marks the current wall clock as trusted, without moving ledger time backward.
func (c *clock) confirm() {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.read()
	c.observe(r)
	c.base = Reading{Wall: c.toLedgerTime(r), Mono: r.Mono}
	c.good, c.ahead, c.trusted = r, 0, true
}
