package guard

import (
	"context"
	"time"
)

// isNext reports whether the write has an open call, and no other write comes before it (invariant
// G4). It runs under guard.mu.
func (w *write) isNext() bool {
	if len(w.calls) == 0 {
		return false
	}
	if w.g.running != nil {
		return w.g.running == w
	}
	return w.g.line[0] == w
}

// takeTurn returns the write's newest call if the write is next, and then keeps the others waiting.
func (w *write) takeTurn(s stage) *call {
	w.g.mu.Lock()
	defer w.g.mu.Unlock()
	if !w.isNext() || w.ctx.Err() != nil {
		return nil
	}
	w.g.running, w.stage = w, s
	return w.calls[len(w.calls)-1]
}

// endTurn runs under guard.mu.
func (w *write) endTurn() {
	if w.g.running == w {
		w.g.running = nil
		w.g.wakeNext()
	}
}

func (g *guard) wakeNext() {
	if g.running == nil && len(g.line) > 0 {
		g.line[0].wake()
	}
}

// wake makes the write's goroutine check again what it is waiting for.
func (w *write) wake() {
	select {
	case w.woken <- struct{}{}:
	default:
	}
}

// sleep waits until the write is woken, for at most d. It returns false if ctx is done.
func (w *write) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-w.woken:
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// await waits until a condition, which it evaluates under guard.mu, is true. It returns false if ctx
// is done first.
func (w *write) await(ctx context.Context, condition func() bool) (isMet bool) {
	for ctx.Err() == nil {
		if w.g.locked(func() { isMet = condition() }); isMet {
			return true
		}
		w.sleep(ctx, time.Hour)
	}
	return false
}
