package projector

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// startAwait runs Await in a goroutine and returns a channel for its result.
func startAwait(ctx context.Context, p *Projection, seen *wire.Effect, done func(*wire.Effect) bool) <-chan *wire.Effect {
	out := make(chan *wire.Effect, 1)
	go func() {
		v, _ := p.Await(ctx, seen, done)
		out <- v
	}()
	return out
}

func isTerminalEffect(v *wire.Effect) bool { return v.State.Terminal() }

// newPreparedEffectView returns a view of a prepared effect, as the writer would report it at the
// entry with the given sequence number.
func newPreparedEffectView(id events.EffectID, seq int) *wire.Effect {
	return &wire.Effect{EffectID: id, State: wire.StatePrepared, Position: events.Position{Seq: uint64(seq)}}
}

// Await can be called before the projection has applied the effect's first event. It returns the
// first view of the effect that satisfies the condition.
func TestAwaitReturnsFirstMatchingState(t *testing.T) {
	w := newSimulatedLedger(t)
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	before := len(w.entries)
	id := w.createSettledEffect()
	seen := newPreparedEffectView(id, before+1)
	got := startAwait(context.Background(), p, seen, isTerminalEffect)
	claimed := startAwait(context.Background(), p, seen, func(v *wire.Effect) bool { return v.State == wire.StateDispatched })
	mustApply(t, p, w.entries[before:before+2]...)
	if v := <-claimed; v == nil || v.State != wire.StateDispatched {
		t.Fatalf("%+v", v)
	}
	mustApply(t, p, w.entries[before+2:]...)
	if v := <-got; v == nil || v.State != wire.StateSettled || v.Position != p.State().Head().Last {
		t.Errorf("%+v", v)
	}
}

// When its context is done, Await returns the current state.
func TestAwaitReturnsWhenContextIsDone(t *testing.T) {
	w := newSimulatedLedger(t)
	p := newTestProjection(t)
	id := w.createAdmittedEffect()
	mustApply(t, p, w.entries...)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	last := len(w.entries)
	v, err := p.Await(ctx, newPreparedEffectView(id, last), isTerminalEffect)
	if !errors.Is(err, context.Canceled) || v.State != wire.StateAdmitted {
		t.Error(v, err)
	}
	// Await never returns a view older than the one supplied by the writer.
	for _, seen := range []*wire.Effect{newPreparedEffectView(id, last+1), newPreparedEffectView("01LATER", last+1)} {
		if v, err := p.Await(ctx, seen, isTerminalEffect); !errors.Is(err, context.Canceled) || v != seen {
			t.Error(v, err)
		}
	}
	if err := p.AwaitPosition(ctx, events.Position{Seq: 100}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if len(p.waiters.effects) != 0 || len(p.waiters.positions) != 0 {
		t.Error("a waiter is still registered")
	}
}

// Applying an entry wakes only the goroutines that are waiting for that entry's position or for one
// of its effects (invariant P8).
func TestWakesOnlyAffectedWaiters(t *testing.T) {
	w := newSimulatedLedger(t)
	a, b := w.createAdmittedEffect(), w.createAdmittedEffect()
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	wokenA, leaveA := p.waiters.watchEffect(a)
	wokenB, leaveB := p.waiters.watchEffect(b)
	wokenNext, leaveNext := p.waiters.watchEntry(uint64(len(w.entries)) + 1)
	wokenLater, leaveLater := p.waiters.watchEntry(uint64(len(w.entries)) + 2)
	defer func() { leaveA(); leaveB(); leaveNext(); leaveLater() }()
	w.mustExecute(w.newClaimCommand(a))
	mustApply(t, p, w.entries[len(w.entries)-1])
	if len(wokenA) != 1 || len(wokenB) != 0 || len(wokenNext) != 1 || len(wokenLater) != 0 {
		t.Error(len(wokenA), len(wokenB), len(wokenNext), len(wokenLater))
	}
}

// Await still returns a result if the effect is collected while the caller is waiting.
func TestAwaitReturnsCollectedEffect(t *testing.T) {
	w := newSimulatedLedger(t)
	id := w.createSettledEffect()
	p := newTestProjection(t)
	mustApply(t, p, w.entries...)
	// The condition inspects only the view that it is given, because the live state may already
	// have advanced further.
	collected := func(v *wire.Effect) bool { return v.Operation == "" }
	got := startAwait(context.Background(), p, newPreparedEffectView(id, len(w.entries)), collected)
	w.at = w.at.Add(200 * time.Hour)
	w.mustExecute(aggregate.Collect{Limit: 10})
	mustApply(t, p, w.entries[len(w.entries)-1])
	if v := <-got; v == nil || v.State != wire.StateSettled || v.Outcome != events.OutcomeSucceeded || v.Operation != "" {
		t.Errorf("%+v", v)
	}
}
