package projector

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A sendingNode is a [node] that also knows why effects wait, and with which secrets it would send them.
type sendingNode interface {
	Waits(*aggregate.State, events.Instant) func(*aggregate.Effect) aggregate.Wait
	Fingerprint(*operation.Contract) events.Digest
}

func (f *filter) selectsConcerns() bool {
	return f.unindexed.Attention || f.unindexed.Cause != "" || f.unindexed.Absent != nil
}

// A concernList is one list or survey of the effects that need attention.
type concernList struct {
	snapshot
	filter *filter
	now    events.Instant
	node   sendingNode // may be nil
	waitOf func(*aggregate.Effect) aggregate.Wait
	open   map[events.EffectID]*aggregate.Concern // of the effects in memory
	// hasEvicted is set if an evicted effect may match. The candidates then include the tenant's admitted effects.
	hasEvicted  bool
	credentials map[events.Digest]events.Digest // by contract
}

func (q *Queries) newConcernList(s snapshot, f *filter) *concernList {
	x := &concernList{snapshot: s, filter: f, now: q.projection.now(s.state), open: map[events.EffectID]*aggregate.Concern{},
		credentials: map[events.Digest]events.Digest{}}
	var waits waitSource
	if n, isSending := q.node.(sendingNode); isSending {
		x.node, waits = n, n.Waits
	}
	x.waitOf = askOnce(waits, s.state, x.now)
	s.state.EachOpenConcernByCohort(x.now, x.waitOf, x.addOpen, func(c aggregate.CohortConcern) {
		cause := c.Concern.Cause
		if !c.IsUniform {
			cause = f.unindexed.Cause
		}
		x.hasEvicted = x.hasEvicted || x.mayMatch(cause, c.Concern.Step)
	})
	if f.unindexed.ForRetry {
		x.addStuck()
	}
	if f.unindexed.ForReplace {
		x.addOutdated()
	}
	return x
}

// addOpen adds a concern, which may be nil.
func (x *concernList) addOpen(c *aggregate.Concern) {
	if c != nil && x.mayMatch(c.Cause, c.Step) {
		x.open[c.Step.EffectID] = c
		// The search picks only a limited number of a held resource's effects from the evicted ones.
		x.hasEvicted = x.hasEvicted || x.state.EvictedBacklog() > 0 && x.isHeldByResource(c.Step.EffectID)
	}
}

func (x *concernList) isHeldByResource(id events.EffectID) bool {
	e := x.state.Effect(id)
	return e != nil && e.State == wire.StateAdmitted && x.waitOf(e).HeldResources != nil
}

// addStuck adds the effects that have a [aggregate.State.StuckConcern].
func (x *concernList) addStuck() {
	s := x.state
	s.Longest(wire.StatePermitted, func(e *aggregate.Effect, _ events.Instant) bool {
		x.addOpen(s.StuckConcern(e, "", x.now))
		return true
	})
	s.EachCohort(func(c aggregate.Cohort) bool {
		e, current := c.Effect, x.credential(c.Effect)
		switch bound := e.Permit.CredentialSHA256; {
		case c.IsSingle():
			x.addOpen(s.StuckConcern(e, current, x.now))
		case bound != "" && current != "" && bound != current:
			like := &aggregate.NotDone{Tenant: e.Tenant, Operation: e.Operation()}
			x.hasEvicted = x.hasEvicted || x.mayMatch(wire.AttentionCause(events.ReasonCredentialChanged), like)
		}
		return true
	})
}

// addOutdated adds the effects of [aggregate.State.OutdatedConcern].
func (x *concernList) addOutdated() {
	x.state.EachCohort(func(c aggregate.Cohort) bool {
		switch concern := x.state.OutdatedConcern(c.Effect, x.now); {
		case c.IsSingle():
			x.addOpen(concern)
		case concern != nil:
			x.hasEvicted = x.hasEvicted || x.mayMatch(concern.Cause, concern.Step)
		}
		return true
	})
}

// concernOf returns the concern about a candidate, or nil.
func (x *concernList) concernOf(id events.EffectID) *aggregate.Concern {
	if c := x.open[id]; c != nil {
		return c
	}
	e := x.state.Effect(id)
	if e == nil || e.State != wire.StateAdmitted {
		return x.state.EndedConcern(id)
	}
	if x.filter.unindexed.ForRetry {
		if c := x.state.StuckConcern(e, x.credential(e), x.now); c != nil && x.mayMatch(c.Cause, c.Step) {
			return c
		}
	}
	if x.filter.unindexed.ForReplace {
		if c := x.state.OutdatedConcern(e, x.now); c != nil && x.mayMatch(c.Cause, c.Step) {
			return c
		}
	}
	if c := x.state.ConcernAt(id, x.waitOf(e), x.now); c != nil && x.mayMatch(c.Cause, c.Step) {
		return c
	}
	return nil
}

func (x *concernList) mayMatch(cause wire.AttentionCause, n *aggregate.NotDone) bool {
	f := x.filter
	return n.Tenant == f.caller.Tenant && cmp.Or(f.unindexed.Cause, cause) == cause && cmp.Or(f.operation, n.Operation) == n.Operation
}

// each calls f for the candidates that are older than `before`, newest first, until f returns false. If it
// has the summary of a live effect, it passes that too, and has applied the filter.
func (x *concernList) each(before events.EffectID, f func(id events.EffectID, summary *wire.Effect) bool) error {
	open := slices.DeleteFunc(slices.Sorted(maps.Keys(x.open)), func(id events.EffectID) bool { return before != "" && id >= before })
	wantsMore, decoder := true, newNotDoneDecoder(x.state)
	visitOpenAfter := func(id events.EffectID) {
		for ; wantsMore && len(open) > 0 && open[len(open)-1] > id; open = open[:len(open)-1] {
			wantsMore = f(open[len(open)-1], nil)
		}
	}
	var rowErr error
	spans := []span{x.filter.span(concernPrefix(x.filter.caller.Tenant), before)}
	if x.hasEvicted {
		spans = append(spans, x.filter.span(statePrefix(x.filter.caller.Tenant, wire.StateAdmitted), before))
	}
	err := scanNewestFirst(x.rows, spans, func(id events.EffectID, value []byte) bool {
		visitOpenAfter(id)
		if isAdmitted := len(value) == 0; isAdmitted {
			if wantsMore && x.open[id] == nil {
				wantsMore = f(id, nil)
			}
			return wantsMore
		}
		summary, isCandidate, err := x.screen(decoder, id, value)
		if wantsMore && isCandidate {
			wantsMore = f(id, summary)
		}
		rowErr = err
		return wantsMore && err == nil
	})
	visitOpenAfter("")
	return errors.Join(err, rowErr)
}

// screen rules out a row without reading its record.
func (x *concernList) screen(d *notDoneDecoder, id events.EffectID, value []byte) (summary *wire.Effect, isCandidate bool, _ error) {
	f := x.filter
	by := x.now
	if f.unindexed.ForRetry {
		by = aggregate.Never
	}
	r, err := d.decodeConcern(value, by)
	if r.step == nil || !x.mayMatch(r.cause, &r.step.NotDone) || f.excludesNotDone(&r.step.NotDone, x.now) {
		return nil, false, err
	}
	if r.from > x.now && r.cause != wire.AttentionNotRetried { // a job that is still running
		return nil, false, nil
	}
	encoded, err := getOptional(x.rows, append(creationIndexPrefix(f.caller.Tenant), id...))
	if len(encoded) == 0 || f.unindexed.SelectsNotDone() || f.unindexed.Absent != nil {
		return nil, err == nil, err
	}
	v, err := f.summaries.decode(f.caller.Tenant, encoded)
	if err != nil {
		return nil, false, err
	}
	v.EffectID, v.MaxCost, v.Attention = id, r.step.Requested, &wire.Concern{Cause: r.cause, Since: r.step.Since}
	return v, f.selects(v), nil
}

// view returns a candidate with its concern, or nil if it does not match or the caller may not see it.
func (x *concernList) view(id events.EffectID) (v *wire.Effect) {
	s, c := x.state, x.concernOf(id)
	switch e := s.Effect(id); {
	case c == nil:
	case e == nil:
		v = x.collectedView(*c.Step)
	case s.MaySee(x.filter.caller, e):
		v = s.ListedView(e, x.now)
	}
	if v == nil {
		return nil
	}
	known := x.conditions(s.Effect(id))
	v.Attention = s.ConcernView(c, known.Credential, x.now)
	if !x.filter.selects(v) {
		return nil
	}
	if v.Verdict == nil || known.Wait != nil {
		v.Verdict = s.Verdict(id, known, x.now)
	}
	if x.filter.unindexed.ForReplace {
		v.Attention.NoRetry = v.Verdict.WhyNotReplace()
	}
	return v
}

// conditions returns what the node knows about an admitted effect, and the zero value for any other.
func (x *concernList) conditions(e *aggregate.Effect) aggregate.Conditions {
	if e == nil || e.State != wire.StateAdmitted {
		return aggregate.Conditions{}
	}
	return aggregate.Conditions{Wait: new(x.waitOf(e)), Credential: x.credential(e)}
}

func (x *concernList) collectedView(n aggregate.NotDone) *wire.Effect {
	s := x.state
	n.Version = leastVisibleVersion(s, x.filter.caller, n)
	if s.NotDoneCoverage(x.filter.caller, &n) != policy.CoversAll {
		return nil
	}
	if listed := s.NotDoneAt(n.EffectID, x.now); listed != nil {
		return s.CollectedNotDoneView(listed, x.now)
	}
	v := s.CollectedNotDoneView(&n, x.now)
	if v != nil {
		v.NotDone = nil
	}
	return v
}

// credential returns the fingerprint of the secrets with which an admitted effect would be sent, or "".
func (x *concernList) credential(e *aggregate.Effect) events.Digest {
	if x.node == nil || e.State != wire.StateAdmitted {
		return ""
	}
	o := x.state.Operation(e.Operation(), e.Prepared.Binding.OperationVersion)
	if o == nil {
		return ""
	}
	if _, isKnown := x.credentials[o.Contract.Digest]; !isKnown {
		x.credentials[o.Contract.Digest] = x.node.Fingerprint(o.Contract)
	}
	return x.credentials[o.Contract.Digest]
}

// listConcerns is [Queries.list] for the effects that need attention.
func (q *Queries) listConcerns(ctx context.Context, f *filter, before events.EffectID, limit int) (any, *wire.Error) {
	var out *page[*wire.Effect]
	err := q.withFilter(ctx, f, func(s snapshot) error {
		x := q.newConcernList(s, f)
		out = newPage(s.state, f, limit, func(e *aggregate.Effect) (*wire.Effect, int64) { return f.item(x.view(e.ID), e) })
		out.renderCollected = func(id events.EffectID) (*wire.Effect, int64) { return f.item(x.view(id), nil) }
		err := x.each(before, func(id events.EffectID, _ *wire.Effect) bool { return out.add(id) })
		if isForRetry := f.unindexed.ForRetry || f.unindexed.ForReplace; err != nil || !isForRetry {
			return err
		}
		return x.markRepeatedWork(out.Items)
	})
	if err != nil {
		return nil, newUnavailableError(err)
	}
	out.MayOmit = f.omissions(out.state, out.isStopped)
	return &out.List, nil
}

// surveyConcerns is [Queries.Survey] for the effects that need attention.
func (x *survey) surveyConcerns(list *concernList) (complete bool, _ error) {
	candidates := 0
	isWithinLimits := func() bool { return x.records <= maxSurveyedRecords && candidates <= 2*maxSurveyedLookups }
	err := list.each("", func(id events.EffectID, summary *wire.Effect) bool {
		candidates++
		if summary != nil {
			x.visitIfVisible(summary, true)
		} else if v := list.view(id); v != nil {
			x.visit(v)
		}
		return isWithinLimits()
	})
	return isWithinLimits(), err
}
