package ledger

import (
	"math"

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
	entryOverheadBytes = 1 << 10 // per entry, in addition to its events
	// reserved per unclaimed effect, to record its refusal and any rejected attempts to admit it
	unclaimedReserveBytes = 2 << 10
	// per admitted effect, for its claim, result and one reconciliation
	admittedReserveBytes = 16 << 10
	spareBytes           = 256 << 10 // reserved for leader changes, task closures and pauses

	bytesPerCollectedRecord = 32 // bytes written for each garbage-collected record
)

// checkCapacity refuses a command that starts new work if doing so could leave too little space in
// the log for work that has already been accepted. This guarantees that an admitted effect can
// always be settled (invariant W7).
func (l *Ledger) checkCapacity(b *batch, c aggregate.Command) *wire.Error {
	if l.cfg.Capacity == nil {
		return nil
	}
	left := l.freeBytes(b.branch, b.bytes)
	// fast path: the command fits even in the worst case, so skip the lookups
	if left >= maxCommandBytes(c) {
		return nil
	}
	bytes, effects := estimateNewWork(b.branch, c, b.at)
	isTooLarge := bytes > 0 && left < bytes+effects*admittedReserveBytes
	hasUsedSpare := isRepeatableStop(c) && left < -spareBytes/2
	if isTooLarge || hasUsedSpare {
		return wire.NewError(wire.CapacityExhausted, "the log has reached its maximum size")
	}
	return nil
}

// isRepeatableStop reports whether c can stop work, and can write to the log any number of times. Such a
// command is allowed while the log is full, but must not use up the space that is reserved for results.
func isRepeatableStop(c aggregate.Command) bool {
	switch c := c.(type) {
	case aggregate.Pause, aggregate.Supersede:
		return true
	case aggregate.Prepare:
		return c.Replaces != ""
	default:
		return false
	}
}

// freeBytes returns the room in the log that is not reserved for accepted work, after the `pending` bytes that
// lead to the state s.
func (l *Ledger) freeBytes(s *aggregate.State, pending int) int64 {
	room := l.cfg.Capacity()
	return room.Free - (l.appended.Load() - room.Appended) - int64(pending) - entryOverheadBytes - Kept(s)
}

// hasNoRoomForRetry reports whether c is a result that could be retried, although new work is refused.
func (l *Ledger) hasNoRoomForRetry(b *batch, c aggregate.Command) bool {
	var id events.EffectID
	var outcome events.Outcome
	switch c := c.(type) {
	case aggregate.Report:
		id, outcome = c.EffectID, c.Result.Outcome
	case aggregate.EndAttempt:
		id, outcome = c.EffectID, c.Result.Outcome
	default:
	}
	return outcome == events.OutcomeNoEffect && !l.hasRoomForRetry(b.branch, b.bytes, id)
}

// HasRoomForRetry reports whether the disk and the log have room for the attempt after the given one.
func (l *Ledger) HasRoomForRetry(id events.EffectID) bool { return l.hasRoomForRetry(l.State(), 0, id) }

func (l *Ledger) hasRoomForRetry(s *aggregate.State, pending int, id events.EffectID) bool {
	if l.Full() != "" {
		return false
	}
	return l.cfg.Capacity == nil || l.freeBytes(s, pending) >= retryBytes(s, id)+admittedReserveBytes
}

// retryBytes returns an upper bound on the events that admit the attempt after the given one.
func retryBytes(s *aggregate.State, id events.EffectID) int64 {
	if e := s.Effect(id); e != nil {
		return 8<<10 + 2*int64(len(e.Prepared.Payload)+len(e.Prepared.Exposed))
	}
	return 0
}

// maxCommandBytes returns an upper bound on the space that a command can need.
func maxCommandBytes(c aggregate.Command) int64 {
	const small = 64 << 10
	switch c := c.(type) {
	case aggregate.Prepare:
		return small + 2*int64(len(c.Request.Payload))
	case aggregate.RetryByOperator:
		return math.MaxInt64 // it depends on the effect
	case aggregate.Approve:
		return small + 2*int64(len(c.Signed.Statement))
	case aggregate.SettleByOperator:
		return small + 2*int64(len(c.Evidence.Named))
	default:
		return small
	}
}

// Kept returns the number of bytes that must stay free in the log, so that all the work that is
// already accepted in state s can record its remaining events.
func Kept(s *aggregate.State) int64 {
	return int64(s.Open())*unclaimedReserveBytes + int64(s.Holding())*admittedReserveBytes + s.ResultSpace() + spareBytes
}

// estimateNewWork returns the maximum number of bytes that a command writes immediately when it
// starts new work, and the number of effects that the command admits. Both results are zero if the
// command does not start new work.
//
// Garbage collection counts as new work, because it also writes to the log, and shrinking the state
// does not help when the log is full.
func estimateNewWork(s *aggregate.State, c aggregate.Command, at events.Instant) (bytes, effects int64) {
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
		// Space is reserved for only a limited number of attempts, and this attempt might not be
		// one of them.
		if e := s.Effect(c.EffectID); e != nil && e.Tenant == c.Tenant && (e.Accepted() || len(e.Attempts) >= aggregate.MaxAttempts) {
			return small, 0
		}
	case aggregate.AutoAttempt:
		if e := s.Effect(c.EffectID); e.Accepted() {
			// space for the poll, and for recording the job's completion and result
			return small + admittedReserveBytes, 0
		}
	case aggregate.SettleByOperator:
		if e := s.Effect(c.EffectID); e != nil && e.Tenant == c.Tenant && e.Accepted() {
			return small + 2*int64(len(c.Evidence.Named)), 0
		}
	case aggregate.OpenTask:
		if s.Task(c.Tenant, c.Request.TaskID) == nil {
			return small, 0
		}
	case aggregate.RetryByOperator:
		return retryBytes(s, c.EffectID), 1
	case aggregate.Dismiss, aggregate.DismissDenials:
		return small, 0
	case aggregate.RecordAlreadySent:
		return maxCommandBytes(c), 0
	case aggregate.Collect:
		return aggregate.MaxCollected * bytesPerCollectedRecord, 0
	default: // The other commands only continue or finish work that has already been accepted.
	}
	return 0, 0
}

// Appended returns an upper bound on the bytes that this writer has added to the log.
func (l *Ledger) Appended() int64 { return l.appended.Load() }
