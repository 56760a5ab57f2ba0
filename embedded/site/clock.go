package site

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
)

// A machineClock reads the wall clock and a monotonic clock that includes the time for which the
// machine was asleep. Go's monotonic clock stops during sleep, so a laptop that wakes up would look
// like a wall clock that has jumped.
type machineClock struct {
	// read returns the wall clock and Go's monotonic clock.
	read func() ledger.Reading
	// uptime returns the time since the origin of read's monotonic clock, including sleep. It costs a
	// system call, so it is used only when the other two clocks have drifted apart.
	uptime func() time.Duration

	mu     sync.Mutex
	origin events.Instant // the wall clock minus Go's monotonic clock, when uptime was last read
	slept  time.Duration
}

func newMachineClock() *machineClock {
	start := time.Now()
	sinceBoot := readBootClock()
	return &machineClock{origin: events.InstantOf(start),
		uptime: func() time.Duration { return readBootClock() - sinceBoot },
		read: func() ledger.Reading {
			t := time.Now()
			return ledger.Reading{Wall: events.InstantOf(t), Mono: t.Sub(start)}
		}}
}

func (c *machineClock) now() ledger.Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.read()
	if r.Wall.Add(-r.Mono).Sub(c.origin).Abs() > time.Second {
		// In this order, a delay between the two readings cannot count as sleep.
		uptime := c.uptime()
		r = c.read()
		c.origin, c.slept = r.Wall.Add(-r.Mono), max(c.slept, uptime-r.Mono)
	}
	r.Mono += c.slept
	return r
}

var (
	ProcessStart = time.Now()
	processClock = newMachineClock()
)

// Now reads the wall clock and the monotonic clock.
func Now() ledger.Reading { return processClock.now() }

// readBootClock returns 0 if the clock cannot be read. Sleep then looks like a jump of the wall clock.
func readBootClock() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(bootClock, &t)
	return time.Duration(t.Nano())
}
