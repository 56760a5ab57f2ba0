package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// liveTracker tracks the open live pages and limits their combined CPU usage. The refresh interval
// grows with the number of pages and the cost of rendering them.
type liveTracker struct {
	mu   sync.Mutex
	open int
	cost time.Duration // moving average of the render time
}

const (
	minRefreshInterval = time.Second // minimum time between two refreshes of a page
	// maxRefreshInterval is the interval at which even an idle page refreshes. The refresh updates
	// relative times and keeps proxies from timing out.
	maxRefreshInterval = 45 * time.Second
	// fraction of one CPU to use when few pages are open
	cpuShare              = 0.02
	halfCPUSharePageCount = 200                  // number of open pages at which cpuShare is halved
	defaultRenderCost     = 5 * time.Millisecond // render time assumed before the first measurement
	// heartbeatInterval is the time between heartbeats. static/live.js shows a warning after
	// several missed heartbeats.
	heartbeatInterval = 5 * time.Second
	pollInterval      = 200 * time.Millisecond
)

func (f *liveTracker) addOpenPages(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.open += n
}

// recordCost adds a render time to the moving average. That begins at defaultRenderCost, so that one slow
// first render does not hold up every refresh.
func (f *liveTracker) recordCost(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cost = (7*cmp.Or(f.cost, defaultRenderCost) + d) / 8
}

// refreshInterval returns how long a page waits between refreshes. The interval is jittered so that
// pages do not all refresh at once.
func (f *liveTracker) refreshInterval() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	open, cost := float64(f.open), cmp.Or(f.cost, defaultRenderCost)
	return max(minRefreshInterval, time.Duration((0.5+rand.Float64())*open*(1+open/halfCPUSharePageCount)*float64(cost)/cpuShare))
}

// isRefresh reports whether r is the automatic refresh of a live page.
func isRefresh(r *http.Request) bool { return r.Header.Get("X-Live") != "" }

// serveLiveUpdates sends a server-sent event whenever a page should refresh. By default, that is
// whenever the log grows. If the "effect" parameter is set, it is whenever that effect changes. The
// "after" parameter is the sequence number of the last log entry that the page reflects.
func (v *userRequest) serveLiveUpdates() {
	out, ok := v.w.(http.Flusher)
	if !ok {
		return
	}
	v.w.Header().Set("Content-Type", "text/event-stream")
	v.w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx buffers the events
	v.followers.addOpenPages(1)
	defer v.followers.addOpenPages(-1)
	if v.r.URL.Query().Has("inbox") && v.IsApprover() {
		v.inboxes.connect()
		defer v.inboxes.disconnect()
	}
	ctx, cancel := context.WithCancel(v.r.Context())
	defer cancel()
	defer context.AfterFunc(v.ctx, cancel)()
	id := events.EffectID(v.r.URL.Query().Get("effect"))
	var writing sync.Mutex
	send := func(format string, args ...any) {
		writing.Lock()
		defer writing.Unlock()
		_, _ = fmt.Fprintf(v.w, format, args...)
		out.Flush()
	}
	send("retry: 2000\n: the ledger is at %d\n\n", v.seq)
	// The connection stays open if the node freezes or the network fails, so send heartbeats that
	// let the page detect those failures.
	var heartbeats sync.WaitGroup
	defer func() { cancel(); heartbeats.Wait() }()
	heartbeats.Go(func() {
		for wait.For(ctx, heartbeatInterval) {
			send("event: alive\ndata\n\n")
		}
	})
	current := newPageVersion(v.node.State(), id)
	after, err := strconv.ParseUint(v.r.URL.Query().Get("after"), 10, 64)
	// Detect changes that happened while the page was loading or disconnected (invariant C9).
	missed := err == nil && after < current.seq
	for last := time.Now(); missed || v.waitForChange(ctx, id, current); last, missed = time.Now(), false {
		// Check the session again after waiting, because it may have ended.
		if !wait.For(ctx, v.followers.refreshInterval()-time.Since(last)) || v.authenticateRequest(v.w, v.r) == nil {
			return
		}
		// Capture the version before notifying the page, so that the refreshed page is at least as
		// new as that version.
		current = newPageVersion(v.node.State(), id)
		send("data: %d\n\n", current.seq)
	}
}

// A pageVersion identifies a version of the ledger state. The page that it belongs to is at least
// as new as that version.
type pageVersion struct {
	seq uint64
	// effectSize is the total size of the effect's events, so it grows with each new event. It is 0
	// if the effect does not exist.
	effectSize int64
}

func newPageVersion(s *aggregate.State, id events.EffectID) pageVersion {
	m := pageVersion{seq: s.Seq()}
	if e := s.Effect(id); e != nil {
		m.effectSize = e.Size
	}
	return m
}

// waitForChange blocks until the page is stale or maxRefreshInterval has passed. It returns false
// if the stream should close.
func (v *userRequest) waitForChange(ctx context.Context, id events.EffectID, current pageVersion) bool {
	ctx, cancel := context.WithTimeout(ctx, maxRefreshInterval)
	defer cancel()
	for now := current; ; wait.For(ctx, pollInterval) {
		err := v.node.Await(ctx, now.seq+1)
		now = newPageVersion(v.node.State(), id)
		switch {
		case ctx.Err() != nil:
			return errors.Is(ctx.Err(), context.DeadlineExceeded)
		case err != nil:
			return false
		case id == "" || now.effectSize != current.effectSize:
			return true
		}
	}
}
