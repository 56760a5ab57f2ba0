package console

import (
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
	"github.com/effectd/effectd/events/wait"
)

// followers are the pages that are open and follow the ledger. All of them together take a small
// part of the machine: the more there are, and the more each costs, the seldomer each is told to
// read itself again.
type followers struct {
	mu   sync.Mutex
	open int
	cost time.Duration // of reading a page again, as it was lately
}

const (
	soonest = time.Second // between two readings of a page
	// then a page is read again though nothing has happened: its times are old, and a proxy soon
	// takes the connection for dead
	latest  = 45 * time.Second
	share   = 0.02                 // of one processor, for a few pages
	many    = 200                  // pages take half of that
	guessed = 5 * time.Millisecond // for a reading, before any is measured
	look    = 200 * time.Millisecond
)

func (f *followers) join(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.open += n
}

// took notes what reading a page again has cost.
func (f *followers) took(d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cost == 0 {
		f.cost = d
	}
	f.cost = (7*f.cost + d) / 8
}

// pace is how long a page waits between two readings. No two pages wait equally long, so that they
// do not come all at once.
func (f *followers) pace() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	cost := f.cost
	if cost == 0 {
		cost = guessed
	}
	open := float64(f.open)
	return max(soonest, time.Duration((0.5+rand.Float64())*open*(1+open/many)*float64(cost)/share))
}

// again reports a page that is read because something has changed.
func again(r *http.Request) bool { return r.Header.Get("X-Live") != "" }

// live tells an open page when to read itself again: when the log has gone on or, with the name of
// an effect, when that has changed. The parameter "after" is the last entry that the page was made
// from.
func (v *visit) live() {
	out, ok := v.w.(http.Flusher)
	if !ok {
		return
	}
	v.w.Header().Set("Content-Type", "text/event-stream")
	v.w.Header().Set("X-Accel-Buffering", "no") // nginx would keep the words until there are many
	v.followers.join(1)
	defer v.followers.join(-1)
	ctx, cancel := context.WithCancel(v.r.Context())
	defer cancel()
	defer context.AfterFunc(v.ctx, cancel)()
	id := events.EffectID(v.r.URL.Query().Get("effect"))
	say := func(format string, args ...any) { _, _ = fmt.Fprintf(v.w, format, args...); out.Flush() }
	say("retry: 2000\n: the ledger is at %d\n\n", v.seq)
	has := markOf(v.node.State(), id)
	after, err := strconv.ParseUint(v.r.URL.Query().Get("after"), 10, 64)
	missed := err == nil && after < has.seq // while the page was loaded, or had no connection (C9)
	for last := time.Now(); missed || v.changes(ctx, id, has); last, missed = time.Now(), false {
		// the session may be over
		if !wait.For(ctx, v.followers.pace()-time.Since(last)) || v.visit(v.w, v.r) == nil {
			return
		}
		has = markOf(v.node.State(), id) // before the page is told: what it reads then is no older
		say("data: %d\n\n", has.seq)
	}
}

// mark is how much of the ledger a page has at least.
type mark struct {
	seq uint64
	// written is how long the events of its effect are: it grows with each of them. 0 if there is
	// no such effect.
	written int64
}

func markOf(s *aggregate.State, id events.EffectID) mark {
	m := mark{seq: s.Seq()}
	if e := s.Effect(id); e != nil {
		m.written = e.Size
	}
	return m
}

// changes waits until there is something new to read, or for long enough; false when nobody reads
// any more.
func (v *visit) changes(ctx context.Context, id events.EffectID, has mark) bool {
	ctx, cancel := context.WithTimeout(ctx, latest)
	defer cancel()
	for now := has; ; wait.For(ctx, look) {
		err := v.node.Await(ctx, now.seq+1)
		now = markOf(v.node.State(), id)
		switch {
		case ctx.Err() != nil:
			return errors.Is(ctx.Err(), context.DeadlineExceeded)
		case err != nil:
			return false
		case id == "" || now.written != has.written:
			return true
		}
	}
}
