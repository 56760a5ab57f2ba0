package replay

import (
	"cmp"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Show returns the ledger's contents as of m, in the same format as the API replies. It fails if
// the filter specifies an effect or task that did not exist at that point.
func (m Moment) Show(part Part) (*wire.Replay, *wire.Error) {
	out, refusal := m.show(part, nil)
	if refusal == nil {
		out.Digest = m.State.Digest()
	}
	return out, refusal
}

// show is like [Moment.Show] for a selection, without the digest.
func (m Moment) show(part Part, sel *selection) (*wire.Replay, *wire.Error) {
	out := m.buildReplay(part, sel)
	switch {
	case part.Effect != "" && len(out.Effects) == 0:
		return nil, m.State.ExplainAbsence(wire.NoSuchEffect(), true)
	case part.Task != "" && len(out.Tasks) == 0:
		return nil, wire.NoSuchTask("task_id")
	}
	return out, nil
}

func (m Moment) buildReplay(part Part, sel *selection) *wire.Replay {
	s, head := m.State, m.State.Head()
	out := &wire.Replay{
		LedgerID: head.LedgerID, StoreFingerprint: head.Fingerprint, Position: head.Last, Time: m.Time,
		EffectRecords: int64(s.EffectCount()), LiveBytes: head.LiveBytes, Limits: head.Limits, States: map[wire.State]int64{},
	}
	if sel == nil {
		out.Effects = m.filterEffects(part, "", 0)
	} else {
		out.Effects = m.viewsOf(part, sortNewestFirst(sel.effects))
	}
	out.Policy.Policy, out.Policy.PolicySHA256, out.Policy.Revision = s.Policy()
	for _, u := range s.Users() {
		if part.Tenant == "" || u.Tenant == part.Tenant {
			out.Users = append(out.Users, u)
		}
	}
	out.Pauses = s.AllPauses()
	if part.Tenant != "" {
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
	out.Runs = m.filterRuns(part, sel, out.Effects)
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
// that effect. The result may lack the effects that are not older than `before`, and those that follow
// the first `enough` of the rest. Both are ignored if they are zero.
func (m Moment) filterEffects(part Part, before events.EffectID, enough int) []*wire.Effect {
	out := m.filterLiveEffects(part, before, enough)
	if part.SelectsNotDone() {
		m.State.EachCollectedNotDone(func(n *aggregate.NotDone) {
			if v := m.State.CollectedNotDoneView(n, m.Time); v != nil && part.includes(m.State, v) && part.matchesView(m.State, v, nil) {
				out = append(out, v)
			}
		})
		slices.SortFunc(out, func(a, b *wire.Effect) int { return cmp.Compare(b.EffectID, a.EffectID) })
	}
	if part.Effect != "" && len(out) == 0 {
		if x, refusal := m.Effect(part.Effect); refusal == nil && x.Operation == "" {
			out = append(out, x)
		}
	}
	return out
}

func (m Moment) filterLiveEffects(part Part, before events.EffectID, enough int) (out []*wire.Effect) {
	if part.Effect != "" {
		return m.viewsOf(part, []events.EffectID{part.Effect})
	}
	if m.origin.canScan(m.State, part) {
		err := m.origin.eachCandidate(m.State, part, before, func(id events.EffectID) bool {
			out = m.appendIfMatching(out, part, m.State.Effect(id))
			return enough == 0 || len(out) < enough
		})
		if err == nil {
			return out
		}
		out = nil
	}
	if enough > 0 || m.cache().kept.covers(part) {
		return m.readPage(part, before, enough)
	}
	m.State.EachEffect(func(e *aggregate.Effect) bool {
		out = m.appendIfMatching(out, part, e)
		return true
	})
	slices.Reverse(out)
	return out
}

// viewsOf returns the views of the given effects that are live and match the filter.
func (m Moment) viewsOf(part Part, ids []events.EffectID) (out []*wire.Effect) {
	for _, id := range ids {
		out = m.appendIfMatching(out, part, m.State.Effect(id))
	}
	return out
}

// appendIfMatching appends the view of e, unless e is nil or does not match the filter.
func (m Moment) appendIfMatching(out []*wire.Effect, part Part, e *aggregate.Effect) []*wire.Effect {
	if e == nil || !part.includesEffect(m.State, e) {
		return out
	}
	v := m.State.ListedView(e, m.Time)
	if !part.matchesView(m.State, v, e) {
		return out
	}
	if part.ShowFields != nil {
		v.Fields = m.State.ShownFields(e.Prepared, *part.ShowFields)
	}
	return append(out, v)
}

// filterRuns returns the runs that match the filter. If the filter specifies a task or an effect,
// only the runs of the given effects are returned.
func (m Moment) filterRuns(part Part, sel *selection, effects []*wire.Effect) (out []wire.TenantRun) {
	add := func(r *aggregate.Run) bool {
		if part.Tenant == "" || r.Tenant == part.Tenant {
			out = append(out, wire.TenantRun{Tenant: r.Tenant, Run: *m.State.RunView(r, m.Time)})
		}
		return true
	}
	ids, isLimited := sel.listRunIDs(part, effects)
	if !isLimited {
		m.State.EachRun(add)
	}
	for _, id := range ids {
		tenant, run, _ := strings.Cut(id, "\x00")
		if r := m.State.Run(events.Tenant(tenant), events.RunID(run)); r != nil {
			add(r)
		}
	}
	return out
}

// Effect returns the effect with the given ID as of m, even if the effect has been
// garbage-collected.
func (m Moment) Effect(id events.EffectID) (*wire.Effect, *wire.Error) {
	if e := m.State.Effect(id); e != nil {
		return m.State.View(e, m.Time), nil
	}
	if left := m.findCollected(id); left != nil {
		return m.State.CollectedView(left), nil
	}
	return nil, m.State.ExplainAbsence(wire.NoSuchEffect(), true)
}

// Named returns the effect with the given run ID and causal ID, as of m.
func (m Moment) Named(tenant events.Tenant, run events.RunID, causal events.CausalID) (*wire.Effect, *wire.Error) {
	if c := m.State.Causal(tenant, run, causal); c != nil {
		return m.Effect(c.EffectID)
	}
	return nil, m.State.ExplainAbsence(wire.NoSuchEffect(), true)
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
	m.eachOwnerCandidate(r, func(e *aggregate.Effect) bool {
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
	if part.missesCollected(&m.cache().kept) && m.hasCollected(part.Tenant, part.RunID) {
		all = append(all, wire.OmitsCollected)
	}
	if part.mayMatchCollected() && m.State.HasGapDuring(0, 0) {
		all = append(all, wire.OmitsGap)
	}
	return all
}

// List returns a page of the effects that match the filter, newest first, starting after `cursor`.
// A limit of 0 means no limit.
func (m Moment) List(part Part, cursor events.EffectID, limit int) *wire.List[*wire.Effect] {
	out := &wire.List[*wire.Effect]{Position: m.Position(), MayOmit: m.Omissions(part)}
	enough := 0
	if limit > 0 {
		enough = limit + 1 // one more shows that there is a next page
	}
	for _, x := range m.filterEffects(part, cursor, enough) {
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
