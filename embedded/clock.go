package embedded

import (
	"time"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
)

// processStart is the origin of the monotonic clock readings.
var processStart = time.Now()

// now reads the wall clock and the monotonic clock.
func now() ledger.Reading {
	t := time.Now()
	return ledger.Reading{Wall: events.InstantOf(t), Mono: t.Sub(processStart)}
}
