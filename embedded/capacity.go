package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// capacityMonitor tracks the free space on the disk and in the log (specification section 14).
type capacityMonitor struct {
	home       *home.Home
	config     home.Config
	noFeed     bool
	logger     *slog.Logger
	server     *natsserver.Server // nil if the server is external
	ledger     *leadership.Authority
	log        *eventlog.Stream
	projection *projector.Projection
	health     *storeHealth
	payloads   *sealed.Store
	spool      *spool.Spool
	problems   *monitor.Problems
	backoff    reopenBackoff // used only by measureLoop

	diskFree atomic.Int64 // free disk space in bytes, or 0 before the first measurement
	logFree  atomic.Pointer[ledger.Capacity]
	logSize  atomic.Pointer[logSize]
	aux      atomic.Pointer[auxStats]
}

// logSize is the current and the maximum size of the log, in bytes.
type logSize struct{ used, capacity int64 }

// measureInterval is how often the free space on the disk and in the log is measured.
const measureInterval = time.Second

// measureLoop periodically refreshes the values returned by [capacityMonitor.fullReason] and
// [capacityMonitor.logCapacity], and reopens a failed store once the disk is writable again. It
// also marks the ledger as untrusted if one of the watched paths has been removed or replaced.
func (c *capacityMonitor) measureLoop(ctx context.Context, places, lock []watchedPath) {
	for wait.For(ctx, wait.UntilTick(measureInterval)) {
		c.measureOnce(ctx)
		if path := firstRemovedPath(places); path != "" {
			consequence := trust.ErrRestartNeeded
			if firstRemovedPath(lock) != "" {
				consequence = trust.ErrLockLost
			}
			c.ledger.Fail(fmt.Errorf("%s was removed or replaced while the node was running, so the data that was written to it is lost, and %w", path, consequence))
		}
		c.reopenStore(ctx)
	}
}

func (c *capacityMonitor) measureOnce(ctx context.Context) {
	c.diskFree.Store(max(c.freeDisk(), 1))
	// Read the counter before measuring the log, so that a concurrent append may be counted twice
	// but is never missed.
	appended := c.ledger.Appended()
	status, err := c.log.Status(ctx)
	if err != nil {
		return
	}
	if status.Quorum {
		c.health.recordResponse()
	}
	maxBytes := status.MaxBytes
	if limit := c.ledger.State().Head().Limits.LogBytes; limit > 0 {
		maxBytes = min(maxBytes, limit)
	}
	c.logSize.Store(&logSize{int64(status.Bytes), maxBytes})
	c.logFree.Store(&ledger.Capacity{Free: maxBytes - int64(status.Bytes), Appended: appended})
}

// growLog raises the size limit of the log's stream, and applies the configured compression.
func (c *capacityMonitor) growLog(ctx context.Context, bytes int64) {
	if !c.home.HoldsFiles() {
		return
	}
	if err := c.log.Grow(ctx, bytes); err != nil {
		c.logger.Warn("cannot raise the log's size limit", "err", err)
	}
	if !c.home.HoldsSettings(c.config) {
		return
	}
	how := site.StoreCompression(c.config.Compression)
	changed, err := c.log.Compress(ctx, how)
	if own := c.server; changed && own != nil {
		err = own.Compress(wire.LogStream, how == jetstream.S2Compression)
	} else if changed {
		c.logger.Warn("the log's compression setting has changed; restart each NATS server to apply it", "compression", c.config.Compression)
	}
	if err != nil {
		c.logger.Warn("cannot change the log's compression", "err", err)
	}
}

// freeDisk returns the free disk space in bytes, or [math.MaxInt64] if it cannot be determined.
func (c *capacityMonitor) freeDisk() int64 { return site.FreeDiskSpace(c.home.Dir()) }

// isWritable reports whether a test write succeeds. A failed disk can report free space and still
// reject writes.
func (c *capacityMonitor) isWritable() bool {
	f, err := os.CreateTemp(c.home.Dir(), "probe-")
	if err != nil {
		return false
	}
	_, err = f.Write(make([]byte, 4096))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name())) == nil
}

// fullReason returns the reason why new effects are being refused, or "" if the disk has enough
// free space. Effects that have already been admitted can still finish, using the reserved disk
// space.
func (c *capacityMonitor) fullReason() string {
	if free := c.diskFree.Load(); 0 < free && free < int64(c.config.DiskReserve) {
		return "free disk space is below the configured disk_reserve"
	}
	return ""
}

// logCapacity returns the remaining capacity of the log.
func (c *capacityMonitor) logCapacity() ledger.Capacity {
	if free := c.logFree.Load(); free != nil {
		return *free
	}
	return ledger.Capacity{Free: math.MaxInt64 / 2}
}

// claimsBlockedReason returns the reason why effects currently cannot be claimed for sending, or ""
// if they can.
func (c *capacityMonitor) claimsBlockedReason() string {
	if c.server != nil && c.server.Stuck() {
		return c.storeFailureReason()
	}
	if why := c.health.anchorError.Load(); why != nil && *why != "" {
		return "no effects are being sent, because the anchor cannot be written: " + *why
	}
	return ""
}

// logBytes returns the size of the log, or 0 if the log does not respond.
func (c *capacityMonitor) logBytes(ctx context.Context) int64 {
	if c.log == nil {
		return 0
	}
	status, err := c.log.Status(ctx)
	if err != nil {
		return 0
	}
	return int64(status.Bytes)
}

// usageHorizons lists the future times that a usage report covers, as offsets from the current
// time. For each of these times, the report counts the records that will be eligible for garbage
// collection by then.
var usageHorizons = []time.Duration{0, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour, 365 * 24 * time.Hour}

// serveUsage serves a report of the ledger's resource usage, limited to the data that the caller's
// tenant may see.
func (c *capacityMonitor) serveUsage(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	state := c.projection.State()
	user, known := state.User(events.ActorOf(r.Tenant, r.Principal))
	if !known || !canReadDenials(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read the ledger's usage")
	}
	if _, refusal := wire.Decode[wire.EmptyRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	head := state.Head()
	u := wire.UsageReply{Limits: head.Limits, Items: sumHoldingsByPrincipal(state, r.Tenant), LogKept: ledger.Kept(state), Payloads: c.payloads.Usage(ctx), Position: head.Last,
		Usage:    wire.Usage{EffectRecords: int64(state.EffectCount()), LiveBytes: head.LiveBytes, LogBytes: c.logBytes(ctx)},
		LiveKept: state.Held() - head.LiveBytes}
	u.LogFree = max(0, min(c.logCapacity().Free, u.Limits.LogBytes-u.Usage.LogBytes)-u.LogKept)
	var by []events.Instant
	for _, h := range usageHorizons {
		by = append(by, c.ledger.Instant().Add(h))
	}
	for i, n := range state.CollectableAt(by...) {
		u.Collectable = append(u.Collectable, wire.Collectable{By: by[i], Records: n})
	}
	return u, nil
}

// sumHoldingsByPrincipal totals a tenant's records by principal and operation. The records of all
// other tenants are combined in one row.
func sumHoldingsByPrincipal(s *aggregate.State, tenant events.Tenant) []wire.Holding {
	type owner struct {
		principal events.Principal
		operation events.OperationName
	}
	sums := map[owner]*wire.Holding{}
	s.EachTotal(func(t *aggregate.Total) bool {
		key := owner{}
		if t.Tenant == tenant {
			key = owner{t.Principal, t.Operation}
		}
		h := sums[key]
		if h == nil {
			h = &wire.Holding{Principal: key.principal, Operation: key.operation}
			sums[key] = h
		}
		h.Records += t.Records()
		h.Bytes += t.Bytes
		h.Open += t.Open()
		h.Protected += t.Protected
		return true
	})
	out := make([]wire.Holding, 0, len(sums))
	for _, h := range sums {
		out = append(out, *h)
	}
	slices.SortFunc(out, func(a, b wire.Holding) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Operation, b.Operation))
	})
	return out
}

// payloadGCInterval is the longest time between two scans for unneeded protected payloads.
const payloadGCInterval = 10 * time.Minute

func (c *capacityMonitor) payloadScanInterval() time.Duration {
	return min(payloadGCInterval, max(time.Second, time.Duration(c.config.PayloadKeep)/2))
}

// collectPayloads periodically deletes unneeded protected payloads and exceptions until ctx is canceled.
func (c *capacityMonitor) collectPayloads(ctx context.Context) {
	tick := time.NewTicker(c.payloadScanInterval())
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if err := c.payloads.Responses().Tidy(ctx, c.readLatestState); err != nil && ctx.Err() == nil {
			c.logger.Warn("cannot scan for the exceptions of settled calls", "error", err)
		}
		if !c.ledger.State().Protects("") {
			continue
		}
		gone, err := c.payloads.Tidy(ctx, time.Duration(c.config.PayloadKeep), c.readLatestState)
		if gone > 0 {
			c.logger.Info("deleted protected payloads that are no longer needed", "count", gone)
		}
		if err != nil && ctx.Err() == nil {
			c.logger.Warn("cannot scan for unneeded protected payloads", "error", err)
		}
	}
}

// readLatestState returns the state at the end of the log and the current ledger time. It submits a
// read barrier to confirm that the writer's state is up to date.
func (c *capacityMonitor) readLatestState(ctx context.Context) (*aggregate.State, events.Instant, error) {
	o, err := c.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
	return o.State, o.At, err
}
