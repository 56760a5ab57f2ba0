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
	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// capacity tracks the free space on the disk and in the log (SPEC 14).
type capacity struct {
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

	room    atomic.Int64 // free on the disk, in bytes; 0: not measured yet
	left    atomic.Pointer[ledger.Capacity]
	logSize atomic.Pointer[logSize]
	beside  atomic.Pointer[besideLog]
}

// logSize is how large the log is, and may be, in bytes.
type logSize struct{ used, most int64 }

// lookEvery is how often disk and log are measured.
const lookEvery = time.Second

// ErrStore ended a node of earlier versions whose store could not be written. Nothing returns it
// any more: a node opens its store anew when there is room again.
var ErrStore = errors.New("the disk was full or failed; with room again, the node has to start anew")

// reopenRoom is what must be free for the embedded server to open its store anew, if the
// reserve is not less.
const reopenRoom = 32 << 20

// measure keeps the answers of [capacity.full] and [capacity.inLog] up to date, and has the store
// opened anew that could not be written and can be again. It distrusts the ledger when one of the
// places is removed or exchanged.
func (c *capacity) measure(ctx context.Context, places []place) {
	for wait.For(ctx, lookEvery) {
		c.measureOnce(ctx)
		if path := removed(places); path != "" {
			c.ledger.Distrust(path + " was removed or exchanged under the running node: what is written there is lost")
		}
		c.reopenStore(ctx)
	}
}

// reopenStore starts the embedded server again once there is room: it does not notice that by
// itself. Running sends go on meanwhile, and their results wait.
func (c *capacity) reopenStore(ctx context.Context) {
	if c.server == nil || !c.server.Stuck() || c.free() < min(reopenRoom, int64(c.config.DiskReserve)) || !c.writable() {
		return
	}
	if err := c.server.Reopen(ctx); err != nil {
		c.logger.Error("the store cannot be opened anew yet", "error", err)
		return
	}
	c.logger.Warn("the store was opened anew: the disk was full or had failed, and takes entries again")
}

func (c *capacity) measureOnce(ctx context.Context) {
	c.room.Store(max(c.free(), 1))
	// What is appended while the log is measured may count twice, but never not at all.
	appended := c.ledger.Appended()
	status, err := c.log.Status(ctx)
	if err != nil {
		return
	}
	if status.Quorum {
		c.health.noteResponse()
	}
	most := status.MaxBytes
	if limit := c.ledger.State().Head().Limits.LogBytes; limit > 0 {
		most = min(most, limit)
	}
	c.logSize.Store(&logSize{int64(status.Bytes), most})
	c.left.Store(&ledger.Capacity{Free: most - int64(status.Bytes), Appended: appended})
}

// growLog gives the log the room that its owner has configured since it was made.
func (c *capacity) growLog(ctx context.Context, bytes int64) {
	if !c.home.HoldsFiles() {
		return
	}
	if err := c.log.Grow(ctx, bytes); err != nil {
		c.logger.Warn("the log keeps its size", "err", err)
	}
	how := compression(c.config.Compression)
	changed, err := c.log.Compress(ctx, how)
	if own := c.server; changed && own != nil {
		err = own.Compress(wire.LogStream, how == jetstream.S2Compression)
	} else if changed {
		c.logger.Warn("the compression of the log has changed: restart each NATS server for it to take effect", "compression", c.config.Compression)
	}
	if err != nil {
		c.logger.Warn("the log is stored as before", "err", err)
	}
}

// compression is what the setting of that name asks of a stream.
func compression(setting string) jetstream.StoreCompression {
	if setting == home.CompressionS2 {
		return jetstream.S2Compression
	}
	return jetstream.NoCompression
}

// free is the room on the disk, in bytes; unbounded if it cannot be told.
func (c *capacity) free() int64 { return freeOn(c.home.Dir()) }

func freeOn(dir string) int64 {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return math.MaxInt64
	}
	return int64(disk.Bavail) * disk.Bsize
}

// writable tries to write: a disk that has failed may have room and still take nothing.
func (c *capacity) writable() bool {
	f, err := os.CreateTemp(c.home.Dir(), "probe-")
	if err != nil {
		return false
	}
	_, err = f.Write(make([]byte, 4096))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name())) == nil
}

// full says why no new effect is taken; empty while there is room on the disk.
// Admitted effects go on in the reserve.
func (c *capacity) full() string {
	if room := c.room.Load(); 0 < room && room < int64(c.config.DiskReserve) {
		return "the disk is below its reserve"
	}
	return ""
}

// inLog is what the log still takes.
func (c *capacity) inLog() ledger.Capacity {
	if room := c.left.Load(); room != nil {
		return *room
	}
	return ledger.Capacity{Free: math.MaxInt64 / 2}
}

// held says why nothing is claimed at present; empty if nothing is in the way.
func (c *capacity) held() string {
	if c.server != nil && c.server.Stuck() {
		return fmt.Sprintf("the disk was full or failed: the log takes no entries, and nothing is sent, until %d MiB are free in %s",
			min(reopenRoom, int64(c.config.DiskReserve))>>20, c.home.Dir())
	}
	if why := c.health.anchorError.Load(); why != nil && *why != "" {
		return "nothing is sent, because the anchor cannot be written: " + *why
	}
	return ""
}

// logBytes is the size of the log; 0 if it does not answer.
func (c *capacity) logBytes(ctx context.Context) int64 {
	if c.log == nil {
		return 0
	}
	status, err := c.log.Status(ctx)
	if err != nil {
		return 0
	}
	return int64(status.Bytes)
}

// horizons are the times from now for which a report of usage says what may be collected.
var horizons = []time.Duration{0, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour, 365 * 24 * time.Hour}

// usage answers with what the ledger holds, as the caller's tenant may see it.
func (c *capacity) usage(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	state := c.projection.State()
	user, known := state.User(events.ActorOf(r.Tenant, r.Principal))
	if !known || !readsDenials(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "an operator or auditor sees what the ledger holds")
	}
	if _, refusal := wire.Decode[wire.EmptyRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	head := state.Head()
	u := wire.UsageReply{Limits: head.Limits, Items: holdings(state, r.Tenant), LogKept: ledger.Kept(state), Payloads: c.payloads.Usage(ctx), Position: head.Last,
		Usage:    wire.Usage{EffectRecords: int64(state.EffectCount()), LiveBytes: head.LiveBytes, LogBytes: c.logBytes(ctx)},
		LiveKept: state.Held() - head.LiveBytes}
	u.LogFree = max(0, min(c.inLog().Free, u.Limits.LogBytes-u.Usage.LogBytes)-u.LogKept)
	var by []events.Instant
	for _, h := range horizons {
		by = append(by, c.ledger.Instant().Add(h))
	}
	for i, n := range state.CollectableAt(by...) {
		u.Collectable = append(u.Collectable, wire.Collectable{By: by[i], Records: n})
	}
	return u, nil
}

// holdings sums up the records of a tenant, and those of all others in one.
func holdings(s *aggregate.State, tenant events.Tenant) []wire.Holding {
	type whose struct {
		principal events.Principal
		operation events.OperationName
	}
	sums := map[whose]*wire.Holding{}
	s.EachTotal(func(t *aggregate.Total) bool {
		of := whose{}
		if t.Tenant == tenant {
			of = whose{t.Principal, t.Operation}
		}
		h := sums[of]
		if h == nil {
			h = &wire.Holding{Principal: of.principal, Operation: of.operation}
			sums[of] = h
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

// tidyEvery is how often protected payloads are looked through.
const tidyEvery = 10 * time.Minute

// tidyPayloads removes protected payloads that nothing needs any more, until ctx ends.
func (c *capacity) tidyPayloads(ctx context.Context) {
	every := min(tidyEvery, max(time.Second, time.Duration(c.config.PayloadKeep)/2))
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if !c.ledger.State().Protects("") {
			continue
		}
		gone, err := c.payloads.Tidy(ctx, time.Duration(c.config.PayloadKeep), c.endOfLog)
		if gone > 0 {
			c.logger.Info("protected payloads that nothing needs any more are gone", "count", gone)
		}
		if err != nil && ctx.Err() == nil {
			c.logger.Warn("protected payloads cannot be looked through", "error", err)
		}
	}
}

// endOfLog is the state at the end of the log, and ledger time: any command has the
// writer confirm it.
func (c *capacity) endOfLog(ctx context.Context) (*aggregate.State, events.Instant, error) {
	o, err := c.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
	return o.State, o.At, err
}
