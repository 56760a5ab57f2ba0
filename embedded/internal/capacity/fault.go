package capacity

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
)

// A storeFault is a failure that keeps the node from recording sends, so that it sends nothing.
type storeFault struct {
	mu    sync.Mutex
	since events.Instant // zero while the store works
}

// CheckStore describes the failure of the store, and returns when it was first seen. The description is empty if
// the store works.
func (c *Meter) CheckStore() (failure string, since events.Instant) {
	failure = c.ClaimsBlockedReason()
	if failure == "" && c.Ledger.HasWriter() && c.Ledger.Distrusted() == "" {
		for _, p := range c.Monitor.Appends.Problems(c.Store.Projection.State().Seq()) {
			failure = p.Message
		}
	}
	f := &c.fault
	f.mu.Lock()
	defer f.mu.Unlock()
	if failure == "" {
		f.since = 0
	} else if f.since == 0 {
		f.since = c.Ledger.Instant()
	}
	return failure, f.since
}

// minFreeToReopen is the free disk space that the embedded server needs to reopen its store. If the
// configured disk reserve is smaller, the reserve is used instead.
const minFreeToReopen = 32 << 20

const maxReopenDelay = 30 * time.Second

// A reopenBackoff spaces the restarts of a server whose store keeps failing. Each restart disconnects
// every client, and the stopped server stays in memory for as long as a request may wait for its reply.
type reopenBackoff struct {
	last  time.Time
	delay time.Duration
}

func (b *reopenBackoff) isDue(now time.Time) bool { return now.Sub(b.last) >= b.delay }

// record notes a restart. The delay is about a tenth of the time since the failures began.
func (b *reopenBackoff) record(now time.Time) {
	if now.Sub(b.last) > 2*maxReopenDelay {
		b.delay = time.Second
	} else {
		b.delay = min(b.delay+b.delay/10, maxReopenDelay)
	}
	b.last = now
}

// reopenStore restarts the embedded server after a storage failure, once disk space is available
// again. This is necessary because the server does not recover on its own. Sends that are in flight
// continue during the restart, and their results are buffered in the spool.
func (c *Meter) reopenStore(ctx context.Context) {
	if c.Server == nil || !c.Server.Stuck() {
		return
	}
	if !c.backoff.isDue(time.Now()) || c.freeDisk() < c.spaceToReopen() || !c.isWritable() {
		return
	}
	if err := c.Server.Reopen(ctx); err != nil {
		// No backoff applies, because a stopped server cannot even answer queries.
		c.Logger.Error("cannot reopen the store yet", "error", err)
		return
	}
	c.Logger.Warn("reopened the store after a full disk or a disk error")
	c.backoff.record(time.Now())
}

func (c *Meter) spaceToReopen() int64 {
	return min(minFreeToReopen, int64(c.Config.DiskReserve))
}

// storeFailureReason describes a failed store. It asks for space only if space is lacking. The log
// may still accept entries, because the failed stream can be the feed or the queue.
func (c *Meter) storeFailureReason() string {
	const failure = "the disk was full or a disk error occurred; requests may fail, and the node will not send effects"
	if c.freeDisk() < c.spaceToReopen() {
		return fmt.Sprintf("%s until at least %d MiB of space is available in %s", failure, c.spaceToReopen()>>20, c.Home.Dir())
	}
	return fmt.Sprintf("%s until it has reopened the store in %s; the node's output has the error; "+
		"if this persists after you have fixed the cause, stop the node and start it again", failure, c.Home.Dir())
}

// isWritable reports whether a test write succeeds. A failed disk can report free space and still
// reject writes.
func (c *Meter) isWritable() bool {
	f, err := os.CreateTemp(c.Home.Dir(), "probe-")
	if err != nil {
		return false
	}
	_, err = f.Write(make([]byte, 4096))
	return errors.Join(err, f.Sync(), f.Close(), os.Remove(f.Name())) == nil
}
