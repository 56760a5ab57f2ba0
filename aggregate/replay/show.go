package replay

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Show returns the ledger's contents as of m, in the same format as the API replies. It fails if
// the filter specifies an effect or task that did not exist at that point.
func (m Moment) Show(part Part) (*wire.Replay, *wire.Error) {
	out := m.buildReplay(part)
	switch {
	case part.Effect != "" && len(out.Effects) == 0:
		return nil, wire.NoSuchEffect()
	case part.Task != "" && len(out.Tasks) == 0:
		return nil, wire.NoSuchTask("task_id")
	}
	return out, nil
}

func (m Moment) buildReplay(part Part) *wire.Replay {
	s, head := m.State, m.State.Head()
	out := &wire.Replay{
		LedgerID: head.LedgerID, StoreFingerprint: head.Fingerprint, Position: head.Last, Time: m.Time, Digest: s.Digest(),
		EffectRecords: int64(s.EffectCount()), LiveBytes: head.LiveBytes, Limits: head.Limits, States: map[wire.State]int64{},
		Effects: m.filterEffects(part),
	}
	out.Policy.Policy, out.Policy.PolicySHA256, out.Policy.Revision = s.Policy()
	for _, u := range s.Users() {
		if part.Tenant == "" || u.Tenant == part.Tenant {
			out.Users = append(out.Users, u)
		}
	}
	if out.Pauses = s.AllPauses(); part.Tenant != "" {
		out.Pauses = s.Pauses(part.Tenant)
	}
	for _, o := range s.Operations() {
		out.Operations = append(out.Operations, s.OperationView(o))
	}
	s.EachTask(func(t *aggregate.Task) bool {
		if part.includesTask(s, t) {
			out.Tasks = append(out.Tasks, wire.TenantTask{Tenant: t.Tenant, Task: *s.TaskViewAt(t, m.Time, aggregate.LimitScope{})})
		}
		return true
	})
	for _, x := range out.Effects {
		out.States[x.State]++
	}
	out.Runs = m.filterRuns(part, out.Effects)
	return out
}

// Tasks returns a tenant's tasks, sorted by ID. If `under` is not empty, it returns only that task
// and its descendants.
func (m Moment) Tasks(tenant events.Tenant, under events.TaskID) (*wire.List[*wire.Task], *wire.Error) {
	if under != "" && m.State.Task(tenant, under) == nil {
		return nil, wire.NoSuchTask("under")
	}
	out := &wire.List[*wire.Task]{Position: m.Position()}
	m.State.TasksAfter(tenant, "", func(t *aggregate.Task) bool {
		if under == "" || m.State.Under(t, under) {
			out.Items = append(out.Items, m.State.TaskViewAt(t, m.Time, aggregate.LimitScope{}))
		}
		return true
	})
	return out, nil
}

// filterEffects returns the effects that match the filter, newest first. If the filter specifies an
// effect that has been garbage-collected, it returns the summary record that the ledger retains for
// that effect.
func (m Moment) filterEffects(part Part) []*wire.Effect {
	var out []*wire.Effect
	m.State.EachEffect(func(e *aggregate.Effect) bool {
		if part.includesEffect(m.State, e) {
			if v := m.State.ListedView(e, m.Time); part.matchesView(m.State, v, e) {
				if part.ShowFields != nil {
					v.Fields = m.State.ShownFields(e.Prepared, *part.ShowFields)
				}
				out = append(out, v)
			}
		}
		return true
	})
	if part.SelectsNotDone() {
		m.State.EachCollectedNotDone(func(n *aggregate.NotDone) {
			if v := m.State.CollectedNotDoneView(n, m.Time); v != nil && part.includes(m.State, v) && part.matchesView(m.State, v, nil) {
				out = append(out, v)
			}
		})
		slices.SortFunc(out, func(a, b *wire.Effect) int { return cmp.Compare(a.EffectID, b.EffectID) })
	}
	if part.Effect != "" && len(out) == 0 {
		if x, refusal := m.Effect(part.Effect); refusal == nil && x.Operation == "" {
			out = append(out, x)
		}
	}
	slices.Reverse(out)
	return out
}

// filterRuns returns the runs that match the filter. If the filter specifies a task or an effect,
// only the runs of the given effects are returned.
func (m Moment) filterRuns(part Part, effects []*wire.Effect) []wire.TenantRun {
	type name struct {
		tenant events.Tenant
		run    events.RunID
	}
	shown := map[name]bool{}
	for _, x := range effects {
		shown[name{x.Tenant, x.RunID}] = true
	}
	var out []wire.TenantRun
	m.State.EachRun(func(r *aggregate.Run) bool {
		if (part.Tenant == "" || r.Tenant == part.Tenant) && (part.Task == "" && part.Effect == "" || shown[name{r.Tenant, r.ID}]) {
			out = append(out, wire.TenantRun{Tenant: r.Tenant, Run: *m.State.RunView(r, m.Time)})
		}
		return true
	})
	return out
}

// Effect returns the effect with the given ID as of m, even if the effect has been
// garbage-collected.
func (m Moment) Effect(id events.EffectID) (*wire.Effect, *wire.Error) {
	if e := m.State.Effect(id); e != nil {
		return m.State.View(e, m.Time), nil
	}
	if left := m.State.CausalOf(id); left != nil {
		return m.State.CollectedView(left), nil
	}
	return nil, wire.NoSuchEffect()
}

// Named returns the effect with the given run ID and causal ID, as of m.
func (m Moment) Named(tenant events.Tenant, run events.RunID, causal events.CausalID) (*wire.Effect, *wire.Error) {
	if c := m.State.Causal(tenant, run, causal); c != nil {
		return m.Effect(c.EffectID)
	}
	return nil, wire.NoSuchEffect()
}

// Find returns the effect that a request identifies, as of m. The request may use any kind of
// effect identifier.
func (m Moment) Find(tenant events.Tenant, r wire.GetRequest) (*wire.Effect, *wire.Error) {
	switch {
	case r.EffectID != "":
		return m.Effect(r.EffectID)
	case r.IntentSHA256 == "" && r.IdempotencyKey == "":
		return m.Named(tenant, r.RunID, r.CausalID)
	}
	id := events.EffectID("")
	m.State.EachEffect(func(e *aggregate.Effect) bool {
		if r.IntentSHA256 != "" && e.IntentSHA256() == r.IntentSHA256 || r.IdempotencyKey != "" && operation.KeyIn(r.IdempotencyKey, e.Prepared.Binding.IdempotencyKey) {
			id = e.ID
		}
		return id == ""
	})
	if id != "" && r.IdempotencyKey != "" {
		id = m.State.KeyOwner(m.State.CausalOf(id))
	}
	return m.Effect(id)
}

// Omissions returns the reasons why [Moment.List] may lack effects that once matched the filter.
func (m Moment) Omissions(part Part) (all []wire.Omission) {
	if part.missesCollected() && m.State.HasCollected(part.Tenant, part.RunID) {
		all = append(all, wire.OmitsCollected)
	}
	if part.missesCollected() && m.State.HasGapDuring(0, 0) {
		all = append(all, wire.OmitsGap)
	}
	return all
}

// List returns a page of the effects that match the filter, newest first, starting after `cursor`.
// A limit of 0 means no limit.
func (m Moment) List(part Part, cursor events.EffectID, limit int) *wire.List[*wire.Effect] {
	out := &wire.List[*wire.Effect]{Position: m.Position(), MayOmit: m.Omissions(part)}
	for _, x := range m.filterEffects(part) {
		if cursor != "" && x.EffectID >= cursor {
			continue
		}
		if limit > 0 && len(out.Items) == limit {
			out.Cursor = string(out.Items[limit-1].EffectID)
			break
		}
		out.Items = append(out.Items, x)
	}
	return out
}
