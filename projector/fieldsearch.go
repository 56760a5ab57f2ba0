package projector

import (
	"cmp"
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A fieldSearch compares and shows exposed fields for one request. It treats an effect whose values the
// reader may not read like an effect without them, before anything is counted (invariant P15).
//
// A nil fieldSearch matches nothing.
type fieldSearch struct {
	snapshot
	reader   aggregate.Caller
	required fieldConditions // the request's `fields`
	searched fieldConditions // its search text, with `search_fields`
	coverage map[string]policy.Coverage
	past     *collectedReader
	canceled func() error
	err      error // the first failure of the store
	// hasUnread is set if an effect that the reader may see could not be read from the log.
	hasUnread bool
}

// withFilter is like [Projection.withSnapshot], and prepares f for that snapshot.
func (q *Queries) withFilter(ctx context.Context, f *filter, use func(snapshot) error) error {
	var canceled error
	err := q.projection.withSnapshot(func(s snapshot) error {
		f.subtree.load(s.state)
		if user, _ := s.state.User(f.caller.Actor()); !usesFields(&f.request) || !user.ReadsLog() {
			return use(s)
		}
		x := &fieldSearch{snapshot: s, reader: f.caller, coverage: map[string]policy.Coverage{}, canceled: ctx.Err,
			past: newCollectedReader(ctx, s, q.log)}
		f.fields = x
		err := x.open(&f.request)
		if err == nil {
			err = use(s)
		}
		canceled = ctx.Err()
		return errors.Join(err, x.err, x.past.err, x.required.close(), x.searched.close())
	})
	return cmp.Or(err, canceled)
}

func usesFields(r *wire.ListRequest) bool { return comparesFields(r) || r.ShowFields != nil }

func comparesFields(r *wire.ListRequest) bool { return r.HasFieldFilter() || searchesFields(r) }

func searchesFields(r *wire.ListRequest) bool { return r.SearchFields && r.Search != "" }

// startsFromFields reports whether the candidates of r come from the index of exposed fields, which
// includes collected effects. The other lists have shorter indexes of their own.
func startsFromFields(r *wire.ListRequest) bool { return r.HasFieldFilter() && r.LosesCollected() }

func (x *fieldSearch) open(r *wire.ListRequest) (err error) {
	if r.HasFieldFilter() {
		x.required, err = openFieldConditions(x.rows, x.reader.Tenant, *r.Fields)
	}
	if err == nil && searchesFields(r) {
		x.searched, err = openFieldConditions(x.rows, x.reader.Tenant, wire.FieldFilter{wire.AnyField: {r.Search}})
	}
	return err
}

func (x *fieldSearch) hasRequired(id events.EffectID) bool {
	return x != nil && x.mayRead(id, x.required.rowOf(id))
}

func (x *fieldSearch) hasSearched(id events.EffectID) bool {
	return x != nil && x.mayRead(id, x.searched.rowOf(id))
}

// each calls visit for the effects in a span that have the required values, newest first, until it
// returns false. It passes over those of other operations, unless `only` is empty.
func (x *fieldSearch) each(within span, only events.OperationName, visit func(events.EffectID) bool) {
	if x == nil {
		return
	}
	for bound := cmp.Or(within.to, "\xff"); x.canceled() == nil; {
		id, row := x.required.newestBefore(bound)
		if id == "" || id < within.from {
			return
		}
		bound = id
		if operation, _, _ := cutName(row); only != "" && operation != string(only) {
			continue
		}
		if x.mayRead(events.EffectID(id), row) && !visit(events.EffectID(id)) {
			return
		}
	}
}

// mayRead reports whether the effect of a row is visible, by the rule of `effect.history`.
func (x *fieldSearch) mayRead(id events.EffectID, row []byte) bool {
	if row == nil {
		return false
	}
	if coverage := x.coverageOf(row); coverage != policy.CoversSome {
		return coverage == policy.CoversAll
	}
	// A failure to read the log is not reported here, because that would reveal a match.
	return x.state.MaySee(x.reader, x.effect(id))
}

// effect returns a live effect, or the request of a collected one. It returns nil if that cannot be read.
func (x *fieldSearch) effect(id events.EffectID) *aggregate.Effect {
	if e := x.state.Effect(id); e != nil {
		return e
	}
	return x.past.effect(id)
}

// coverageOf returns which of the effects with a row's producer and contract the reader may see.
func (x *fieldSearch) coverageOf(row []byte) policy.Coverage {
	if coverage, isKnown := x.coverage[string(row)]; isKnown {
		return coverage
	}
	g, _, err := cutGroup(row)
	if err != nil {
		x.err = err
		return policy.CoversNone
	}
	user, _ := x.state.User(x.reader.Actor())
	coverage := x.state.NotDoneCoverage(x.reader, &aggregate.NotDone{Tenant: x.reader.Tenant, Principal: g.principal, Operation: g.operation, Version: g.version})
	hasOwnName := user.Role == events.RoleProducer && g.principal == user.Principal
	if hasOwnName && coverage == policy.CoversNone { // the name has belonged to several users
		coverage = policy.CoversSome
	}
	x.coverage[string(row)] = coverage
	return coverage
}

// collectedView returns the view of a collected effect that the reader may see, or nil if it cannot be read.
func (x *fieldSearch) collectedView(id events.EffectID) *wire.Effect {
	v := x.past.view(id)
	x.hasUnread = x.hasUnread || v == nil
	return v
}

// show adds the named fields to the view of an effect that the reader may see.
func (x *fieldSearch) show(v *wire.Effect, names *[]string) {
	if x == nil || names == nil {
		return
	}
	e := x.effect(v.EffectID)
	if e == nil {
		x.hasUnread = true
		return
	}
	v.Fields = x.state.ShownFields(e.Prepared, *names)
}
