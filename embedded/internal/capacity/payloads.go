package capacity

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// payloadGCInterval is the longest time between two scans for unneeded protected payloads.
const payloadGCInterval = 10 * time.Minute

func (c *Meter) payloadScanInterval() time.Duration {
	return min(payloadGCInterval, max(time.Second, time.Duration(c.Config.PayloadKeep)/2))
}

// CollectPayloads periodically deletes unneeded protected payloads and exceptions until ctx is canceled.
func (c *Meter) CollectPayloads(ctx context.Context) {
	tick := time.NewTicker(c.payloadScanInterval())
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := c.Payloads.Responses().Tidy(ctx, c.readLatestState); err != nil && ctx.Err() == nil {
			c.Logger.Warn("cannot scan for the exceptions of settled calls", "error", err)
		}
		if !c.Ledger.State().Protects("") {
			continue
		}
		gone, err := c.Payloads.Tidy(ctx, time.Duration(c.Config.PayloadKeep), c.readLatestState)
		if gone > 0 {
			c.Logger.Info("deleted protected payloads that are no longer needed", "count", gone)
		}
		if err != nil && ctx.Err() == nil {
			c.Logger.Warn("cannot scan for unneeded protected payloads", "error", err)
		}
	}
}

// readLatestState returns the state at the end of the log and the current ledger time. It submits a
// read barrier to confirm that the writer's state is up to date.
func (c *Meter) readLatestState(ctx context.Context) (*aggregate.State, events.Instant, error) {
	o, err := c.Ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
	return o.State, o.At, err
}
