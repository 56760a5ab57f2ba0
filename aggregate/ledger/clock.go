package ledger

import (
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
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

// A clock provides ledger time, which is the later of two values: the wall clock plus an offset,
// and the last entry's timestamp plus the monotonic time that has elapsed since that entry.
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
	offset  time.Duration
	// confirmed is the ledger time at which the wall clock was last accepted after it had disagreed with
	// ledger time. The writer logs that, unless the log has a confirmation since then.
	confirmed events.Instant
}

// newClock returns a clock that starts at `last`, the timestamp of the last entry. For an empty
// log, `last` is zero.
func newClock(read func() Reading, last events.Instant, offset time.Duration) *clock {
	now := read()
	c := &clock{read: read, good: now, base: Reading{Wall: last, Mono: now.Mono}, trusted: true, offset: offset}
	if last.Sub(now.Wall)-offset > MaxClockStep {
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
	return max(wall.Add(c.offset), c.base.Wall.Add(r.Mono-c.base.Mono))
}

// observe uses reading r to decide whether the wall clock can be trusted. To be trusted, the wall
// clock must have advanced in step with the monotonic clock since the last trusted reading, and
// must not be far behind the last entry's timestamp.
func (c *clock) observe(r Reading) {
	step := r.Wall.Sub(c.good.Wall.Add(r.Mono - c.good.Mono))
	steady := -MaxClockStep <= step && step <= MaxClockStep
	if steady {
		c.good = r
	}
	if steady && c.ahead != 0 && c.ahead.Sub(r.Wall)-c.offset <= MaxClockStep {
		c.accept(r) // ledger time has advanced during the wait too, so it is still ahead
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
	if isAhead := c.toLedgerTime(r).Sub(r.Wall)-c.offset > MaxClockStep; isAhead || !c.trusted {
		c.accept(r)
	}
}

// accept trusts the wall clock of r, and makes the offset whatever ledger time is ahead of it.
func (c *clock) accept(r Reading) {
	at := max(c.toLedgerTime(r), r.Wall)
	c.base, c.offset, c.confirmed = Reading{Wall: at, Mono: r.Mono}, at.Sub(r.Wall).Truncate(time.Millisecond), at
	c.good, c.ahead, c.trusted = r, 0, true
}

// confirmation returns the ledger time of the last confirmation, or zero, and the offset.
func (c *clock) confirmation() (events.Instant, time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.confirmed, c.offset
}

// adoptOffset switches to an offset that another writer has logged.
func (c *clock) adoptOffset(logged aggregate.Clock) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.confirmed < logged.Latest().At {
		c.offset = logged.Offset()
	}
}

// logClock adds a confirmation of the clock to a batch, once this writer has opened the ledger.
func (l *Ledger) logClock(b *batch) {
	at, offset := l.clock.confirmation()
	if at == 0 || b.at < at { // an older batch was timed with the earlier clock
		return
	}
	head := b.branch.Head()
	isLogged := head.Clock.Latest().At >= at && head.Clock.Offset() == offset
	if !isLogged && head.Writer().Incarnation == l.cfg.Writer {
		l.decideOne(b, aggregate.ConfirmClock{Offset: offset}) // an old log refuses it, so it follows the upgrade
	}
}
