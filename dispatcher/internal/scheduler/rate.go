package scheduler

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
)

// rateMargin is added to each rate limit period. Without this margin, a service that enforces the
// same limit would reject a request whenever network delay made an earlier request arrive late.
const rateMargin = 40 * time.Millisecond

// SendInterval returns the minimum time between sends, or zero if there is no rate limit.
func SendInterval(r operation.Rate) time.Duration {
	r.Per += rateMargin
	return r.Interval()
}

// A Stage is a point during dispatch at which the rate limit is enforced. Enforcing the
// limit only at the start would let effects bunch up behind a slow connection or a slow claim.
type Stage int

const (
	stageStart Stage = iota // before the effect gets a slot
	StageClaim              // before the effect is claimed
	StageSend               // before the first byte is sent
	numStages
)

// rateSlack is how far ahead of the rate limit an effect is allowed to pass stageStart and
// StageClaim. This head start prevents the latency of timers and claims from reducing throughput.
const rateSlack = 50 * time.Millisecond

// maxLateness is how long after its turn a request may leave without delaying the next ones. The margin
// covers that, and a timer's usual latency therefore costs no throughput.
const maxLateness = rateMargin / 2

// A rateLimiter spaces effects evenly at each stage of dispatch, and does not allow bursts. For
// each stage, it stores the time of the most recent reservation.
type rateLimiter struct {
	slack    time.Duration // see [rateSlack]; a resource has none, because its effects would wait in shared slots
	last     [numStages]time.Time
	interval [numStages]time.Duration // send interval of the last effect to pass each stage
	claims   uint64                   // the number of reservations at StageClaim

	// departed is when the last request left, or would have left if it had kept its full distance.
	departed         time.Time
	departedInterval time.Duration
}

// next returns the earliest time at which another effect may pass a stage.
func (r *rateLimiter) next(s Stage, interval time.Duration) time.Time {
	return r.last[s].Add(interval)
}

// nextOfAll returns the earliest time at which a request may pass all stages at once.
func (r *rateLimiter) nextOfAll(interval time.Duration) time.Time {
	return slices.MaxFunc(r.last[:], time.Time.Compare).Add(interval)
}

// reserve reserves the next available time at which an effect can pass stage s, and returns how
// long the effect must wait until then. If effects are backed up at this stage, reserve also delays
// the earlier stages.
func (r *rateLimiter) reserve(s Stage, now time.Time, interval time.Duration) time.Duration {
	earliest := now
	if s != StageSend {
		earliest = now.Add(-r.slack)
	}
	// If the previous effect belonged to an operation version with a higher rate limit, wait only
	// for that version's shorter interval.
	turn := maxTime(r.next(s, min(interval, r.interval[s])), earliest)
	r.last[s], r.interval[s] = turn, interval
	if s == StageClaim {
		r.claims++
	}
	if !turn.After(now) {
		return 0
	}
	r.delayStagesBefore(s, turn)
	return turn.Sub(now)
}

// nextDeparture returns the time that is one interval after the last departure.
func (r *rateLimiter) nextDeparture(interval time.Duration) time.Time {
	return r.departed.Add(min(interval, r.departedInterval))
}

// canDepart reports whether a request whose turn has come can leave now. It cannot if another one has
// just left late, as when the process was suspended during both turns.
func (r *rateLimiter) canDepart(now time.Time, interval time.Duration) bool {
	return r.nextDeparture(interval).Sub(now) <= maxLateness
}

// depart records that a request leaves. If it is late, the turns that are not reserved yet move back.
func (r *rateLimiter) depart(now time.Time, interval time.Duration) {
	r.departed, r.departedInterval = maxTime(r.nextDeparture(interval), now), interval
	turn := r.departed.Add(-maxLateness)
	r.last[StageSend] = maxTime(r.last[StageSend], turn)
	r.delayStagesBefore(StageSend, turn)
}

func (r *rateLimiter) delayStagesBefore(s Stage, turn time.Time) {
	for earlier := range s {
		r.last[earlier] = maxTime(r.last[earlier], turn.Add(-r.slack))
	}
}

// refund cancels the reservations that an effect made at the stages before s. It is called when the
// effect was not sent, so that the effect does not count against the rate limit. `claim` is the number
// of its reservation at StageClaim. That one stays if it is not the latest, because the next effect
// would get the same turn as the latest.
func (r *rateLimiter) refund(s Stage, claim uint64, interval time.Duration) {
	for passed := range s {
		if passed == StageClaim && claim != r.claims {
			continue
		}
		r.last[passed] = r.last[passed].Add(-interval)
	}
}

func maxTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
