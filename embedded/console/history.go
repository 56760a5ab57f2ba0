package console

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// A pastState is the ledger state at a past position or time. The state is computed by folding the
// log in the background.
type pastState struct {
	at    string // the position or time, as it appears in URLs
	point replay.Point
	// isFromLog keeps the replay from starting at a checkpoint.
	isFromLog bool
	trial     *replay.Trial // set when testing a candidate policy against the whole log
	folded    atomic.Uint64 // number of entries folded so far
	ready     chan struct{}
	then      replay.Moment // valid once ready is closed, if err is nil
	found     *wire.Retrial // result of the trial
	shown     atomic.Bool   // the trial's result has been displayed
	err       error
	lastUsed  atomic.Int64 // time of the last request, in Unix nanoseconds
}

// Progress returns the percentage of the log that has been folded.
func (m *pastState) Progress(of uint64) int64 {
	return min(99, percent(int64(m.folded.Load()), int64(of)))
}

// At returns the position or time of the past state, as it appears in URLs.
func (m *pastState) At() string { return m.at }

// Time returns the ledger time of the past state.
func (m *pastState) Time() events.Instant { return m.then.Time }

// Position returns the position of the last folded event.
func (m *pastState) Position() events.Position { return m.then.Position() }

// Start returns the position of the checkpoint at which the replay started, or zero.
func (m *pastState) Start() events.Position { return m.then.Start() }

// Limits on the cache of past states. Each one is a complete ledger state with its own
// temporary store.
const (
	maxPastStates = 2
	// a past state is evicted after being unused for this long
	pastStateIdleTimeout = 10 * time.Minute
	// provisionalTTL is how long a past state stays cached if new log entries could still change
	// it. The TTL is long enough for a waiting client to fetch the result.
	provisionalTTL    = 10 * time.Second
	progressPageDelay = 300 * time.Millisecond
)

// history computes the past states that users request by replaying the log, and caches them. It
// runs only one replay at a time. On a long log, the replay sleeps half of the time to limit its
// CPU usage.
type history struct {
	node    Node
	home    *home.Home // has the node's checkpoints; may be nil
	logger  *slog.Logger
	now     func() time.Time
	ctx     context.Context
	folding sync.Mutex

	mu    sync.Mutex
	cache []*pastState // least recently used first
}

// getOrCreatePastState returns the cached past state for the given position or time. On a cache
// miss, it creates a new one and initializes it by calling initMoment. The returned state may not
// be ready yet.
func (h *history) getOrCreatePastState(at string, initMoment func(*pastState)) *pastState {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.cache, func(m *pastState) bool { return m.at == at })
	var m *pastState
	if i >= 0 {
		m = h.cache[i]
		h.cache = slices.Delete(h.cache, i, i+1)
	} else {
		m = &pastState{at: at, ready: make(chan struct{})}
		initMoment(m)
		go h.replayLog(m)
		if len(h.cache) == maxPastStates {
			h.cache = slices.Delete(h.cache, 0, 1)
		}
	}
	m.lastUsed.Store(h.now().UnixNano())
	h.cache = append(h.cache, m)
	return m
}

// isCached reports whether m is still in the cache and the console is still open.
func (h *history) isCached(m *pastState) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Contains(h.cache, m) && h.ctx.Err() == nil
}

// errEvicted is the error that aborts a replay when the past state that it is computing has been
// evicted from the cache.
var errEvicted = errors.New("this replay of the log was canceled to free resources for other replays; reload the page")

func (h *history) replayLog(m *pastState) {
	defer close(m.ready)
	h.folding.Lock()
	defer h.folding.Unlock()
	defer func() {
		// Cache the result only briefly if the replay failed, or if the requested time is in the
		// future, in which case later entries could still change the result.
		if m.err != nil || m.then.Time > h.node.Now() {
			time.AfterFunc(provisionalTTL, func() { h.evict(m) })
		}
	}()
	m.err = h.foldFromCheckpoint(m)
	_, isBeyond := errors.AsType[*replay.BeyondError](m.err)
	if m.err != nil && !isBeyond && !errors.Is(m.err, errEvicted) {
		fold := replay.New(m.point)
		if m.trial != nil {
			fold = m.trial.Fold
		}
		h.attachScratchStore(m, fold, home.ScratchStore())
		m.err = h.foldEntries(m, fold, 1)
	}
	if m.err != nil {
		return
	}
	if m.trial != nil {
		m.found = m.trial.Result(m.then)
	}
	time.AfterFunc(pastStateIdleTimeout, func() { h.evictWhenIdle(m) })
}

var errNoCheckpoint = errors.New("no checkpoint can be used")

func (h *history) foldFromCheckpoint(m *pastState) error {
	if h.home == nil || m.isFromLog || m.trial != nil {
		return errNoCheckpoint
	}
	start, scratch, err := h.home.OpenCheckpoint(h.ctx, h.node, m.point)
	if err != nil {
		h.logUnusableCheckpoint(err)
	}
	if start == nil {
		return errNoCheckpoint
	}
	fold := replay.NewFrom(start, m.point)
	h.attachScratchStore(m, fold, scratch)
	return h.foldEntries(m, fold, start.State().Seq()+1)
}

func (h *history) logUnusableCheckpoint(cause error) {
	h.logger.Warn("replaying the whole log for a past state, because a checkpoint cannot be used", "error", cause)
}

// foldEntries passes the entries from `first` on to the fold, and sets m.then.
func (h *history) foldEntries(m *pastState, fold *replay.Fold, first uint64) error {
	for next := first; !fold.Done(); {
		if !h.isCached(m) {
			return errEvicted
		}
		began := time.Now()
		entries, err := h.node.Read(h.ctx, next, 0)
		for i := range entries {
			if err == nil && !fold.Done() {
				err = fold.Entry(&entries[i])
			}
			next = entries[i].Seq + 1
		}
		if err != nil {
			return err
		}
		if len(entries) == 0 {
			break
		}
		m.folded.Store(next - 1)
		if next-first > 10_000 { // in a long replay, leave CPU time for the ledger
			time.Sleep(time.Since(began))
		}
	}
	moments, err := fold.Moments()
	if err == nil {
		m.then = moments[0]
	}
	return err
}

// discardUnreadable drops a past state whose records cannot be read. If it came from a checkpoint, a replay of
// the whole log takes its place, and discardUnreadable returns true.
func (h *history) discardUnreadable(m *pastState, cause error) (isReplaced bool) {
	h.evict(m)
	if m.Start().IsZero() {
		return false
	}
	h.logUnusableCheckpoint(cause)
	h.getOrCreatePastState(m.at, func(next *pastState) { next.point, next.isFromLog = m.point, true })
	return true
}

// attachScratchStore configures `fold` to evict terminal records to a scratch store. The store is
// closed when m is garbage-collected.
func (h *history) attachScratchStore(m *pastState, fold *replay.Fold, scratch *projector.Scratch) {
	fold.Relieve = scratch.Relieve
	stop := context.AfterFunc(h.ctx, func() { _ = scratch.Close() })
	runtime.AddCleanup(m, func(s *projector.Scratch) {
		go func() { // cleanups must not block on disk I/O
			stop()
			_ = s.Close()
		}()
	}, scratch)
}

// evictWhenIdle evicts m once it has been unused for pastStateIdleTimeout.
func (h *history) evictWhenIdle(m *pastState) {
	idle := time.Duration(h.now().UnixNano() - m.lastUsed.Load())
	if idle < pastStateIdleTimeout && h.ctx.Err() == nil {
		time.AfterFunc(pastStateIdleTimeout-idle, func() { h.evictWhenIdle(m) })
		return
	}
	h.evict(m)
}

// evict evicts m, so that the next request for it replays the log again.
func (h *history) evict(m *pastState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.cache = slices.DeleteFunc(h.cache, func(k *pastState) bool { return k == m })
}

// loadPastState loads the past state that the "at" parameter specifies, if any. It returns false if
// it has already written a response, for example because the replay is still running or the
// requested position does not exist.
func (v *userRequest) loadPastState() bool {
	at := v.r.URL.Query().Get("at")
	if at == "" || v.r.Method != http.MethodGet {
		return true
	}
	if !v.canReadLog() {
		v.renderRefusal(newLogForbiddenError())
		return false
	}
	exact, err := absoluteTime(at, v.wallNow(), time.UTC)
	if err != nil {
		v.renderRefusal(wire.FieldError(wire.InvalidRequest, "at", err.Error()))
		return false
	}
	point, err := replay.ParsePoint(exact)
	if err != nil {
		v.renderRefusal(wire.FieldError(wire.InvalidRequest, "at", "must be a log position such as 1042, a duration such as 30m or 7d, "+
			"a date such as 2026-01-31, or a time such as 2026-01-31T08:00"))
		return false
	}
	if exact != at { // redirect to an absolute time, so that a reload shows the same state
		q := v.r.URL.Query()
		q.Set("at", exact)
		v.redirect(samePageURL(v.r, q.Encode()))
		return false
	}
	if wall, err := events.ParseTime(exact); err == nil {
		point = replay.AsOf(v.clock().LedgerTime(wall))
	}
	m := v.history.getOrCreatePastState(at, func(m *pastState) { m.point = point })
	select {
	case <-m.ready:
	case <-time.After(progressPageDelay):
		v.render(v.w, http.StatusOK, "replaying", &page{Title: "Reading the log", userRequest: v, Body: m.Progress(v.node.State().Seq())})
		return false
	}
	if m.err != nil {
		v.renderRefusal(wire.FieldError(wire.InvalidRequest, "at", m.err.Error()))
		return false
	}
	v.past = m
	return true
}

// internalLinkPattern matches a page's internal links. User-supplied text cannot match, because
// quotes in such text are escaped.
var internalLinkPattern = regexp.MustCompile(`(<a [^>]*?href="/[^"?]*)(\?)?([^"]*")`)

// addAtParamToLinks adds the "at" parameter to a page's internal links.
func addAtParamToLinks(text []byte, at string) []byte {
	return internalLinkPattern.ReplaceAllFunc(text, func(link []byte) []byte {
		parts := internalLinkPattern.FindSubmatch(link)
		out := append(slices.Clone(parts[1]), "?at="+url.QueryEscape(at)...)
		if len(parts[2]) > 0 {
			out = append(out, "&amp;"...)
		}
		return append(out, parts[3]...)
	})
}
