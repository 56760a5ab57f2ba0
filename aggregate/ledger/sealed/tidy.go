package sealed

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// defaultTidyBatch is the number of payloads that [Store.Tidy] examines at a time, which bounds its memory.
const defaultTidyBatch = 10_000

// A stateReader returns a state that is up to date with the log, and the ledger time.
type stateReader = func(context.Context) (*aggregate.State, events.Instant, error)

// Tidy removes payloads that are no longer needed. A payload is removed if its effect finished at
// least `keep` ago, if its effect has been garbage-collected, or if its request never produced an
// event. It stays while its step needs attention and an operator can retry it.
//
// In a large store, one call examines the payloads that are older than `keep`, and one batch of the others.
//
// The `now` callback must return a state that is up to date with the log at the time of the call.
func (s *Store) Tidy(ctx context.Context, keep time.Duration, now stateReader) (gone int, err error) {
	at, err := s.attach(ctx)
	if err != nil {
		return 0, err
	}
	s.orphans.startTidyPass()
	refs, isWhole, err := s.listSubjects(ctx)
	switch {
	case err != nil:
		return 0, err
	case isWhole:
		return s.removeUnneeded(ctx, at, refs, keep, now)
	}
	return s.tidyInBatches(ctx, at, keep, now)
}

func (s *Store) tidyInBatches(ctx context.Context, at *streamAndKey, keep time.Duration, now stateReader) (gone int, _ error) {
	state, instant, err := now(ctx)
	if err != nil {
		return 0, err
	}
	tidy := func(from uint64, before events.Instant) (next uint64, _ error) {
		refs, next, err := s.readSubjects(ctx, from, before)
		if err != nil {
			return from, err
		}
		removed, err := s.removeUnneeded(ctx, at, refs, keep, now)
		gone += removed
		return next, err
	}
	for next, old := uint64(1), state.Head().Clock.WallTime(instant).Add(-keep); next != 0; {
		if next, err = tidy(next, old); err != nil {
			return gone, err
		}
	}
	next, err := tidy(max(1, s.tidyCursor.Load()), aggregate.Never)
	s.tidyCursor.Store(next)
	return gone, err
}

// readSubjects returns the subjects of one batch of the payloads that were stored before a time, and the
// sequence number at which the next batch begins, or zero.
func (s *Store) readSubjects(ctx context.Context, from uint64, before events.Instant) (refs map[string]bool, next uint64, _ error) {
	refs = map[string]bool{}
	for len(refs) < s.tidyBatch {
		reading, cancel := context.WithTimeout(ctx, apiTimeout)
		m, err := beside.AtLeader(reading, s.js, wire.PayloadStream, beside.Request{Seq: from, NextFor: ">"})
		cancel()
		switch {
		case errors.Is(err, jetstream.ErrMsgNotFound), err == nil && events.InstantOf(m.Time) >= before:
			return refs, 0, nil
		case err != nil:
			return nil, 0, fmt.Errorf("%w: %w", ErrAway, err)
		}
		refs[m.Subject], from = false, m.Sequence+1
	}
	return refs, from, nil
}

// removeUnneeded is [Store.Tidy] for the payloads with the given subjects.
func (s *Store) removeUnneeded(ctx context.Context, at *streamAndKey, refs map[string]bool, keep time.Duration, now stateReader) (gone int, _ error) {
	if len(refs) == 0 {
		return 0, nil
	}
	// Read the state only after listing the payloads. That way, a listed payload that is in use is
	// either referenced by the state or too recent to be removed as an orphan.
	state, instant, err := now(ctx)
	if err != nil {
		return 0, err
	}
	needed := map[string]bool{}
	state.EachSealed(refs, func(e *aggregate.Effect) {
		ref := e.Prepared.PayloadRef
		refs[ref] = true
		needed[ref] = needed[ref] || NeedsPayload(state, e, keep, instant)
	})
	if err := state.Unread(); err != nil {
		return 0, err
	}
	maps.DeleteFunc(refs, func(ref string, _ bool) bool { return needed[ref] })
	for ref, over := range refs {
		m, err := at.read(ctx, ref)
		if errors.Is(err, ErrGone) {
			continue
		}
		if err != nil {
			return gone, err
		}
		if !over && IsRecentOrphan(state, events.InstantOf(m.Time), instant) {
			continue
		}
		removed, err := s.orphans.remove(ref, func() error { return at.stream.SecureDeleteMsg(ctx, m.Sequence) })
		if err != nil {
			return gone, err
		}
		if removed {
			gone++
		}
	}
	return gone, nil
}

// orphanGuard tracks unreferenced payloads that a repeated request is about to reuse, so that the
// next call to [Store.Tidy] does not remove them.
type orphanGuard struct {
	mu          sync.Mutex
	now, before map[string]bool
}

func (g *orphanGuard) protect(ref string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.now == nil {
		g.now = map[string]bool{}
	}
	g.now[ref] = true
}

func (g *orphanGuard) startTidyPass() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now, g.before = nil, g.now
}

// remove calls f to remove an unreferenced payload, unless a repeated request is about to reuse
// that payload. It holds the lock while f runs, so a request that tries to reuse a payload during
// that time has to wait.
func (g *orphanGuard) remove(ref string, f func() error) (bool, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.now[ref] || g.before[ref] {
		return false, nil
	}
	return true, f()
}

// listSubjects returns the subjects of all payloads, or false if they exceed one batch.
func (s *Store) listSubjects(ctx context.Context) (refs map[string]bool, isWhole bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	// Use a separate stream handle, because Info modifies the handle without a lock.
	stream, err := s.js.Stream(ctx, wire.PayloadStream)
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", ErrAway, err)
	}
	if stream.CachedInfo().State.Msgs > uint64(s.tidyBatch) {
		return nil, false, nil
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(wire.PayloadPrefix+">"))
	if err != nil {
		return nil, false, fmt.Errorf("%w: %w", ErrAway, err)
	}
	refs = make(map[string]bool, len(info.State.Subjects))
	for subject := range info.State.Subjects {
		refs[subject] = false
	}
	return refs, true, nil
}
