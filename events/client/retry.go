package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// The backoff between the attempts of a step. The ledger allows ten attempts, and the nine delays
// between them add up to at least two minutes.
const (
	firstRetryDelay = 500 * time.Millisecond
	maxRetryDelay   = 30 * time.Second
)

// withRetries calls submit until the result is not retryable, maxAttempts is reached (0 means no
// limit), or the deadline of ctx is too close for another attempt (C4).
func withRetries(ctx context.Context, maxAttempts int, submit func() (Result, error)) (Result, error) {
	var previous *wire.Effect
	for attempt, backoff := 1, firstRetryDelay; ; attempt, backoff = attempt+1, min(2*backoff, maxRetryDelay) {
		result, err := submit()
		if err != nil || !isRetryable(result) || attempt == maxAttempts {
			return result, err
		}
		e := result.Snapshot()
		if previous != nil && previous.EffectID == e.EffectID { // the ledger created no new attempt
			return result, nil
		}
		previous = e
		delay := max(backoff, time.Duration(e.RetryAfterMS)*time.Millisecond) + rand.N(backoff/2)
		if timeLeft(ctx)-deadlineMargin < delay {
			return result, nil
		}
		select {
		case <-ctx.Done():
			return result, nil
		case <-time.After(delay):
		}
	}
}

// isRetryable reports whether a result is a finished attempt that may be retried. If the ledger
// refused the request itself, the result is never retryable, even if it includes a retryable
// attempt.
func isRetryable(r Result) bool {
	if refusal, ok := r.(Refused); ok && refusal.Code != wire.Expired {
		return false
	}
	return r.Snapshot() != nil && r.Snapshot().Retryable
}
