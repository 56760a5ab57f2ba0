package projector

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Limits on [ConcernGroup.Samples]. A reader has to count how many superseded requests were performed.
const (
	maxConcernSamples    = 16
	maxSupersededSamples = 512
)

// A ConcernGroup is the effects of one operation in one tenant that need attention for one cause. A group
// without a cause stands for the effects that the reader may not see, and has only its tenant.
type ConcernGroup struct {
	Tenant    events.Tenant
	Operation events.OperationName
	Cause     wire.AttentionCause
	// Absent is set for the separate group of the effects that [aggregate.State.IsProvenAbsent] selects.
	Absent  bool
	Count   int64
	Dropped int64 // how many of them [Projection.Dropped] counts too
	Amounts events.Amounts
	// Corrected is the sum of the maximum costs of the corrections that have stopped the effects, and
	// Uncosted the number of effects without such a cost.
	Corrected events.Amounts
	Uncosted  int64
	Since     events.Instant
	ExpiresAt events.Instant    // the first expiry of those that wait, or zero
	Samples   []events.EffectID // the first of the effects, and the last few
	// Resources counts the open effects of each resource, as far as their records were read.
	Resources map[string]int64
	// Tasks and Runs do the same for each task and run.
	Tasks map[events.TaskID]int64
	Runs  map[events.RunID]int64
	// Waits tells why the admitted ones among the samples wait.
	Waits map[events.EffectID]aggregate.Wait
}

// Concerns groups the effects that need attention and that a user may see, or all of them if the caller is
// nil. It also returns the state that it describes. `waits` tells why admitted effects wait, and may be nil.
//
// If the store has failed, or does not respond before ctx ends, Concerns returns an error together with
// groups whose ended effects are those of the previous call.
func (p *Projection) Concerns(ctx context.Context, c *aggregate.Caller,
	waits func(*aggregate.State, events.Instant) func(*aggregate.Effect) aggregate.Wait) ([]ConcernGroup, *aggregate.State, error) {
	var reader aggregate.Caller // the zero value stands for the owner
	if c != nil {
		reader = *c
		if reader == (aggregate.Caller{}) {
			return nil, p.State(), nil
		}
	}
	s, ended, err := p.endedConcerns(ctx, reader)
	s = s.Reading()
	x, now := &concernCounter{stepAccess: newStepAccess(snapshot{state: s}, reader)}, p.now(s)
	for _, g := range ended {
		g.Amounts, g.Corrected, g.Samples = maps.Clone(g.Amounts), maps.Clone(g.Corrected), slices.Clone(g.Samples)
		g.Waits = map[events.EffectID]aggregate.Wait{}
		x.groups = append(x.groups, g)
	}
	x.waitOf = askOnce(waits, s, now)
	s.EachOpenConcernByCohort(now, x.waitOf, func(c *aggregate.Concern) { x.addOpen(c, now) },
		func(c aggregate.CohortConcern) { x.addCohort(c, now) })
	return x.groups, s, errors.Join(err, s.Unread())
}

type waitSource = func(*aggregate.State, events.Instant) func(*aggregate.Effect) aggregate.Wait

// askOnce calls `waits` only when an effect is admitted, because a standby has to ask the leader.
func askOnce(waits waitSource, s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	if waits == nil {
		return func(*aggregate.Effect) aggregate.Wait { return aggregate.Wait{} }
	}
	waitOf := sync.OnceValue(func() func(*aggregate.Effect) aggregate.Wait { return waits(s, now) })
	return func(e *aggregate.Effect) aggregate.Wait { return waitOf()(e) }
}

// endedConcerns returns the groups of the rows, which must not be modified, and their state.
func (p *Projection) endedConcerns(ctx context.Context, reader aggregate.Caller) (*aggregate.State, []ConcernGroup, error) {
	var state *aggregate.State
	var count cachedCount[ConcernGroup]
	err := p.concerns.run(ctx, func() error {
		return p.withSnapshot(func(s snapshot) error {
			state, count = s.state, p.concerns.get(reader)
			now, basis := p.now(state), countBasis{s.concernChanges, state.Head().Retractions}
			if count.isValid(basis, now) {
				return nil
			}
			s.state = state.Reading()
			x := &concernCounter{stepAccess: newStepAccess(s, reader)}
			until, err := x.addRows(now)
			if err = errors.Join(err, s.state.Unread()); err != nil {
				return err
			}
			needsRecords := slices.ContainsFunc(x.groups, func(g ConcernGroup) bool { return g.Absent || g.Cause == wire.AttentionCharged })
			if x.records > 0 || needsRecords { // collection can hide or regroup such an effect without changing its row
				until = min(until, now.Add(aggregate.AttentionGrace))
			}
			count = cachedCount[ConcernGroup]{totals: x.groups, basis: basis, from: now, until: until}
			p.concerns.set(reader, count)
			return nil
		})
	})
	if err != nil {
		return p.State(), p.concerns.get(reader).totals, err
	}
	return state, count.totals, nil
}

// A concernCounter is one count of the effects that need attention.
type concernCounter struct {
	stepAccess
	groups  []ConcernGroup // sorted by tenant, operation and cause
	waitOf  func(*aggregate.Effect) aggregate.Wait
	evicted int64 // number of evicted records that were read
}

// addRows counts the ended effects, and returns the time at which the count changes without an event.
func (x *concernCounter) addRows(now events.Instant) (until events.Instant, err error) {
	decoder, until := newNotDoneDecoder(x.state), aggregate.Never
	changesAt := func(at events.Instant) {
		if at > now {
			until = min(until, at)
		}
	}
	err = scan(x.rows, []byte{tableConcern}, func(key, value []byte) error {
		r, err := decoder.decodeConcern(value, now)
		changesAt(r.from)
		if r.step == nil {
			return err
		}
		changesAt(r.step.DroppedAt)
		changesAt(r.step.DroppedAt.Add(aggregate.DroppedFor))
		_, id, _ := cutBytes(key)
		if g := x.add(r.cause, &r.step.NotDone, id); g != nil && r.step.IsDropped(now) && !r.step.isCalledOff() {
			g.Dropped++
		}
		return nil
	})
	return until, err
}

func (x *concernCounter) addOpen(c *aggregate.Concern, now events.Instant) {
	x.records = 0 // these records are in memory, or have a limit of their own
	e := x.state.Effect(c.Step.EffectID)
	if e == nil {
		c.Step.Version = leastVisibleVersion(x.state, x.reader, *c.Step)
	}
	g := x.add(c.Cause, c.Step, []byte(c.Step.EffectID))
	if g == nil || e == nil {
		return
	}
	if g.Resources == nil {
		g.Resources, g.Tasks, g.Runs = map[string]int64{}, map[events.TaskID]int64{}, map[events.RunID]int64{}
	}
	g.Resources[c.Step.Resource]++
	g.Tasks[c.Step.TaskID]++
	g.Runs[c.Step.RunID]++
	if e.State == wire.StateAdmitted {
		g.Waits[e.ID] = x.waitOf(e)
	}
	switch {
	case x.state.HasLapsed(e, now):
		if n := x.state.NotDoneAt(e.ID, now); n != nil && n.IsDropped(now) {
			g.Dropped++
		}
	case e.Claim == nil && !e.State.Terminal() && e.State != wire.StateUnknown:
		g.ExpiresAt = min(cmp.Or(g.ExpiresAt, aggregate.Never), e.ExpiresAt())
	}
}

// maxEvictedReads is how many evicted records one count reads to divide cohorts exactly.
const maxEvictedReads = 4096

// addCohort counts a cohort as a whole if that gives the same result as its records. After maxEvictedReads, it does
// so anyway, with the cause of the cohort's oldest effect.
func (x *concernCounter) addCohort(c aggregate.CohortConcern, now events.Instant) {
	n, coverage := c.Concern.Step, policy.CoversAll
	if x.reader != (aggregate.Caller{}) {
		if n.Tenant != x.reader.Tenant {
			return
		}
		coverage = x.coverageOf(n)
	}
	firstExpiry, _ := c.Cohort.ExpiryRange()
	i, hasSamples := x.findGroup(ConcernGroup{Tenant: n.Tenant, Operation: n.Operation, Cause: c.Concern.Cause})
	// A cohort's earliest times may be those of effects that have left it.
	keepsTimes := hasSamples && x.groups[i].Since <= n.Since && cmp.Or(x.groups[i].ExpiresAt, aggregate.Never) <= firstExpiry
	mayRead := x.evicted < maxEvictedReads
	switch {
	case coverage == policy.CoversNone, coverage == policy.CoversSome && !mayRead:
		x.group(ConcernGroup{Tenant: n.Tenant})
	case coverage == policy.CoversAll && hasSamples && !mayRead, coverage == policy.CoversAll && keepsTimes && c.IsUniform:
		g := &x.groups[i]
		g.addTotals(n, c.Cohort.Count)
		g.ExpiresAt = min(cmp.Or(g.ExpiresAt, aggregate.Never), firstExpiry)
	default:
		x.evicted += c.Cohort.Count
		for e := range x.state.Members(c.Cohort) {
			if own := x.state.ConcernAt(e.ID, x.waitOf(e), now); own != nil {
				x.addOpen(own, now)
			}
		}
	}
}

// addTotals counts effects whose amounts add up to those of n.
func (g *ConcernGroup) addTotals(n *aggregate.NotDone, count int64) {
	g.Count, g.Since = g.Count+count, min(g.Since, n.Since)
	for u, amount := range n.Requested {
		g.Amounts[u] = min(g.Amounts[u]+amount, events.MaxAmount)
	}
	for u, amount := range n.Corrected {
		g.Corrected[u] = min(g.Corrected[u]+amount, events.MaxAmount)
	}
	if len(n.Corrected) == 0 {
		g.Uncosted += count
	}
}

// leastVisibleVersion returns the version of n. If that is no longer known, it prefers one that the reader
// may not fully see.
func leastVisibleVersion(s *aggregate.State, reader aggregate.Caller, n aggregate.NotDone) int64 {
	if n.Version != 0 {
		return n.Version
	}
	for _, o := range s.Operations() {
		n.Version = o.Contract.Version
		if o.Contract.Name == n.Operation && s.NotDoneCoverage(reader, &n) != policy.CoversAll {
			return n.Version
		}
	}
	return 0
}

// add counts an effect and returns its group, or nil if the reader may not see it.
func (x *concernCounter) add(cause wire.AttentionCause, n *aggregate.NotDone, id []byte) *ConcernGroup {
	switch {
	case x.reader == aggregate.Caller{}:
	case n.Tenant != x.reader.Tenant:
		return nil
	case !x.isVisible(n, id):
		x.group(ConcernGroup{Tenant: n.Tenant})
		return nil
	}
	step := *n
	step.EffectID = events.EffectID(id) // a row has it in its key
	g := x.group(ConcernGroup{Tenant: n.Tenant, Operation: n.Operation, Cause: cause, Absent: x.state.IsProvenAbsent(&step, cause), Since: n.Since})
	if cause == wire.AttentionCharged {
		step.Requested = x.chargeOf(step.EffectID)
	}
	g.addTotals(&step, 1)
	limit := maxConcernSamples
	if cause == causeSuperseded {
		limit = maxSupersededSamples
	}
	if len(g.Samples) == limit {
		delete(g.Waits, g.Samples[1])
		g.Samples = slices.Delete(g.Samples, 1, 2)
	}
	g.Samples = append(g.Samples, step.EffectID)
	return g
}

// chargeOf returns the present cost of an effect. The state keeps none for a collected one.
func (x *concernCounter) chargeOf(id events.EffectID) events.Amounts {
	e := x.state.Effect(id)
	if e == nil {
		return nil
	}
	charge := maps.Clone(x.state.View(e, e.UpdatedAt).Charged)
	delete(charge, aggregate.UnitEffects)
	return charge
}

func (x *concernCounter) findGroup(like ConcernGroup) (i int, found bool) {
	return slices.BinarySearchFunc(x.groups, like, func(a, b ConcernGroup) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Cause, b.Cause), compareAbsent(a, b))
	})
}

// compareAbsent puts the group of absent effects first.
func compareAbsent(a, b ConcernGroup) int {
	switch {
	case a.Absent == b.Absent:
		return 0
	case a.Absent:
		return -1
	}
	return 1
}

func (x *concernCounter) group(empty ConcernGroup) *ConcernGroup {
	i, found := x.findGroup(empty)
	if !found {
		empty.Amounts, empty.Corrected, empty.Waits = events.Amounts{}, events.Amounts{}, map[events.EffectID]aggregate.Wait{}
		x.groups = slices.Insert(x.groups, i, empty)
	}
	return &x.groups[i]
}
