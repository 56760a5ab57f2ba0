package sealed

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Shred erases an effect's stored responses and protected payload, if any. It reports whether
// there was anything to erase. The caller must first check that the payload is no longer needed
// (invariant S5). Unless it returns an error, no earlier call has left a part behind.
func (s *Store) Shred(ctx context.Context, e *aggregate.Effect, by events.Actor, reason string) (found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	x, err := s.beginErasure(ctx, e)
	if err != nil {
		return false, err
	}
	found, err = s.responses.remove(ctx, e, x.erase)
	if found {
		s.log.Info("a stored response was shredded", "effect_id", e.ID, "by", by, "reason", reason)
	}
	if err != nil {
		return found, err
	}
	hadPayload, err := s.shredPayload(ctx, e, x)
	if err != nil {
		return found, err
	}
	hadRemains, err := x.finish(ctx, hadPayload)
	if hadPayload {
		s.log.Info("a protected payload was shredded", "effect_id", e.ID, "by", by, "reason", reason)
	}
	if hadRemains {
		s.log.Info("the remains of deleted data were shredded", "effect_id", e.ID, "by", by, "reason", reason)
	}
	return found || hadPayload || hadRemains, err
}

func (s *Store) shredPayload(ctx context.Context, e *aggregate.Effect, x *erasure) (found bool, _ error) {
	if e.Prepared.PayloadRef == "" {
		return false, nil
	}
	s.recent.take(e.Prepared.PayloadRef)
	at, err := s.attach(ctx)
	if err != nil {
		return false, err
	}
	m, err := at.read(ctx, e.Prepared.PayloadRef)
	if err == nil {
		err = x.erase(at.stream, ctx, m.Sequence)
	}
	if errors.Is(err, ErrGone) {
		return false, nil
	}
	return err == nil, err
}

// IsGone reports whether an effect has a protected payload that provably no longer exists.
func (s *Store) IsGone(ctx context.Context, e *aggregate.Effect) bool {
	if e.Prepared.PayloadRef == "" {
		return false
	}
	_, err := s.unseal(ctx, e)
	return errors.Is(err, ErrGone)
}
