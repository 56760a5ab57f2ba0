package console

import (
	"context"
	"errors"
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

// moment is the ledger at a point of its log, once it is folded up to there.
type moment struct {
	at     string // the point, as addresses name it
	point  replay.Point
	trial  *replay.Trial // of another policy, up to the end; else nil
	folded atomic.Uint64 // entries
	ready  chan struct{}
	then   replay.Moment // valid once ready, unless there is an err
	found  *wire.Retrial // of the trial
	shown  atomic.Bool   // the result of the trial, to somebody
	err    error
	wanted atomic.Int64 // when somebody has asked for it last, in nanoseconds
}

// Progress is how much of the log is folded, in percent.
func (m *moment) Progress(of uint64) int64 {
	return min(99, percent(int64(m.folded.Load()), int64(of)))
}

// At is the point, as addresses name it.
func (m *moment) At() string { return m.at }

// Time is the ledger time that is shown.
func (m *moment) Time() events.Instant { return m.then.Time }

// Position is that of the last event.
func (m *moment) Position() events.Position { return m.then.Position() }

// Bounds of what the past may cost: each moment is a ledger of its own, with a temporary store.
const (
	momentsKept = 2
	momentIdle  = 10 * time.Minute // after which one that nobody asks for is dropped
	// after which one is dropped that the log may change: long enough for who waits for it
	momentOpen = 10 * time.Second
	atOncePast = 300 * time.Millisecond
)

// history folds the log up to points that users ask for: one at a time, for half of the time.
type history struct {
	node    Node
	now     func() time.Time
	ctx     context.Context
	folding sync.Mutex

	mu   sync.Mutex
	kept []*moment // the one that was asked for last stands last
}

// moment is the one of a name, which begin prepares if it is new. It may not be ready yet.
func (h *history) moment(at string, begin func(*moment)) *moment {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.kept, func(m *moment) bool { return m.at == at })
	var m *moment
	if i >= 0 {
		m = h.kept[i]
		h.kept = slices.Delete(h.kept, i, i+1)
	} else {
		m = &moment{at: at, ready: make(chan struct{})}
		begin(m)
		go h.fold(m)
		if len(h.kept) == momentsKept {
			h.kept = slices.Delete(h.kept, 0, 1)
		}
	}
	m.wanted.Store(h.now().UnixNano())
	h.kept = append(h.kept, m)
	return m
}

// wants reports whether somebody may still ask for a moment.
func (h *history) wants(m *moment) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Contains(h.kept, m) && h.ctx.Err() == nil
}

// errLeft ends a fold that nobody waits for.
var errLeft = errors.New("somebody asked for other moments meanwhile: open the page again")

func (h *history) fold(m *moment) {
	defer close(m.ready)
	h.folding.Lock()
	defer h.folding.Unlock()
	defer func() {
		// what the log does not have yet, it may have soon
		if m.err != nil || m.then.Time > h.node.Now() {
			time.AfterFunc(momentOpen, func() { h.forget(m) })
		}
	}()
	fold := replay.New(m.point)
	if m.trial != nil {
		fold = m.trial.Fold
	}
	h.relieve(m, fold)
	for next := uint64(1); !fold.Done(); {
		if !h.wants(m) {
			m.err = errLeft
			return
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
			m.err = err
			return
		}
		if len(entries) == 0 {
			break
		}
		m.folded.Store(next - 1)
		if next > 10_000 { // a long log leaves the ledger its part of the machine
			time.Sleep(time.Since(began))
		}
	}
	moments, err := fold.Moments()
	if err != nil {
		m.err = err
		return
	}
	m.then = moments[0]
	if m.trial != nil {
		m.found = m.trial.Result(m.then)
	}
	time.AfterFunc(momentIdle, func() { h.drop(m) })
}

// relieve has a fold keep outside of memory what is over, until nobody has the moment any more.
func (h *history) relieve(m *moment, fold *replay.Fold) {
	scratch := home.ScratchStore()
	fold.Relieve = scratch.Relieve
	stop := context.AfterFunc(h.ctx, func() { _ = scratch.Close() })
	runtime.AddCleanup(m, func(s *projector.Scratch) {
		go func() { // the collector must not wait for a disk
			stop()
			_ = s.Close()
		}()
	}, scratch)
}

// drop forgets a moment that nobody has asked for lately.
func (h *history) drop(m *moment) {
	idle := time.Duration(h.now().UnixNano() - m.wanted.Load())
	if idle < momentIdle && h.ctx.Err() == nil {
		time.AfterFunc(momentIdle-idle, func() { h.drop(m) })
		return
	}
	h.forget(m)
}

// forget has the log read anew when somebody asks for the same moment again.
func (h *history) forget(m *moment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.kept = slices.DeleteFunc(h.kept, func(k *moment) bool { return k == m })
}

// travel takes the visit to the point that its address names. It reports false when it has answered
// otherwise: the log is still read, or there is no such point.
func (v *visit) travel() bool {
	at := v.r.URL.Query().Get("at")
	if at == "" || v.r.Method != http.MethodGet {
		return true
	}
	if !v.readsLog() {
		v.refuse(notReader())
		return false
	}
	point, exact, err := pointOf(at, v.node.Now())
	if err != nil {
		v.refuse(wire.FieldError(wire.InvalidRequest, "at", err.Error()))
		return false
	}
	if exact != at { // so that the page stays the same when it is read again
		q := v.r.URL.Query()
		q.Set("at", exact)
		v.goTo(v.r.URL.Path + "?" + q.Encode())
		return false
	}
	m := v.history.moment(at, func(m *moment) { m.point = point })
	select {
	case <-m.ready:
	case <-time.After(atOncePast):
		v.render(v.w, http.StatusOK, "traveling", &page{Title: "Reading the log", visit: v, Body: m.Progress(v.node.State().Seq())})
		return false
	}
	if m.err != nil {
		v.refuse(wire.FieldError(wire.InvalidRequest, "at", m.err.Error()))
		return false
	}
	v.past = m
	return true
}

// pointOf reads a position, a time, a time as a browser's form gives it, in UTC, or how long ago.
func pointOf(text string, now events.Instant) (point replay.Point, exact string, err error) {
	text = absolute(text, now)
	point, err = replay.ParsePoint(text)
	return point, text, err
}

// absolute is the time that people mean by how long ago, or by a time without its zone: UTC. Other
// text stays.
func absolute(text string, now events.Instant) string {
	if d, err := time.ParseDuration(text); err == nil && !digits.MatchString(text) {
		return now.Add(-d).String()
	}
	if !local.MatchString(text) {
		return text
	}
	if len(text) == len("2026-01-31T08:00") {
		text += ":00"
	}
	return text + "Z"
}

var (
	digits = regexp.MustCompile(`^[0-9.]+$`)
	local  = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?$`)
)

// links are those of a page to pages of the console; users' text has no quotes left in it.
var links = regexp.MustCompile(`(<a [^>]*?href="/[^"?]*)(\?)?([^"]*")`)

// stayThere has the links of a page lead to others of the same point.
func stayThere(text []byte, at string) []byte {
	return links.ReplaceAllFunc(text, func(link []byte) []byte {
		parts := links.FindSubmatch(link)
		out := append(slices.Clone(parts[1]), "?at="+url.QueryEscape(at)...)
		if len(parts[2]) > 0 {
			out = append(out, "&amp;"...)
		}
		return append(out, parts[3]...)
	})
}
