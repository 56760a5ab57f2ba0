package client

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// These constants control the exponential backoff between attempts of a step. They are chosen so
// that the ten attempts that the ledger allows are spread over at least two minutes.
const (
	firstRetryDelay = 500 * time.Millisecond
	maxRetryDelay   = 30 * time.Second
)

// withRetries calls submit repeatedly, with backoff, for as long as the ledger reports that the
// result is retryable (invariant C4). It stops early after maxAttempts calls, or when there is not
// enough time for another attempt before the deadline of ctx. A maxAttempts of 0 means no limit.
func withRetries(ctx context.Context, maxAttempts int, submit func() (Result, error)) (Result, error) {
	var previous *wire.Effect
	for attempt, backoff := 1, firstRetryDelay; ; attempt, backoff = attempt+1, min(2*backoff, maxRetryDelay) {
		result, err := submit()
		if err != nil || !isRetryable(result) || attempt == maxAttempts {
			return result, err
		}
		e := result.Snapshot()
		// Stop if the ledger did not start a new attempt.
		if previous != nil && previous.EffectID == e.EffectID {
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

// isRetryable reports whether r describes an attempt that has finished and can be retried. It
// returns false if the ledger refused the request itself, even if the refusal refers to an earlier
// attempt that is retryable.
func isRetryable(r Result) bool {
	if refusal, ok := r.(Refused); ok && refusal.Code != wire.Expired {
		return false
	}
	return r.Snapshot() != nil && r.Snapshot().Advice == wire.AdviceRetry
}
