package ledger

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Capacity is a measurement of the log's free bytes, together with the value of [Ledger.Appended]
// at the time of the measurement.
type Capacity struct{ Free, Appended int64 }

// These constants are the numbers of bytes reserved in the log for work that has already been
// accepted.
const (
	entryBytes    = 1 << 10   // per entry, in addition to its events
	endBytes      = 2 << 10   // per unclaimed effect, for its refusal and admission refusals
	admittedBytes = 16 << 10  // per admitted effect, for its claim, result and one reconciliation
	spareBytes    = 256 << 10 // for takeovers, task closures and pauses

	collectedBytes = 32 // per collected record
)

// checkCapacity refuses a command that starts new work if the log could then run out of space for
// the work already accepted. An admitted effect can therefore always be settled (W7).
func (l *Ledger) checkCapacity(t *batch, c aggregate.Command) *wire.Error {
	if l.cfg.Capacity == nil {
		return nil
	}
	room := l.cfg.Capacity()
	left := room.Free - (l.appended.Load() - room.Appended) - int64(t.bytes) - entryBytes - Kept(t.branch)
	if left >= maxSpace(c) { // fast path that needs no lookups
		return nil
	}
	// Pauses are allowed while the log is full, but repeated pauses must not use up the space
	// reserved for results.
	_, pauses := c.(aggregate.Pause)
	if bytes, effects := newWorkSize(t.branch, c, t.at); bytes > 0 && left < bytes+effects*admittedBytes || pauses && left < -spareBytes/2 {
		return wire.NewError(wire.CapacityExhausted, "the log has reached its maximum size")
	}
	return nil
}

// maxSpace returns an upper bound on the space that a command can need.
func maxSpace(c aggregate.Command) int64 {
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

// Kept returns the number of bytes that are reserved in the log for the future events of work that
// s has already accepted.
func Kept(s *aggregate.State) int64 {
	return int64(s.Open())*endBytes + int64(s.Holding())*admittedBytes + s.ResultSpace() + spareBytes
}

// newWorkSize returns the maximum number of bytes that a command writes immediately to start new
// work, and the number of effects that the command admits. Both are zero for commands that start no
// new work. Garbage collection counts as new work, because freeing space in the state is useless
// when the log is full.
func newWorkSize(s *aggregate.State, c aggregate.Command, at events.Instant) (bytes, effects int64) {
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
	case aggregate.StartAttempt:
		// this attempt may be beyond those for which space was reserved
		if e := s.Effect(c.EffectID); e != nil && e.Tenant == c.Tenant && (e.Accepted() || len(e.Attempts) >= aggregate.MaxAttempts) {
			return small, 0
		}
	case aggregate.AutoAttempt:
		if e := s.Effect(c.EffectID); e.Accepted() {
			return small + admittedBytes, 0 // a poll, and the completion with its result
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
	default: // ends or advances work that was already accepted
	}
	return 0, 0
}

// Appended returns an upper bound on the bytes that this writer has added to the log.
func (l *Ledger) Appended() int64 { return l.appended.Load() }
