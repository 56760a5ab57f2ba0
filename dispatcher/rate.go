package dispatcher

import (
	"time"

	"github.com/effectd/effectd/aggregate/operation"
)

// rateMargin is added to each rate limit period. Without this margin, a service that enforces the
// same limit would reject a request whenever network delay made an earlier request arrive late.
const rateMargin = 40 * time.Millisecond

// sendInterval returns the minimum time between sends, or zero if there is no rate limit.
func sendInterval(r operation.Rate) time.Duration {
	r.Per += rateMargin
	return r.Interval()
}

// A stage is a point during dispatch at which the rate limit is enforced. Enforcing the limit only
// at the start would let effects bunch up behind a slow connection or a slow claim.
type stage int

const (
	stageStart stage = iota // before the effect gets a slot
	stageClaim              // before the effect is claimed
	stageSend               // before the first byte is sent
	stages
)

// rateSlack is how far the stages before the send may run ahead of the rate limit. The slack
// prevents timer and claim latency from reducing throughput.
const rateSlack = 50 * time.Millisecond

// A rateLimiter stores the time at which each stage was last reserved. It allows no bursts.
type rateLimiter struct {
	last     [stages]time.Time
	interval [stages]time.Duration // send interval of the last effect to pass each stage
}

// next returns the earliest time at which another effect may pass a stage.
func (r *rateLimiter) next(s stage, interval time.Duration) time.Time { return r.last[s].Add(interval) }

// reserve reserves the next turn at a stage and returns how long the effect must wait for that
// turn. A backlog at this stage also delays the earlier stages.
func (r *rateLimiter) reserve(s stage, now time.Time, interval time.Duration) time.Duration {
	earliest := now
	if s != stageSend {
		earliest = now.Add(-rateSlack)
	}
	// If the previous effect belonged to a version with a higher rate, wait only for that version's
	// shorter interval.
	turn := laterOf(r.next(s, min(interval, r.interval[s])), earliest)
	r.last[s], r.interval[s] = turn, interval
	if !turn.After(now) {
		return 0
	}
	for earlier := range s {
		r.last[earlier] = laterOf(r.last[earlier], turn.Add(-rateSlack))
	}
	return turn.Sub(now)
}

// refund releases the turns that an unsent effect reserved at the stages before s.
func (r *rateLimiter) refund(s stage, interval time.Duration) {
	for passed := range s {
		r.last[passed] = r.last[passed].Add(-interval)
	}
}

func laterOf(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
