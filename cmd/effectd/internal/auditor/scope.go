package auditor

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// scopeFlags select the part of the ledger to show.
type scopeFlags struct {
	cli.TimezoneFlag
	cli.EffectChoiceFlags
	Task   string `short:"t" placeholder:"ID" help:"Show only this task, its subtasks and their effects."`
	Tenant string `placeholder:"NAME" help:"Show only this tenant."`
}

// replayScope leaves the effect and the run to [cli.EffectChoice.Narrow].
func (f *scopeFlags) replayScope() replay.Part {
	return replay.Part{Tenant: events.Tenant(f.Tenant), Task: events.TaskID(f.Task)}
}

// showParts merges the attempts of a step, or shows a single part.
func showParts(m replay.Moment, parts []replay.Part) (*wire.Replay, *wire.Error) {
	shown, refusal := m.Show(parts[0])
	if refusal != nil {
		return nil, refusal
	}
	for _, part := range parts[1:] {
		for _, x := range m.List(part, "", 0).Items { // unlike Show, it does not read the whole state
			shown.Effects = append(shown.Effects, x)
			shown.States[x.State]++
			if x.TaskID == "" || slices.ContainsFunc(shown.Tasks, func(t wire.TenantTask) bool { return t.TaskID == x.TaskID }) {
				continue
			}
			other, refusal := m.Show(part)
			if refusal != nil {
				return nil, refusal
			}
			shown.Tasks = union(shown.Tasks, other.Tasks, func(t wire.TenantTask) events.TaskID { return t.TaskID })
		}
	}
	return shown, nil
}

type compareFunc = func(from, to replay.Moment, part replay.Part) (*wire.Difference, *wire.Error)

// compareParts is like [showParts] for a comparison.
func compareParts(compare compareFunc, from, to replay.Moment, parts []replay.Part) (*wire.Difference, *wire.Error) {
	d, refusal := compare(from, to, parts[0])
	if refusal != nil {
		return nil, refusal
	}
	for _, part := range parts[1:] {
		other, refusal := replay.CompareWithoutDigests(from, to, part)
		if refusal != nil { // the attempt is not in the selected task
			continue
		}
		d.Effects = append(d.Effects, other.Effects...)
		d.Tasks = union(d.Tasks, other.Tasks, func(c wire.Change[wire.TenantTask]) events.TaskID { return cmp.Or(c.Is, c.Was).TaskID })
		d.Events = union(d.Events, other.Events, func(item wire.HistoryItem) events.Position { return item.Position })
	}
	slices.SortFunc(d.Events, func(a, b wire.HistoryItem) int {
		return cmp.Or(cmp.Compare(a.Position.Seq, b.Position.Seq), cmp.Compare(a.Position.Index, b.Position.Index))
	})
	return d, nil
}

// union appends the items whose key `all` lacks.
func union[T any, K comparable](all, more []T, key func(T) K) []T {
	seen := map[K]bool{}
	for _, item := range all {
		seen[key(item)] = true
	}
	for _, item := range more {
		if !seen[key(item)] {
			all = append(all, item)
		}
	}
	return all
}

// dropUnrelatedChanges keeps what concerns the part's effect or run, and the pauses, which may have
// delayed it.
func dropUnrelatedChanges(d *wire.Difference, end *aggregate.State, part replay.Part) {
	d.Policy, d.Limits, d.Users, d.Tokens, d.Operations = nil, nil, nil, nil, nil
	d.Events = slices.DeleteFunc(d.Events, func(item wire.HistoryItem) bool {
		ev, _ := item.Open() // this program has encoded it
		isInOtherRun := part.RunID != "" && ev.RunID != part.RunID
		return ev.EffectID == "" || isInOtherRun
	})
	if part.RunID == "" {
		return
	}
	charged := map[events.TaskID]bool{}
	for _, c := range d.Effects {
		charged[cmp.Or(c.Was, c.Is).TaskID] = true
	}
	d.Tasks = slices.DeleteFunc(d.Tasks, func(c wire.Change[wire.TenantTask]) bool {
		for id := range charged {
			if t := end.Task(part.Tenant, id); t != nil && end.Under(t, cmp.Or(c.Is, c.Was).TaskID) {
				return false
			}
		}
		return true
	})
}

// isOtherRun is needed because the run in a [replay.Part] selects only effects.
func isOtherRun(part replay.Part, r *wire.TenantRun) bool {
	return part.RunID != "" && r != nil && r.RunID != part.RunID
}

// blameDamage replaces a not-found error by the damage, if any, because the object may lie beyond
// it.
func blameDamage(damage *eventlog.Distrust, notFound error) error {
	if damage == nil {
		return notFound
	}
	return damage
}
