package sealed

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Shred erases an effect's stored responses and protected payload, if any. It reports whether
// there was anything to erase. The caller must first check that the payload is no longer needed
// (invariant S5).
func (s *Store) Shred(ctx context.Context, e *aggregate.Effect, by events.Actor, reason string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	found, err := s.responses.remove(ctx, e, jetstream.Stream.SecureDeleteMsg)
	if found {
		s.log.Info("a stored response was shredded", "effect_id", e.ID, "by", by, "reason", reason)
	}
	if err != nil || e.Prepared.PayloadRef == "" {
		return found, err
	}
	s.recent.take(e.Prepared.PayloadRef)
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
