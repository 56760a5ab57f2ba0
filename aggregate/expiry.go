package aggregate

import (
	"cmp"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// requestedExpiry returns the expiry that a request sets, or zero. The duration of a queued request is
// measured from the time when it was queued.
func (c Prepare) requestedExpiry(at events.Instant) events.Instant {
	if ms := c.Request.ExpiresInMS; ms > 0 {
		return cmp.Or(c.Queued, at).Add(time.Duration(ms) * time.Millisecond)
	}
	return c.ExpiresAt
}

// contractExpiry returns the latest expiry that the contract allows. With `keep_trying`, the time in the
// queue counts, so the result can be in the past.
func (c Prepare) contractExpiry(contract *operation.Contract, at events.Instant) events.Instant {
	if contract.KeepTrying && c.Queued != 0 {
		at = min(at, c.Queued)
	}
	return at.Add(contract.Lifetime(c.Request.Precondition != nil))
}

// limitExpiry returns the earliest of the given time, the producer's expiry and those of the tasks.
func limitExpiry(at events.Instant, producer events.User, chain []*Task) events.Instant {
	if producer.ExpiresAt != 0 {
		at = min(at, producer.ExpiresAt)
	}
	for _, task := range chain {
		at = min(at, task.ExpiresAt)
	}
	return at
}
