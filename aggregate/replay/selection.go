package replay

import (
	"cmp"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A selection limits a comparison to the effects and runs that can differ between two moments. A nil
// selection has all of them.
type selection struct {
	effects map[events.EffectID]bool
	runs    map[string]bool // by record ID
}

func runRecordID(t events.Tenant, id events.RunID) string { return string(t) + "\x00" + string(id) }

// selectChangeable returns nil unless both moments come from one checkpoint whose indexes can be read.
func selectChangeable(from, to Moment, part Part) *selection {
	o := to.origin
	if o == nil || from.origin != o || part.Effect != "" {
		return nil
	}
	sel := &selection{effects: maps.Clone(o.effects), runs: maps.Clone(o.runs)}
	for id := range o.effects {
		if e := to.State.Effect(id); e != nil {
			sel.addRunOf(e)
		} else {
			sel.addRunOf(from.State.Effect(id))
		}
	}
	for _, part.Tenant = range listTenants(o.State(), part.Tenant) {
		if sel.addLapsingRuns(o, to.State, part.Tenant) != nil || sel.addUnchangedEffects(o, to.State, part) != nil {
			return nil
		}
	}
	return sel
}

// listTenants returns the given tenant or, if that is empty, every tenant that has a task.
func listTenants(s *aggregate.State, only events.Tenant) (all []events.Tenant) {
	if only != "" {
		return []events.Tenant{only}
	}
	s.EachTask(func(t *aggregate.Task) bool {
		if !slices.Contains(all, t.Tenant) {
			all = append(all, t.Tenant)
		}
		return true
	})
	return all
}

func (sel *selection) addRunOf(e *aggregate.Effect) {
	if e != nil {
		sel.runs[runRecordID(e.Tenant, e.Prepared.Context.RunID)] = true
	}
}

// addLapsingRuns adds the runs whose counts can change without an event.
func (sel *selection) addLapsingRuns(o *origin, s *aggregate.State, tenant events.Tenant) (err error) {
	for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted} {
		err = cmp.Or(err, o.Scan(Part{Tenant: tenant, State: state}, "", func(id events.EffectID, _ *wire.Effect) bool {
			sel.addRunOf(s.Effect(id))
			return true
		}))
	}
	return err
}

// addUnchangedEffects adds the effects whose views can change without their records. For each selected run,
// it also adds one plain success, because a task shows only the runs of its effects.
func (sel *selection) addUnchangedEffects(o *origin, s *aggregate.State, part Part) error {
	lacksEffect := maps.Clone(sel.runs)
	return o.Scan(part, "", func(id events.EffectID, summary *wire.Effect) bool {
		if !isPlainSummary(summary) {
			sel.effects[id] = true
			return true
		}
		run := runRecordID(summary.Tenant, summary.RunID)
		if lacksEffect[run] && !o.effects[id] && !part.excludesSummary(s, summary) {
			sel.effects[id], lacksEffect[run] = true, false
		}
		return true
	})
}

// listRunIDs returns the record IDs of the runs to show, in order. It returns false if the list would have
// every run.
func (sel *selection) listRunIDs(part Part, effects []*wire.Effect) (_ []string, isLimited bool) {
	if part.Task != "" || part.Effect != "" {
		shown := map[string]bool{}
		for _, x := range effects {
			shown[runRecordID(x.Tenant, x.RunID)] = true
		}
		return slices.Sorted(maps.Keys(shown)), true
	}
	if sel == nil {
		return nil, false
	}
	return slices.Sorted(maps.Keys(sel.runs)), true
}
