package monitor

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// minObservedSends is how many effects must have left a backlog before their pace is used.
const minObservedSends = 6

// A backlog is one operation's admitted effects that wait for their turn.
type backlog struct {
	rate        operation.Rate
	concurrency int
	// The time from one send to the next that the concurrency allows, and the one that is expected.
	byConcurrency, interval time.Duration
	// queues has each sender's effects, in the order of their admission.
	queues  [][]*aggregate.Effect
	queueOf map[sender]int
}

// A sender identifies effects that the dispatcher sends in order. Senders take turns.
type sender struct {
	aggregate.Caller
	version int64 // 0 if the order spans the versions
}

// add appends an effect. The settings of the most recently admitted effect stand for all.
func (b *backlog) add(e *aggregate.Effect, c *operation.Contract, p aggregate.Pacing) {
	who := sender{aggregate.Caller{Tenant: e.Tenant, Principal: e.Principal}, c.Version}
	if p.WaitsForService {
		who.version = 0
	}
	i, known := b.queueOf[who]
	if !known {
		i = len(b.queues)
		b.queueOf[who], b.queues = i, append(b.queues, nil)
	}
	b.queues[i] = append(b.queues[i], e)
	b.rate, b.concurrency = p.Rate, max(1, c.Concurrency)
}

// setPace takes the slowest of the rate, the slots and the pace at which effects have been leaving.
func (b *backlog) setPace(s *aggregate.State, name events.OperationName, inFlight int64) {
	b.interval = b.rate.Interval()
	p := s.ProgressOf(name)
	if newest := s.Operation(name, 0); newest != nil && newest.Contract.Version != p.Version {
		return
	}
	b.byConcurrency = time.Duration(p.SendMS) * time.Millisecond / time.Duration(b.concurrency)
	b.interval = max(b.interval, b.byConcurrency)
	if p.Sends >= minObservedSends {
		// Results arrive in bursts, and the first of a burst would otherwise stand for the whole wait.
		b.interval = max(b.interval, time.Duration(p.BusyMS)*time.Millisecond/time.Duration(p.Sends+inFlight))
	}
}

// forecast calls f for each effect, and says whether it would expire if the sends went on from now.
func (b *backlog) forecast(now events.Instant, f func(e *aggregate.Effect, isLate bool)) {
	var elapsed time.Duration
	isEmpty := func(queue []*aggregate.Effect) bool { return len(queue) == 0 }
	for queues := slices.Clone(b.queues); len(queues) > 0; queues = slices.DeleteFunc(queues, isEmpty) {
		for i, queue := range queues {
			isLate := queue[0].ExpiresAt() <= now.Add(elapsed)
			if !isLate {
				elapsed += b.interval
			}
			f(queue[0], isLate)
			queues[i] = queue[1:]
		}
	}
}

// collectBacklogs groups the reader's admitted effects. It omits calls, and those that are paused or delayed.
func collectBacklogs(s *aggregate.State, r Reader, now events.Instant) map[events.OperationName]*backlog {
	all := map[events.OperationName]*backlog{}
	s.Longest(wire.StateAdmitted, func(e *aggregate.Effect, _ events.Instant) bool {
		op := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
		if op == nil || e.IsCall() || e.ExpiresAt() <= now || now < s.NotBefore(e) || s.PauseOf(e) != nil || !r.MayCount(s, e) {
			return true
		}
		if s.IsHeldInOlderVersion(e) { // it takes no turns from the newer version
			return true
		}
		if all[e.Operation()] == nil {
			all[e.Operation()] = &backlog{queueOf: map[sender]int{}}
		}
		all[e.Operation()].add(e, op.Contract, s.PacingOf(op.Contract))
		return true
	})
	inFlight := CountInFlight(s)
	for name, b := range all {
		b.setPace(s, name, inFlight[name])
	}
	return all
}

// CountInFlight counts each operation's sends that await their result.
func CountInFlight(s *aggregate.State) map[events.OperationName]int64 {
	counts := map[events.OperationName]int64{}
	s.Longest(wire.StateDispatched, func(e *aggregate.Effect, _ events.Instant) bool {
		counts[e.Operation()]++
		return true
	})
	return counts
}

// LateEffects returns the admitted effects whose turn comes after their expiry, at the observed pace.
func LateEffects(s *aggregate.State, now events.Instant) map[events.EffectID]bool {
	late := map[events.EffectID]bool{}
	for _, b := range collectBacklogs(s, Owner(), now) {
		b.forecast(now, func(e *aggregate.Effect, isLate bool) {
			if isLate {
				late[e.ID] = true
			}
		})
	}
	return late
}
