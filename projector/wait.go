package projector

import (
	"cmp"
	"context"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// waiters tracks the goroutines that are waiting for an effect to change or for a log position to
// be applied. Each waiter is notified through a channel with capacity 1.
type waiters struct {
	mu        sync.Mutex
	effects   map[events.EffectID]map[chan struct{}]struct{}
	positions map[chan struct{}]uint64 // the sequence number that each waiter is waiting for
	applied   chan struct{}            // closed by the next entry; nil if there are no waiters
}

func (w *waiters) watchEffect(id events.EffectID) (woken <-chan struct{}, leave func()) {
	ch := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.effects == nil {
		w.effects = map[events.EffectID]map[chan struct{}]struct{}{}
	}
	if w.effects[id] == nil {
		w.effects[id] = map[chan struct{}]struct{}{}
	}
	w.effects[id][ch] = struct{}{}
	return ch, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if delete(w.effects[id], ch); len(w.effects[id]) == 0 {
			delete(w.effects, id)
		}
	}
}

func (w *waiters) watchEntry(seq uint64) (woken <-chan struct{}, leave func()) {
	ch := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.positions == nil {
		w.positions = map[chan struct{}]uint64{}
	}
	w.positions[ch] = seq
	return ch, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.positions, ch)
	}
}

// wake notifies the goroutines that are waiting for the given entries, or for the effects that
// those entries refer to (invariant P8). The caller must have published the new state first.
func (w *waiters) wake(entries []events.Stored) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.applied != nil {
		close(w.applied)
		w.applied = nil
	}
	for ch, want := range w.positions {
		if want <= entries[len(entries)-1].Seq {
			signal(ch)
		}
	}
	if len(w.effects) == 0 {
		return
	}
	for i := range entries {
		for j := range entries[i].Events {
			for _, id := range entries[i].Events[j].Effects() {
				w.wakeEffect(id)
			}
		}
	}
}

func (w *waiters) wakeEffect(id events.EffectID) {
	for ch := range w.effects[id] {
		signal(ch)
	}
}

func signal(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default: // a signal is already pending
	}
}

// Await blocks until `done` returns true for an effect. The `seen` argument is an earlier view of
// that effect, obtained from the projection or the writer, and the result is never older than
// `seen`. If ctx is done first, Await returns the current view along with the context's error.
//
// If the ledger or an operator has retried the effect, Await continues with that attempt.
func (p *Projection) Await(ctx context.Context, seen *wire.Effect, done func(*wire.Effect) bool) (*wire.Effect, error) {
	for {
		v, err := p.awaitAttempt(ctx, seen, done)
		if err != nil || v.LatestAttempt == "" {
			return v, err
		}
		state := p.State().Reading()
		later := state.RetriedAs(v.Tenant, v.RunID, v.CausalID)
		if later == "" {
			return v, state.Unread()
		}
		seen, err = p.effectView(state, later)
		if seen == nil {
			return v, err
		}
	}
}

func (p *Projection) awaitAttempt(ctx context.Context, seen *wire.Effect, done func(*wire.Effect) bool) (*wire.Effect, error) {
	woken, leave := p.waiters.watchEffect(seen.EffectID)
	defer leave()
	for v := seen; ; {
		var err error
		if !p.isUnchanged(v) || done(v) {
			v, err = p.latestEffectView(seen)
		}
		if err != nil || done(v) {
			return v, err
		}
		select {
		case <-woken:
		case <-p.done:
			return v, ErrClosed
		case <-ctx.Done():
			v, err := p.latestEffectView(seen)
			if err == nil && !done(v) {
				err = ctx.Err()
			}
			return v, err
		}
	}
}

// isUnchanged reports whether `seen` is an up-to-date view of an admitted effect. Comparing
// positions is enough, because the view of an admitted effect changes only when a new event is
// applied, and not as time passes.
func (p *Projection) isUnchanged(seen *wire.Effect) bool {
	state := p.State()
	if seen.State != wire.StateAdmitted || !state.InMemory(seen.EffectID) {
		return false
	}
	e := state.Effect(seen.EffectID)
	return e != nil && !seen.Position.Less(e.Position)
}

// latestEffectView returns the current view of an effect. If the projection has not caught up with
// `seen` yet, it returns `seen` instead. The store's rows are read only if the effect has been
// collected.
func (p *Projection) latestEffectView(seen *wire.Effect) (*wire.Effect, error) {
	state := p.State()
	if state.Head().Last.Less(seen.Position) {
		return seen, nil
	}
	v, err := p.effectView(state, seen.EffectID)
	return cmp.Or(v, seen), err
}

// effectView returns the view of a live or collected effect, or nil.
func (p *Projection) effectView(state *aggregate.State, id events.EffectID) (*wire.Effect, error) {
	if e := state.Effect(id); e != nil {
		return state.View(e, p.now(state)), nil
	}
	c, err := p.findCollectedRecord(state, id)
	if err != nil || c == nil {
		return nil, err
	}
	return state.CollectedView(c), nil
}

// Applied returns a channel that is closed when the next entry has been applied.
func (p *Projection) Applied() <-chan struct{} {
	w := &p.waiters
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.applied == nil {
		w.applied = make(chan struct{})
	}
	return w.applied
}

// AwaitPosition blocks until the entry at the given position has been applied.
func (p *Projection) AwaitPosition(ctx context.Context, at events.Position) error {
	if p.State().Seq() >= at.Seq {
		return nil
	}
	woken, leave := p.waiters.watchEntry(at.Seq)
	defer leave()
	if p.State().Seq() >= at.Seq {
		return nil
	}
	select {
	case <-woken:
		return nil
	case <-p.done:
		return ErrClosed
	case <-ctx.Done():
		if p.State().Seq() >= at.Seq { // the entry was applied just as ctx ended
			return nil
		}
		return ctx.Err()
	}
}
