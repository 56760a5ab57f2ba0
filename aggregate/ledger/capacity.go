package ledger

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Capacity is how many bytes the log still took when it was measured, and what the
// writer had appended by then (see [Ledger.Appended]).
type Capacity struct{ Free, Appended int64 }

// What the log keeps free for work that it has taken already, in bytes.
const (
	entryBytes = 1 << 10   // of an entry beside its events
	endBytes   = 2 << 10   // of each effect that may still be refused, and why it was not admitted
	laterBytes = 16 << 10  // of each admitted effect: claim, result, a reconciliation
	spareBytes = 256 << 10 // of the ledger itself: take-overs, closed tasks

	collectedBytes = 32 // of each record that is collected
)

// noCapacity refuses a command that would begin new work when the log might then not
// take what the work it has already must still record: what is admitted can
// always be settled (W7).
func (l *Ledger) noCapacity(t *batch, c aggregate.Command) *wire.Error {
	if l.cfg.Capacity == nil {
		return nil
	}
	room := l.cfg.Capacity()
	left := room.Free - (l.appended.Load() - room.Appended) - int64(t.bytes) - entryBytes - Kept(t.branch)
	if left >= most(c) { // what it would begin need not be looked up
		return nil
	}
	if bytes, effects := begins(t.branch, c, t.at); bytes > 0 && left < bytes+effects*laterBytes {
		return wire.NewError(wire.CapacityExhausted, "the log is at its maximum size")
	}
	return nil
}

// most is more than a command can need.
func most(c aggregate.Command) int64 {
	const small = 64 << 10
	switch c := c.(type) {
	case aggregate.Prepare:
		return small + 2*int64(len(c.Request.Payload))
	case aggregate.Approve:
		return small + 2*int64(len(c.Signed.Statement))
	case aggregate.SettleByOperator:
		return small + 2*int64(len(c.Evidence.Named))
	default:
		return small
	}
}

// Kept is what the log keeps free for all that a state must still record.
func Kept(s *aggregate.State) int64 {
	return int64(s.Open())*endBytes + int64(s.Holding())*laterBytes + s.ResultSpace() + spareBytes
}

// begins is the most that a command which begins new work writes at once, and the
// effects that it admits; zero for any other command. Collection counts as one: it
// only makes room in the state, and in a full log there is no use for that.
func begins(s *aggregate.State, c aggregate.Command, at events.Instant) (bytes, effects int64) {
	const small = 8 << 10
	switch c := c.(type) {
	case aggregate.Prepare:
		known, retries := s.Repeated(c, at)
		if known == nil || retries {
			return small + 2*int64(len(c.Request.Payload)), 1
		}
		if e := s.Effect(known.EffectID); c.Admit && e != nil && e.State == wire.StatePermitted {
			return small, 1
		}
	case aggregate.Admit:
		if e := s.Effect(c.Request.EffectID); e != nil && e.Actor() == c.Actor() && e.State == wire.StatePermitted {
			return small, 1
		}
	case aggregate.Approve:
		if e := s.Effect(c.EffectID); e != nil && e.Tenant == c.Tenant && e.State == wire.StatePrepared {
			return small + 2*int64(len(c.Signed.Statement)+len(c.Signed.Batch)), 1
		}
	case aggregate.StartAttempt: // beyond those for which there is room in any case
		if e := s.Effect(c.EffectID); e != nil && e.Tenant == c.Tenant && (e.Accepted() || len(e.Attempts) >= aggregate.MaxAttempts) {
			return small, 0
		}
	case aggregate.AutoAttempt:
		if e := s.Effect(c.EffectID); e.Accepted() {
			return small + laterBytes, 0 // a poll, and the completion with its result
		}
	case aggregate.SettleByOperator:
		if e := s.Effect(c.EffectID); e != nil && e.Tenant == c.Tenant && e.Accepted() {
			return small + 2*int64(len(c.Evidence.Named)), 0
		}
	case aggregate.OpenTask:
		if s.Task(c.Tenant, c.Request.TaskID) == nil {
			return small, 0
		}
	case aggregate.Collect:
		return aggregate.MaxCollected * collectedBytes, 0
	default: // ends or advances what was taken before
	}
	return 0, 0
}

// Appended is how many bytes this writer has appended, the most that they take in
// the log.
func (l *Ledger) Appended() int64 { return l.appended.Load() }
