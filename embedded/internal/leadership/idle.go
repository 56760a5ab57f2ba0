package leadership

import (
	"context"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

const (
	// quietPolls is how many polls without a request or an entry make a node idle.
	quietPolls = 10
	// idleBeatInterval is the time between an idle node's heartbeats and probes. It is a quarter of
	// the shortest leader timeout that can be configured.
	idleBeatInterval = defaultLeaderTimeout / 4
)

// untilIdleBeat returns the time until the next idle heartbeat.
func (t Timers) untilIdleBeat() time.Duration {
	return wait.UntilTick(min(idleBeatInterval, t.LeaderTimeout/4))
}

// sleepUntilEntryAfter sleeps for d, or until the projection has applied an entry after seq.
func (m *Member) sleepUntilEntryAfter(ctx context.Context, seq uint64, d time.Duration) {
	sleeping, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	if m.cfg.Projection.AwaitPosition(sleeping, events.Position{Seq: seq + 1}) != nil {
		<-sleeping.Done()
	}
	m.cfg.Clock.Sleep(ctx, 0) // a simulated stall takes effect here
}
