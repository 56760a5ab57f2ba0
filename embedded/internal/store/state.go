package store

import (
	"context"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// NewestState returns the ledger's state or the projection's state, whichever is newer. On a
// standby, either can lag behind the other.
func (s *Store) NewestState() *aggregate.State {
	decided, projected := s.ledger.State(), s.Projection.State()
	if projected.Seq() > decided.Seq() {
		return projected
	}
	return decided
}

// CurrentState waits for the projection to catch up with the log, and then returns its state.
func (s *Store) CurrentState(ctx context.Context) (*aggregate.State, error) {
	o, err := s.ledger.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
	if err == nil {
		err = s.Projection.AwaitPosition(ctx, events.Position{Seq: o.State.Seq()})
	}
	if err != nil {
		return nil, err
	}
	return s.Projection.State(), nil
}

// AwaitEndOfLog blocks until the projection contains every entry that is in the log now.
func (s *Store) AwaitEndOfLog(ctx context.Context) error {
	last, err := s.Log.Last(ctx)
	if err != nil {
		return err
	}
	return s.Projection.AwaitPosition(ctx, events.Position{Seq: last})
}

// LastSeq returns the log's last sequence number, waiting at most d.
func (s *Store) LastSeq(d time.Duration) (uint64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return s.Log.Last(ctx)
}

// Acknowledged returns the sequence number of the last entry that any node may have acknowledged to
// a caller. If the log does not respond, it returns the last sequence number that this node knows
// of. While the log is untrusted, it returns 0, because no new entries are acknowledged in that
// state.
func (s *Store) Acknowledged() uint64 {
	if s.ledger.Distrusted() != "" {
		return 0
	}
	seq := s.ledger.State().Seq()
	if !s.isShared {
		return seq
	}
	for range 2 { // retry once, in case this process stalled and missed the reply
		if last, err := s.LastSeq(time.Second); err == nil {
			return max(seq, last)
		}
	}
	return seq
}

// Omissions returns the reason why any answer from this node's log may be incomplete, if there is one.
func (s *Store) Omissions() []wire.Omission {
	if s.ledger.Distrusted() == "" {
		return nil
	}
	return []wire.Omission{wire.OmitsUntrusted}
}
