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
	"github.com/effectd/effectd/events/wire"
)

// minOrphanAge is the age after which an unreferenced payload is safe to remove, because its
// request has long since completed or been abandoned.
const minOrphanAge = time.Hour

// Shred overwrites an effect's stored responses and protected payload, if any. It reports whether
// there was anything to overwrite. The caller must first check that the payload is no longer needed
// (invariant S5).
func (s *Store) Shred(ctx context.Context, e *aggregate.Effect, by events.Actor, reason string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	found, err := s.responses.shred(ctx, e)
	if found {
		s.log.Info("a stored response was shredded", "effect_id", e.ID, "by", by, "reason", reason)
	}
	if err != nil || e.Prepared.PayloadRef == "" {
		return found, err
	}
	at, err := s.attach(ctx)
	if err != nil {
		return false, err
	}
	m, err := at.read(ctx, e.Prepared.PayloadRef)
	if errors.Is(err, ErrGone) {
		return found, nil
	}
	if err != nil {
		return false, err
	}
	if err := at.stream.SecureDeleteMsg(ctx, m.Sequence); err != nil {
		return false, fmt.Errorf("shred: %w", err)
	}
	s.log.Info("a protected payload was shredded", "effect_id", e.ID, "by", by, "reason", reason)
	return true, nil
}

// IsGone reports whether an effect has a protected payload that provably no longer exists.
func (s *Store) IsGone(ctx context.Context, e *aggregate.Effect) bool {
	if e.Prepared.PayloadRef == "" {
		return false
	}
	_, err := s.unseal(ctx, e)
	return errors.Is(err, ErrGone)
}

// Tidy removes payloads that are no longer needed. A payload is removed if its effect finished at
// least `keep` ago, if its effect has been garbage-collected, or if its request never produced an
// event. It stays while its step needs attention and an operator can retry it.
//
// The `now` callback must return a state that is up to date with the log at the time of the call.
func (s *Store) Tidy(ctx context.Context, keep time.Duration, now func(context.Context) (*aggregate.State, events.Instant, error)) (gone int, err error) {
	at, err := s.attach(ctx)
	if err != nil {
		return 0, err
	}
	refs, err := s.listSubjects(ctx)
	if err != nil || len(refs) == 0 {
		return 0, err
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
		needed[ref] = needed[ref] || !e.State.Terminal() || e.Polling != nil || e.UpdatedAt.Add(keep) > instant || state.AwaitsOperatorRetry(e, instant)
	})
	if err := state.Unread(); err != nil {
		return 0, err
	}
	maps.DeleteFunc(refs, func(ref string, _ bool) bool { return needed[ref] })
	s.orphans.startTidyPass()
	for ref, over := range refs {
		m, err := at.read(ctx, ref)
		if errors.Is(err, ErrGone) || err == nil && !over && events.InstantOf(m.Time).Add(minOrphanAge) > state.Head().Clock.WallTime(instant) {
			continue
		}
		if err != nil {
			return gone, err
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

// listSubjects lists the subjects of all payloads.
func (s *Store) listSubjects(ctx context.Context) (map[string]bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	// Use a separate stream handle, because Info modifies the handle without a lock.
	stream, err := s.js.Stream(ctx, wire.PayloadStream)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAway, err)
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(wire.PayloadPrefix+">"))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrAway, err)
	}
	out := make(map[string]bool, len(info.State.Subjects))
	for subject := range info.State.Subjects {
		out[subject] = false
	}
	return out, nil
}
