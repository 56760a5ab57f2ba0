package embedded

import (
	"time"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
)

// started is the fixed moment of the monotonic readings.
var started = time.Now()

// now reads the clocks of the machine.
func now() ledger.Reading {
	t := time.Now()
	return ledger.Reading{Wall: events.InstantOf(t), Mono: t.Sub(started)}
}

// standbyTime is ledger time as a standby tells it, and never earlier than that of the last entry. If the wall
// clock has stepped, it is the earlier of wall clock and monotonic clock, so that the standby shows nothing as
// over too early: the leader records what is over.
func standbyTime(r ledger.Reading, last events.Instant) events.Instant {
	return max(min(r.Wall, events.InstantOf(started).Add(r.Mono)), last)
}
