// Package capacity measures how much room a node has left on its disk, in its streams and under its
// limits (specification section 14). The writer and the dispatcher ask a [Meter] before they accept
// or claim an effect, so those answers come from the latest measurement and never block. The package
// also makes room: it deletes unneeded payloads, and reopens a store that a full disk has stopped.
package capacity

import (
	"context"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// A Meter tracks the free space on the disk and in the log. Set its exported fields before the first use.
type Meter struct {
	Home     *home.Home
	Config   home.Config
	NoFeed   bool
	Logger   *slog.Logger
	Server   *natsserver.Server // nil if the server is external
	Ledger   *leadership.Authority
	Store    *store.Store
	Payloads *sealed.Store
	Spool    *spool.Spool
	Monitor  *monitor.Monitor

	backoff  reopenBackoff // used only by Run
	fault    storeFault
	diskFree atomic.Int64 // free disk space in bytes, or 0 before the first measurement
	logFree  atomic.Pointer[ledger.Capacity]
	logSize  atomic.Pointer[logSize]
	aux      atomic.Pointer[auxStats]
}

// logSize is the current and the maximum size of the log, in bytes.
type logSize struct{ used, capacity int64 }

// measureInterval is how often the free space on the disk and in the log is measured.
const measureInterval = time.Second

// Run periodically refreshes the values returned by [Meter.FullReason] and [Meter.LogCapacity], calls
// checkFiles, and reopens a failed store once the disk is writable again.
func (c *Meter) Run(ctx context.Context, checkFiles func()) {
	for wait.For(ctx, wait.UntilTick(measureInterval)) {
		c.Measure(ctx)
		checkFiles()
		c.reopenStore(ctx)
	}
}

// Measure measures the disk and the log once.
func (c *Meter) Measure(ctx context.Context) {
	c.diskFree.Store(max(c.freeDisk(), 1))
	// Read the counter before measuring the log, so that a concurrent append may be counted twice
	// but is never missed.
	appended := c.Ledger.Appended()
	status, err := c.Store.Log.Status(ctx)
	if err != nil {
		return
	}
	if status.Quorum {
		c.Store.RecordResponse()
	}
	maxBytes := status.MaxBytes
	if limit := c.Ledger.State().Head().Limits.LogBytes; limit > 0 {
		maxBytes = min(maxBytes, limit)
	}
	c.logSize.Store(&logSize{int64(status.Bytes), maxBytes})
	c.logFree.Store(&ledger.Capacity{Free: maxBytes - int64(status.Bytes), Appended: appended})
}

// GrowLog raises the size limit of the log's stream, and applies the configured compression.
func (c *Meter) GrowLog(ctx context.Context, bytes int64) {
	if !c.Home.HoldsFiles() {
		return
	}
	if err := c.Store.Log.Grow(ctx, bytes); err != nil {
		c.Logger.Warn("cannot raise the log's size limit", "err", err)
	}
	if !c.Home.HoldsSettings(c.Config) {
		return
	}
	how := site.StoreCompression(c.Config.Compression)
	changed, err := c.Store.Log.Compress(ctx, how)
	if own := c.Server; changed && own != nil {
		err = own.Compress(wire.LogStream, how == jetstream.S2Compression)
	} else if changed {
		c.Logger.Warn("the log's compression setting has changed; restart each NATS server to apply it", "compression", c.Config.Compression)
	}
	if err != nil {
		c.Logger.Warn("cannot change the log's compression", "err", err)
	}
}

// freeDisk returns the free disk space in bytes, or [math.MaxInt64] if it cannot be determined.
func (c *Meter) freeDisk() int64 { return site.FreeDiskSpace(c.Home.Dir()) }

// FullReason returns the reason why new effects are being refused, or "" if the disk has enough
// free space. Effects that have already been admitted can still finish, using the reserved disk
// space.
func (c *Meter) FullReason() string {
	if free := c.diskFree.Load(); 0 < free && free < int64(c.Config.DiskReserve) {
		return "free disk space is below the configured disk_reserve"
	}
	return ""
}

// LogCapacity returns the remaining capacity of the log.
func (c *Meter) LogCapacity() ledger.Capacity {
	if free := c.logFree.Load(); free != nil {
		return *free
	}
	return ledger.Capacity{Free: math.MaxInt64 / 2}
}

// ClaimsBlockedReason returns the reason why effects currently cannot be claimed for sending, or ""
// if they can.
func (c *Meter) ClaimsBlockedReason() string {
	if c.Server != nil && c.Server.Stuck() {
		return c.storeFailureReason()
	}
	if why := c.Store.AnchorFailure(); why != "" {
		return "no effects are being sent, because the anchor cannot be written: " + why
	}
	return ""
}

// LogBytes returns the size of the log, or 0 if the log does not respond.
func (c *Meter) LogBytes(ctx context.Context) int64 {
	if c.Store.Log == nil {
		return 0
	}
	status, err := c.Store.Log.Status(ctx)
	if err != nil {
		return 0
	}
	return int64(status.Bytes)
}

// Describe adds the limits, and the latest measurements of the streams, to a view.
func (c *Meter) Describe(v *monitor.View) {
	v.Held, v.Limits = c.ClaimsBlockedReason(), c.limitUsage()
	if size := c.logSize.Load(); size != nil {
		v.LogBytes = size.used
	}
	if b := c.aux.Load(); b != nil {
		v.Feed.Behind, v.FeedLate, v.AuditConsumers = b.behind, b.late, b.consumers
	}
}
