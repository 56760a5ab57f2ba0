package audit

import (
	"time"

	"github.com/effectd/effectd/events"
)

// confirmedClock is the audit's record of the latest confirmation of the wall clock.
type confirmedClock struct {
	In events.Position `json:"in"`
	At events.Instant  `json:"at"`
	// Skips has an element for this confirmation and each earlier one, oldest first.
	Skips []clockSkip `json:"skips,omitempty"`
}

// A clockSkip is the most that ledger time can have jumped before a confirmation.
type clockSkip struct {
	Before events.Instant `json:"before"`
	MS     int64          `json:"ms"`
}

// skippedSince returns how much of the ledger time since `from` may not have passed.
func (a *Audit) skippedSince(from events.Instant) (total time.Duration) {
	for _, s := range a.head.Clock.Skips {
		age := s.Before.Sub(from) - total
		total += max(0, min(age, time.Duration(s.MS)*time.Millisecond))
	}
	return total
}

// checkClockConfirmed applies a new offset. The audit keeps the expiries of users and tokens in ledger
// time, so they move with it.
func (a *Audit) checkClockConfirmed(d events.ClockConfirmed) {
	a.check(ruleLedger, a.head.Format >= 5, UnknownVersion, "a clock offset is not allowed before log format 5")
	if !a.check(ruleTime, d.OffsetMS >= 0 && d.OffsetMS <= a.now.Time().UnixMilli(), TimeReversed, "the clock offset is out of range") {
		return
	}
	change := time.Duration(d.OffsetMS)*time.Millisecond - a.rules.clockOffset
	for name, u := range a.rules.users {
		a.rules.users[name] = delayUser(u, change)
	}
	for id, t := range a.rules.tokens {
		t.ExpiresAt = delay(t.ExpiresAt, change)
		a.rules.tokens[id] = t
	}
	a.rules.clockOffset += change
	skip := clockSkip{Before: a.now, MS: change.Milliseconds()}
	if d.OffsetMS == 0 { // the clock was set forward at some time since the previous entry
		skip.MS = a.now.Sub(a.state.Head().Time).Milliseconds()
	}
	a.head.Clock = confirmedClock{In: a.at, At: a.now, Skips: append(a.head.Clock.Skips, skip)}
}

func delayUser(u events.User, by time.Duration) events.User {
	u.ExpiresAt, u.FormerUntil = delay(u.ExpiresAt, by), delay(u.FormerUntil, by)
	return u
}

func delay(expiry events.Instant, by time.Duration) events.Instant {
	if expiry.IsZero() {
		return 0
	}
	return expiry.Add(by)
}

// wasSentBeforeClockConfirmed reports whether e's request may have left under a wrong clock.
func (a *Audit) wasSentBeforeClockConfirmed(e *effectRecord) bool {
	if e.Claim == nil {
		return e.At.Less(a.head.Clock.In)
	}
	return e.ClaimedIn.Less(a.head.Clock.In)
}

// checkResubmittedClock checks that the age of a resubmitted idempotency key is known.
func (a *Audit) checkResubmittedClock(e *effectRecord) {
	r := e.Prepared.Binding.Retry
	hasOlderKey := r != nil && r.FirstClaimAt != 0 && r.FirstClaimAt <= a.head.Clock.At
	a.check(ruleTransitions, !hasOlderKey && !a.wasSentBeforeClockConfirmed(e), RetryUnfounded, "the effect was resubmitted, although "+
		"its idempotency key was first sent before the clock was confirmed")
}

// eachDoubtedLimit calls f for every limit that e's admission may have checked with a wrong clock.
func (a *Audit) eachDoubtedLimit(e *effectRecord, f func(*task, limit)) {
	if !e.Admitted || !e.Receipt.DurablePosition.Less(a.head.Clock.In) {
		return
	}
	a.eachLimit(e, func(id events.TaskID, t *task, l limit) {
		if reservedAmount(e.Lines, id, l.Terms.Unit) > 0 && !e.liftsLimit(id, l) {
			f(t, l)
		}
	})
}

// hasDoubtedLimit reports whether e may end as limit_exceeded. It does not compare the usage, because
// the ledger may count more than the audit requires.
func (a *Audit) hasDoubtedLimit(e *effectRecord) (found bool) {
	a.eachDoubtedLimit(e, func(*task, limit) { found = true })
	return found
}

// checkClaimedLimits checks that a claim does not exceed a limit by the confirmed clock.
func (a *Audit) checkClaimedLimits(e *effectRecord) {
	a.eachDoubtedLimit(e, func(t *task, l limit) {
		a.check(ruleBudget, !a.isOverLimit(e, t, l, 0), LimitOverdrawn, "the effect was claimed, although the limit "+l.Terms.String()+
			" is exceeded by the confirmed clock")
	})
}
