package replay

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Part is a filter on the contents of a [Moment]. The zero Part selects everything.
type Part struct {
	Tenant    events.Tenant
	Task      events.TaskID // also matches the task's descendants
	Effect    events.EffectID
	State     wire.State // the effect's state, as the API reports it
	Operation events.OperationName
	Since     events.Instant // matches effects created at or after this time
	Until     events.Instant // matches effects created before this time
	Search    aggregate.Search
	// Fields and ShowFields are as in [wire.ListRequest].
	Fields     *wire.FieldFilter
	ShowFields *[]string
	// SearchValue also passes Search for an effect that has this value in an exposed field.
	SearchValue string
	// NoSubtasks limits the effects to those of Task itself.
	NoSubtasks bool
	wire.EffectFilter
}

// includesEffect reports whether an effect matches the filter, ignoring the State field.
func (p Part) includesEffect(s *aggregate.State, e *aggregate.Effect) bool {
	return p.includes(s, &wire.Effect{EffectID: e.ID, Tenant: e.Tenant, Operation: e.Operation(), TaskID: e.TaskID(), CreatedAt: e.CreatedAt})
}

// matchesView reports whether an effect passes the conditions that [Part.includes] ignores.
// e is nil if the effect has been collected.
func (p Part) matchesView(s *aggregate.State, v *wire.Effect, e *aggregate.Effect) bool {
	switch {
	case p.State != "" && p.State != v.State, !p.Matches(v):
		return false
	case p.Fields != nil && !hasFields(s, e, *p.Fields):
		return false
	case p.Search.Matches(v):
		return true
	}
	return p.SearchValue != "" && hasValue(s, e, wire.AnyField, p.SearchValue)
}

func hasFields(s *aggregate.State, e *aggregate.Effect, f wire.FieldFilter) bool {
	for name, values := range f {
		for _, value := range values {
			if !hasValue(s, e, name, value) {
				return false
			}
		}
	}
	return true
}

func hasValue(s *aggregate.State, e *aggregate.Effect, wantedName, wanted string) bool {
	if e == nil {
		return false
	}
	for name, value := range s.FieldValues(e.Prepared) {
		isNamed := wantedName == name || wantedName == wire.AnyField
		if isNamed && value == wanted {
			return true
		}
	}
	return false
}

// missesCollected reports whether the filter cannot find a collected effect that it matched before. A
// past state has the exposed fields of such an effect only if it has been kept.
func (p Part) missesCollected(kept *keptEffects) bool {
	if kept.covers(p) { // see [collectedEffect.view] for the members that remain
		return p.mayMatchCollected() && (p.Reason != "" || p.ApprovedBy != "" || p.Search.String() != "")
	}
	return p.mayMatchCollected()
}

// mayMatchCollected reports whether the filter asks for anything that a state loses by collection.
func (p Part) mayMatchCollected() bool {
	r := wire.ListRequest{State: string(p.State), EffectFilter: p.EffectFilter}
	usesFields := p.Fields != nil || p.ShowFields != nil || p.SearchValue != ""
	if p.SelectsNotDone() {
		return usesFields
	}
	return r.LosesCollected()
}

func (p Part) includes(s *aggregate.State, e *wire.Effect) bool {
	switch {
	case p.Tenant != "" && e.Tenant != p.Tenant,
		p.Effect != "" && e.EffectID != p.Effect,
		p.Operation != "" && e.Operation != p.Operation,
		p.Since != 0 && e.CreatedAt < p.Since,
		p.Until != 0 && e.CreatedAt >= p.Until:
		return false
	case p.Task == "" || e.TaskID == p.Task:
		return true
	case p.NoSubtasks:
		return false
	}
	t := s.Task(e.Tenant, e.TaskID)
	return t != nil && s.Under(t, p.Task)
}

// includesTask reports whether a task matches the filter. If the filter selects a single effect,
// only that effect's task and the task's ancestors match.
func (p Part) includesTask(s *aggregate.State, t *aggregate.Task) bool {
	switch {
	case p.Tenant != "" && t.Tenant != p.Tenant, p.Task != "" && !s.Under(t, p.Task):
		return false
	case p.Effect == "":
		return true
	}
	e := s.Effect(p.Effect)
	if e == nil || e.Tenant != t.Tenant {
		return false
	}
	paid := s.Task(e.Tenant, e.TaskID())
	return paid != nil && s.Under(paid, t.ID)
}
