package aggregate

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file converts between ledger time and the wall clock, and decides what a confirmation of the
// clock puts in doubt (invariants A23 and A24).

// A Clock converts between ledger time and the wall clock. It lists the log's confirmations of the
// wall clock, oldest first. Without any, the two times are the same.
type Clock []ClockConfirmation

// A ClockConfirmation is the state's record of an [events.ClockConfirmed].
type ClockConfirmation struct {
	Position events.Position `json:"position"`
	At       events.Instant  `json:"at"`
	OffsetMS int64           `json:"offset_ms"`
	// SkippedMS is the most that ledger time can have advanced without any time passing.
	SkippedMS int64 `json:"skipped_ms,omitzero"`
}

func (c ClockConfirmation) offset() time.Duration {
	return time.Duration(c.OffsetMS) * time.Millisecond
}

func (c ClockConfirmation) wallTime() events.Instant { return c.At.Add(-c.offset()) }

// Latest returns the newest confirmation, or the zero value.
func (c Clock) Latest() ClockConfirmation {
	if len(c) == 0 {
		return ClockConfirmation{}
	}
	return c[len(c)-1]
}

// Offset returns how far ledger time is ahead of the wall clock.
func (c Clock) Offset() time.Duration { return c.Latest().offset() }

// before returns the clock as it was at a position in the log.
func (c Clock) before(pos events.Position) Clock {
	for pos.Less(c.Latest().Position) {
		c = c[:len(c)-1]
	}
	return c
}

// WallTime converts a ledger time for users and services. It is exact from the latest confirmation on.
// An earlier time keeps the offset that it had, unless it would then be later than that confirmation,
// which shows that it came from the wrong clock. Zero and [Never] stay as they are.
func (c Clock) WallTime(at events.Instant) events.Instant {
	if at == Never {
		return at
	}
	wall := at
	for _, next := range c {
		if at >= next.At || wall > next.wallTime() {
			wall = at.Add(-next.offset())
		}
	}
	return wall
}

// LedgerTime converts a time from a user, with the offset that applies at that time.
func (c Clock) LedgerTime(wall events.Instant) events.Instant {
	for _, x := range slices.Backward(c) {
		if wall >= x.wallTime() && wall != Never {
			return wall.Add(x.offset())
		}
	}
	return wall
}

// PastLedgerTime is like [Clock.LedgerTime] for a timestamp of something that has happened by `now`.
// A timestamp that would be in the future came from the clock that was ahead, and stays as it is.
func (c Clock) PastLedgerTime(stamp, now events.Instant) events.Instant {
	const skew = time.Minute
	if at := c.LedgerTime(stamp); at <= now.Add(skew) {
		return at
	}
	return stamp
}

// adjust returns the time from which the age of something that was logged at `at` is measured, so that
// no time counts that a wrong clock may have skipped. It never moves a time past a confirmation.
func (c Clock) adjust(at events.Instant) events.Instant {
	for _, x := range c {
		if at < x.At {
			at = min(at.Add(time.Duration(x.SkippedMS)*time.Millisecond), x.At)
		}
	}
	return at
}

// periodEnd returns the end of a period that was logged as lasting from `since` to `until`.
func (c Clock) periodEnd(since, until events.Instant) events.Instant {
	return until.Add(c.adjust(since).Sub(since))
}

// ledgerExpiry converts the expiry of a user, key or token, which the log keeps as the owner wrote it.
func (c Clock) ledgerExpiry(wall events.Instant) events.Instant {
	if wall == 0 {
		return 0
	}
	return wall.Add(c.Offset())
}

// wallNow converts the current ledger time.
func (s *State) wallNow(at events.Instant) events.Instant { return at.Add(-s.head.Clock.Offset()) }

// ConfirmClock records that the wall clock is trusted again, and how far ledger time is ahead of it.
// The writer issues this command itself, before any decision that uses the confirmed clock.
type ConfirmClock struct{ Offset time.Duration }

func (c ConfirmClock) decide(tx *draft) *wire.Error {
	if c.Offset < 0 {
		return wire.FieldError(wire.InvalidRequest, "offset", "ledger time cannot be behind the wall clock")
	}
	tx.emit(systemSubject, events.ClockConfirmed{OffsetMS: c.Offset.Milliseconds()})
	return nil
}

func (s *State) applyClockConfirmed(d events.ClockConfirmed, at events.Instant, pos events.Position) {
	skipped := d.OffsetMS - s.head.Clock.Latest().OffsetMS
	if d.OffsetMS == 0 { // ledger time has just followed the wall clock forward
		skipped = at.Sub(s.head.Time).Milliseconds()
	}
	s.head.Clock = append(slices.Clip(s.head.Clock), ClockConfirmation{Position: pos, At: at, OffsetMS: d.OffsetMS, SkippedMS: max(skipped, 0)})
	s.head.Retractions++ // triggers a sweep that ends what the confirmed clock no longer allows
}

// HasUncertainSendTime reports whether e may have been sent under a wrong clock (invariant A23). The
// log does not show when a clock went wrong, so that covers every send before a confirmation.
func (s *State) HasUncertainSendTime(e *Effect) bool {
	sent := e.PreparedIn // another copy of the ledger may have claimed it
	if e.Claim != nil {
		sent = e.Claim.Position
	}
	return sent.Less(s.head.Clock.Latest().Position)
}

// hasUncertainKeyAge reports whether the ledger cannot tell how long the service has had e's
// idempotency key, which it first received with the step's first claim.
func (s *State) hasUncertainKeyAge(e *Effect) bool {
	if r := e.Prepared.Binding.Retry; r != nil && r.FirstClaimAt != 0 && r.FirstClaimAt <= s.head.Clock.Latest().At {
		return true
	}
	return s.HasUncertainSendTime(e)
}

// isOverLimitByConfirmedClock reports whether e was admitted before the latest confirmation, and counts
// toward a limit that is now exceeded and that its permit does not lift (invariant A24).
func (s *State) isOverLimitByConfirmedClock(e *Effect, at events.Instant) bool {
	if e.Admission == nil || !e.Admission.Receipt.DurablePosition.Less(s.head.Clock.Latest().Position) {
		return false
	}
	for _, task := range s.taskWithAncestors(e.Tenant, e.TaskID()) {
		for i := range task.Limits {
			l := &task.Limits[i]
			if e.heldAmount(l.Unit) == 0 || e.liftedControls().HasLimit(task.ID, l.TaskLimit) {
				continue
			}
			if c := s.adjustedCounter(task, l, e.limitScope()); c.used(at) > l.Max {
				return true
			}
		}
	}
	return false
}
