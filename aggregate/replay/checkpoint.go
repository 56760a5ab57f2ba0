package replay

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Checkpoint is a stored state at the end of an entry, with its indexes. The indexes only save work:
// if a method fails, a [Moment] scans its own state instead.
type Checkpoint interface {
	// State returns the state, which must not be modified.
	State() *aggregate.State
	// Scan calls f for the live effects of the part's tenant that are older than `before`, newest first,
	// until f returns false. It may omit those that the part's task, state, operation or times exclude.
	// If the part selects steps that are not done, it may omit those that can match only after an event
	// about their step, a gap or an upgrade.
	// A terminal effect can have a summary, for which filters give the same result as for its view, and in
	// which each of [aggregate.Effect.OtherReferences] is a correction. It is valid during the call.
	Scan(part Part, before events.EffectID, f func(id events.EffectID, summary *wire.Effect) bool) error
	// Find returns the live or collected effects that have the request's ID, intent or idempotency key.
	// Of the attempts that share a key, it returns one.
	Find(r wire.GetRequest) ([]*aggregate.Causal, error)
	// Newest returns the position of the last event of a topic (see [Topics]), or zero if it is not known.
	Newest(topic string) (events.Position, error)
}

// NewFrom is like [New], but starts at a checkpoint, which must precede every point. The fold's first
// entry is the one after the checkpoint.
func NewFrom(c Checkpoint, points ...Point) *Fold {
	f := New(points...)
	f.state, f.time = c.State().Branch(), c.State().Head().Time
	o := &origin{Checkpoint: c, effects: map[events.EffectID]bool{}, runs: map[string]bool{}}
	o.newestFirst = sync.OnceValue(func() []events.EffectID { return sortNewestFirst(o.effects) })
	f.origin = o
	return f
}

// LastPolicy returns the position of the event that set a checkpoint's policy, or zero if it is not known.
func LastPolicy(c Checkpoint) events.Position {
	at, err := c.Newest(topicPolicy)
	if err != nil {
		return events.Position{}
	}
	return at
}

// Start returns the position of the checkpoint from which m was replayed, or zero if it was replayed
// from the first entry.
func (m Moment) Start() events.Position {
	if m.origin == nil {
		return events.Position{}
	}
	return m.origin.State().Head().Last
}

// An origin is a fold's checkpoint, and the records that the fold has changed since. Every other record
// is the same in all of the fold's moments, so the checkpoint's indexes are still true for it.
type origin struct {
	Checkpoint
	effects     map[events.EffectID]bool
	runs        map[string]bool          // by record ID
	newestFirst func() []events.EffectID // the keys of `effects`, once the fold has ended
}

// addChanges records the touched records of s. It does nothing if o is nil.
func (o *origin) addChanges(s *aggregate.State) {
	if o == nil {
		return
	}
	for _, k := range s.Touched() {
		switch k.Kind {
		case aggregate.KindEffect, aggregate.KindUnapplied:
			o.effects[events.EffectID(k.ID)] = true
		case aggregate.KindRun, aggregate.KindTally:
			o.runs[k.ID] = true
		default: // the other records are read without an index
		}
	}
}

// addStep records the latest attempt of an event's step, because evidence about an earlier attempt can change
// whether the step is done. It does nothing if o is nil.
func (o *origin) addStep(s *aggregate.State, ev *events.Event) {
	if o == nil || ev.EffectID == "" {
		return
	}
	switch ev.Data.(type) {
	case events.Prepared, events.Permitted, events.Admitted, events.Dispatched, events.Settled:
	default:
		o.effects[cmp.Or(s.LatestAttempt(ev.Tenant, ev.RunID, ev.CausalID), ev.EffectID)] = true
	}
}

// canScan reports whether the checkpoint's indexes cover the part's effects in s. It is false if o is nil.
func (o *origin) canScan(s *aggregate.State, part Part) bool {
	if o == nil || part.Tenant == "" {
		return false
	}
	hasSameRules := s.Format() == o.State().Format() && reflect.DeepEqual(s.Head().Gap, o.State().Head().Gap)
	return hasSameRules || !part.SelectsNotDone()
}

func sortNewestFirst(ids map[events.EffectID]bool) []events.EffectID {
	return slices.SortedFunc(maps.Keys(ids), func(a, b events.EffectID) int { return cmp.Compare(b, a) })
}

// eachCandidate calls f, newest first, for a superset of the effects that match the part and are older than
// `before`. It stops when f returns false.
func (o *origin) eachCandidate(s *aggregate.State, part Part, before events.EffectID, f func(events.EffectID) bool) error {
	changed, wantsMore := o.newestFirst(), true
	visitChangedAfter := func(id events.EffectID) {
		for ; wantsMore && len(changed) > 0 && changed[0] > id; changed = changed[1:] {
			if before == "" || changed[0] < before {
				wantsMore = f(changed[0])
			}
		}
	}
	err := o.Scan(part, before, func(id events.EffectID, summary *wire.Effect) bool {
		visitChangedAfter(id)
		if wantsMore && !o.effects[id] && !part.excludesSummary(s, summary) {
			wantsMore = f(id)
		}
		return wantsMore
	})
	if err == nil {
		visitChangedAfter("")
	}
	return err
}

// excludesSummary reports whether a summary, which may be nil, proves that its effect does not match.
func (p Part) excludesSummary(s *aggregate.State, x *wire.Effect) bool {
	switch {
	case x == nil:
		return false
	case !p.includes(s, x), p.State != "" && p.State != x.State, !p.Matches(x):
		return true
	}
	isGuarded := x.Operation == wire.GuardOperation || x.Operation == wire.GuardAllowedOperation
	searchesRecord := isGuarded || p.SearchValue != ""
	return !searchesRecord && !p.Search.Matches(x)
}

// isPlainSuccess reports whether e has succeeded, and no operator or later evidence has questioned that.
func isPlainSuccess(e *aggregate.Effect) bool {
	if e == nil || e.Settled == nil || len(e.OtherReferences()) > 0 || e.OpenContradictions() > 0 {
		return false
	}
	if e.Completion != nil {
		return e.Completion.Outcome == events.OutcomeSucceeded
	}
	return e.Settled.Outcome == events.OutcomeSucceeded
}

// isPlainSummary is [isPlainSuccess] for a summary, which may be nil.
func isPlainSummary(x *wire.Effect) bool {
	return x != nil && x.Outcome == events.OutcomeSucceeded && len(x.Corrections) == 0 && x.ContradictionsOpen == 0
}

// findCollected is like [aggregate.State.CausalOf] for an effect that is not live.
func (m Moment) findCollected(id events.EffectID) *aggregate.Causal {
	if m.origin == nil {
		return m.State.CausalOf(id)
	}
	found, err := m.origin.Find(wire.GetRequest{EffectID: id})
	if err == nil && len(found) == 0 && !m.origin.effects[id] {
		return nil
	}
	for _, was := range found {
		if c := m.State.Causal(was.Tenant, was.RunID, was.CausalID); c != nil && c.EffectID == id {
			return c
		}
	}
	return m.State.CausalOf(id)
}

// eachOwnerCandidate calls f, oldest first, for a superset of the live effects that have the request's intent
// or idempotency key. It stops when f returns false.
func (m Moment) eachOwnerCandidate(r wire.GetRequest, f func(*aggregate.Effect) bool) {
	ids, isComplete := m.findOwnerCandidates(r)
	if !isComplete {
		m.State.EachEffect(f)
		return
	}
	for _, id := range slices.Backward(sortNewestFirst(ids)) {
		if e := m.State.Effect(id); e != nil && !f(e) {
			return
		}
	}
}

func (m Moment) findOwnerCandidates(r wire.GetRequest) (_ map[events.EffectID]bool, isComplete bool) {
	if m.origin == nil {
		return nil, false
	}
	found, err := m.origin.Find(r)
	ids := maps.Clone(m.origin.effects)
	for _, c := range found {
		if m.State.Effect(c.EffectID) == nil { // a later attempt with its key may still be live
			return nil, false
		}
		ids[c.EffectID] = true
	}
	return ids, err == nil
}
