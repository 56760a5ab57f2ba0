package aggregate

import (
	"cmp"
	"maps"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file contains the ledger's own retries (invariant A27).

// The delay before a retry starts at firstRetryDelay, and doubles up to maxRetryDelay. It
// doubles further if the attempts would otherwise run out before the effect expires.
const (
	firstRetryDelay   = time.Second
	maxRetryDelay     = 30 * time.Minute
	delaysPerLifetime = 64
)

// lastLedgerAttempt is the highest number of an attempt by the ledger. The remaining
// attempts are for people.
const lastLedgerAttempt = events.MaxAttemptNumber - 10

// maxAttemptsAfterAbsence limits the ledger's attempts of one step that follow an absence. If a wrong query or
// window hides every action, each of them repeats it.
const maxAttemptsAfterAbsence = 5

func (s *State) keepsTrying(e *Effect) bool {
	op := s.contract(&e.Prepared.Binding)
	return op != nil && op.Contract.KeepTrying
}

// retriedBy returns the operator who requested the attempt e, the ledger, or "" for the producer.
func (e *Effect) retriedBy() events.Actor {
	if r := e.Prepared.Binding.Retry; r != nil {
		return r.By
	}
	return ""
}

// keepTrying admits the next attempt of e, which has just been settled. It does nothing unless the
// producer's own retry would be admitted without an approval, apart from a pause.
func (tx *draft) keepTrying(e *Effect) {
	if e.Claim == nil || !e.isSettledAsRetryable() || !tx.s.keepsTrying(e) || tx.in.IsFull {
		return
	}
	attempts := tx.s.step(e.causalRecord())
	if tx.s.stepAdvice(attempts, tx.in.At) != wire.AdviceRetry {
		return
	}
	link := e.nextRetry()
	isOutOfAttempts := link.Number > lastLedgerAttempt
	if isOutOfAttempts || e.TokenRemoved {
		return
	}
	if e.Acknowledged != nil && e.settlingQueryResult().Retry {
		return // the operator who accepted the unknown outcome may have done the work in another way
	}
	expires := min(e.Prepared.Binding.ExpiresAt, tx.s.tokenEnd(e))
	if tx.s.isSettledByStrictAbsence(e) {
		if tx.s.countAttemptsAfterAbsence(attempts) >= maxAttemptsAfterAbsence {
			return
		}
		expires = min(expires, tx.s.lastSendWithKey(e))
	}
	link.By, link.DelayMS = events.SystemActor, tx.s.retryDelay(e, attempts).Milliseconds()
	// The secrets stay those of the first permit, so that another account's token ends the step.
	credential := Credential{By: e.Prepared.Binding.OperationDigest, SHA256: cmp.Or(e.Permit.CredentialSHA256, e.Claim.CredentialSHA256),
		QuerySHA256: e.Permit.QueryCredentialSHA256}
	next, refusal := tx.planRetry(e, link, tx.s.destinationOf(e), expires, credential)
	if refusal != nil || next.effect.Permit == nil {
		return
	}
	admitted, refusal := tx.buildAdmittedEvent(next.effect)
	if refusal != nil {
		return
	}
	// A result is recorded whatever its size, so nothing else checks the room for the attempt exactly.
	rollBack := func() {}
	if tx.s.isNearCapacity() {
		rollBack = tx.savepoint()
	}
	tx.emitEffectEvent(tx.emitRetry(next), e.Actor(), admitted)
	if tx.s.Held() > tx.s.maxHeldBytes(Prepare{}) {
		rollBack()
	}
}

// countAttemptsAfterAbsence counts the ledger's attempts that followed an absence, or an attempt that has been
// collected and may have been one.
func (s *State) countAttemptsAfterAbsence(attempts step) (n int) {
	for _, c := range attempts[1:] {
		if c.Retry.By != events.SystemActor {
			continue
		}
		if previous := s.Effect(c.Retry.Previous); previous == nil || s.isSettledByStrictAbsence(previous) {
			n++
		}
	}
	return n
}

// lastSendWithKey returns the latest start of a send that ends while the service retains e's key, or [Never].
func (s *State) lastSendWithKey(e *Effect) events.Instant {
	if e.Claim.IdempotencyUntil == 0 {
		return Never
	}
	return e.Claim.IdempotencyUntil.Add(-s.contract(&e.Prepared.Binding).Contract.Timeout - clockSkewMargin)
}

// retryDelay returns how long the ledger's attempt after e waits.
func (s *State) retryDelay(e *Effect, attempts step) time.Duration {
	requested, earlier := time.Duration(e.Settled.RetryAfterMS)*time.Millisecond, len(attempts.ledgerRetries())
	var lifetime time.Duration
	if first := s.Effect(attempts[len(attempts)-earlier-1].EffectID); first != nil { // it is kept until it expires
		lifetime = first.Prepared.Binding.ExpiresAt.Sub(first.CreatedAt)
	}
	return max(requested, doubledDelay(earlier, max(maxRetryDelay, lifetime/delaysPerLifetime)))
}

// doubledDelay returns the delay that follows the given number of earlier ones.
func doubledDelay(earlier int, most time.Duration) time.Duration {
	delay := firstRetryDelay
	for range earlier {
		delay = min(2*delay, most)
	}
	return delay
}

// ledgerRetries returns the attempts that the ledger has made since a user last requested one.
func (st step) ledgerRetries() step {
	i := len(st)
	for i > 1 && st[i-1].Retry.By == events.SystemActor {
		i--
	}
	return st[i:]
}

// NotBefore returns the time until which the delayed attempt e is not claimed. It returns zero for
// every other effect, and once an operator has resumed the operation.
func (s *State) NotBefore(e *Effect) events.Instant {
	return s.delayEnd(traitsOf(e), e.PreparedIn, e.CreatedAt)
}

func (s *State) delayEnd(t groupTraits, preparedIn events.Position, createdAt events.Instant) events.Instant {
	if t.DelayMS == 0 || preparedIn.Less(s.head.Resumed[tenantOperationKey(t.Tenant, t.Operation)]) {
		return 0
	}
	return createdAt.Add(time.Duration(t.DelayMS) * time.Millisecond)
}

func (s *State) delayRefusal(e *Effect, at events.Instant) *wire.Error {
	if at < s.NotBefore(e) {
		return wire.NewError(wire.Paused, "the attempt's delay has not passed")
	}
	return nil
}

// hasDelayedAttempt reports whether resuming an operation would end a delay.
func (s *State) hasDelayedAttempt(tenant events.Tenant, o events.OperationName, at events.Instant) (found bool) {
	s.eachCohort(func(c cohort) bool {
		if t := c.traits(); t.Tenant != tenant || t.Operation != o {
			return true
		}
		if r := c.record; r != nil && at >= s.delayEnd(r.groupTraits, r.Latest.Admission, r.Latest.CreatedAt) {
			return true
		}
		for e := range s.membersOf(c) { // the bound may be that of an effect that has left
			found = found || at < s.NotBefore(e)
		}
		return !found
	})
	return found
}

// earlierDelaysMS returns the sum of the delays of the ledger's attempts that directly precede a new one.
func (s *State) earlierDelaysMS(link *events.Retry) int64 {
	if link == nil || link.By != events.SystemActor {
		return 0
	}
	previous := s.Effect(link.Previous)
	if previous == nil || previous.Prepared.Binding.Retry == nil {
		return 0
	}
	return previous.EarlierDelaysMS + previous.Prepared.Binding.Retry.DelayMS
}

// addDelayToView shows the delay of an admitted attempt, unless a pause holds it.
func (s *State) addDelayToView(e *Effect, v *wire.Effect, at events.Instant) {
	if until := s.NotBefore(e); e.State == wire.StateAdmitted && v.HeldBy == "" && at < until {
		v.HeldBy, v.HeldUntil = wire.HeldByRetryAfter, until
	}
}

// withEntry returns a copy of a map of the head with one entry set. Branches share the original.
func withEntry[V any](m map[string]V, key string, value V) map[string]V {
	next := make(map[string]V, len(m)+1)
	maps.Copy(next, m)
	next[key] = value
	return next
}
