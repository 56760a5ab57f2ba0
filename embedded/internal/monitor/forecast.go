package monitor

import (
	"cmp"
	"math"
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
	rate           operation.Rate
	version        int64 // the one with the most effects, whose concurrency stands for all
	byVersion      map[int64]int64
	concurrency    int
	pacesResources bool // `per_resource` sets a limit
	// The time from one send to the next that the concurrency allows, and the one that is expected.
	byConcurrency, interval time.Duration
	// queues has each sender's effects, in the order of their turns.
	queues  [][]aggregate.Cohort
	queueOf map[sender]int
}

// A sender identifies effects that the dispatcher sends in order. Senders take turns.
type sender struct {
	aggregate.Caller
	version int64 // 0 if the order spans the versions
}

// add appends a cohort. The pacing of the most recently admitted one stands for all.
func (b *backlog) add(effects aggregate.Cohort, c *operation.Contract, p aggregate.Pacing) {
	who := sender{aggregate.Caller{Tenant: effects.Effect.Tenant, Principal: effects.Effect.Principal}, c.Version}
	if p.WaitsForService {
		who.version = 0
	}
	i, known := b.queueOf[who]
	if !known {
		i = len(b.queues)
		b.queueOf[who], b.queues = i, append(b.queues, nil)
	}
	b.queues[i] = append(b.queues[i], effects)
	b.byVersion[c.Version] += effects.Count
	if b.byVersion[c.Version] >= b.byVersion[b.version] {
		b.version, b.concurrency = c.Version, max(1, c.Concurrency)
	}
	b.rate = p.Rate
	b.pacesResources = p.PerResource != nil && *p.PerResource != operation.ResourcePacing{}
}

// interleaveTasks reorders each sender's cohorts, because its tasks take turns.
func (b *backlog) interleaveTasks() {
	for _, queue := range b.queues {
		ahead, turn := map[events.TaskID]int64{}, make(map[string]int64, len(queue))
		for _, c := range queue {
			turn[c.Key()] = ahead[c.Effect.TaskID()] + c.Count/2
			ahead[c.Effect.TaskID()] += c.Count
		}
		if len(ahead) > 1 {
			slices.SortStableFunc(queue, func(x, y aggregate.Cohort) int { return cmp.Compare(turn[x.Key()], turn[y.Key()]) })
		}
	}
}

// setPace takes the slowest of the rate, the slots and the pace at which effects have been leaving.
func (b *backlog) setPace(s *aggregate.State, name events.OperationName, inFlight int64) {
	b.interval = b.rate.Interval()
	p := s.ProgressOf(name)
	newest := s.Operation(name, 0)
	isOutdated := newest != nil && newest.Contract.Version != p.Version
	if isOutdated && b.version != p.Version { // a new version changes a backlog's rate, but not its slots
		return
	}
	b.byConcurrency = time.Duration(p.SendMS) * time.Millisecond / time.Duration(b.concurrency)
	b.interval = max(b.interval, b.byConcurrency)
	if !isOutdated && p.Sends >= minObservedSends {
		// Results arrive in bursts, and the first of a burst would otherwise stand for the whole wait.
		b.interval = max(b.interval, time.Duration(p.BusyMS)*time.Millisecond/time.Duration(p.Sends+inFlight))
	}
}

// A progress is how far the forecast has come in one sender's queue.
type progress struct {
	queue  []aggregate.Cohort
	turns  int64 // how many effects of the first cohort have had their turn
	isLate bool  // whether that cohort expires
}

// forecast calls f for each cohort, and says whether it would expire if the sends went on from now. The effect
// in the middle of a cohort stands for all.
func (b *backlog) forecast(now events.Instant, f func(c aggregate.Cohort, isLate bool)) {
	senders := make([]*progress, len(b.queues))
	for i, queue := range b.queues {
		senders[i] = &progress{queue: queue}
	}
	var elapsed time.Duration
	isDone := func(p *progress) bool { return len(p.queue) == 0 }
	for ; len(senders) > 0; senders = slices.DeleteFunc(senders, isDone) {
		rounds := int64(math.MaxInt64) // until a sender reaches its next cohort
		for _, p := range senders {
			rounds = min(rounds, p.queue[0].Count-p.turns)
		}
		began := elapsed
		for _, p := range senders {
			if c := p.queue[0]; p.turns == 0 {
				first, last := c.ExpiryRange()
				toMiddle := time.Duration((c.Count-1)/2*int64(len(senders))) * b.interval
				p.isLate = first.Add(last.Sub(first)/2) <= now.Add(elapsed+toMiddle)
				f(c, p.isLate)
			}
			if !p.isLate {
				elapsed += b.interval
			}
			p.turns += rounds
			if p.turns == p.queue[0].Count {
				p.queue, p.turns = p.queue[1:], 0
			}
		}
		elapsed += (elapsed - began) * time.Duration(rounds-1)
	}
}

// collectBacklogs groups the reader's admitted effects. It omits calls, and those that are paused or delayed.
func collectBacklogs(s *aggregate.State, r Reader, now events.Instant) map[events.OperationName]*backlog {
	all := map[events.OperationName]*backlog{}
	s.EachCohort(func(c aggregate.Cohort) bool {
		e := c.Effect
		_, lastExpiry := c.ExpiryRange()
		op := s.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
		if op == nil || e.IsCall() || lastExpiry <= now || now < s.NotBefore(e) || s.PauseOf(e) != nil || !r.MayCount(s, e) {
			return true
		}
		if s.IsHeldInOlderVersion(e) { // it takes no turns from the newer version
			return true
		}
		if all[e.Operation()] == nil {
			all[e.Operation()] = &backlog{queueOf: map[sender]int{}, byVersion: map[int64]int64{}}
		}
		all[e.Operation()].add(c, op.Contract, s.PacingOf(op.Contract))
		return true
	})
	inFlight := CountInFlight(s)
	for name, b := range all {
		b.setPace(s, name, inFlight[name])
		if b.concurrency > 1 {
			b.interleaveTasks()
		}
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

// LateEffects returns a function that reports whether the turn of an admitted effect, or of a cohort's stand-in,
// comes after its expiry at the observed pace.
func LateEffects(s *aggregate.State, now events.Instant) func(*aggregate.Effect) bool {
	late := map[string]bool{}
	for _, b := range collectBacklogs(s, Owner(), now) {
		b.forecast(now, func(c aggregate.Cohort, isLate bool) {
			if isLate {
				late[c.Key()] = true
			}
		})
	}
	return func(e *aggregate.Effect) bool {
		if len(late) == 0 {
			return false
		}
		single, shared := s.CohortKeys(e)
		return late[single] || late[shared]
	}
}
