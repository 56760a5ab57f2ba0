package capacity

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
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

// formatWithGrowingPayloads is the first log format whose nodes all leave a payload store of the default
// size as it is. An older node would shrink it to 1 GiB again, and then refuse protected effects.
const formatWithGrowingPayloads = 9

// growPayloadStore raises the payload stream's limit to payload_bytes, or to the default that follows the
// log's size. It returns how long to wait before the next attempt.
func (c *Meter) growPayloadStore(ctx context.Context, js jetstream.JetStream, current int64) time.Duration {
	state := c.Ledger.State()
	limit := c.Config.PayloadLimit(state.Head().Limits.LogBytes)
	if limit <= current || !c.Ledger.HasWriter() || c.Ledger.Distrusted() != "" || !c.Home.HoldsSettings(c.Config) ||
		!c.Config.NamesPayloadBytes() && state.Format() < formatWithGrowingPayloads {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, AuxInterval)
	defer cancel()
	// An external server reserves the limit, so take its room only for a use, and after the feed has its own.
	if c.Server == nil {
		if !state.Protects("") {
			return 0
		}
		if _, err := js.Stream(ctx, wire.FeedStream); err != nil && !c.NoFeed {
			return 0
		}
	}
	err := c.Payloads.Grow(ctx, limit)
	if _, isRefused := errors.AsType[*jetstream.APIError](err); !isRefused {
		return 0
	}
	c.Logger.Warn("the payload store keeps its size; raise the NATS server's storage limit, or set payload_bytes", "wanted_bytes", limit, "error", err)
	return time.Hour
}

// readLatestState returns the state at the end of the log and the current ledger time. It submits a
// read barrier to confirm that the writer's state is up to date.
func (c *Meter) readLatestState(ctx context.Context) (*aggregate.State, events.Instant, error) {
	o, err := c.Ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
	return o.State, o.At, err
}
