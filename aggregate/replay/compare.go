package replay

import (
	"reflect"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Compare returns the changes between two snapshots of the ledger, filtered by `part`. If the
// filter specifies an effect or a task, that effect or task must exist in the later snapshot.
func Compare(from, to Moment, part Part) (*wire.Difference, *wire.Error) {
	is, refusal := to.Show(part)
	if refusal != nil {
		return nil, refusal
	}
	was := from.buildReplay(part)
	d := &wire.Difference{From: newInstance(was), To: newInstance(is)}
	if was.Policy != is.Policy {
		d.Policy = &wire.Change[events.PolicyChanged]{Was: &was.Policy, Is: &is.Policy}
	}
	d.Users = diffLists(was.Users, is.Users, func(u *events.User) string { return string(events.ActorOf(u.Tenant, u.Principal)) }, nil)
	d.Operations = diffLists(was.Operations, is.Operations, func(o *wire.Operation) events.Digest { return o.Digest }, nil)
	d.Tasks = diffLists(was.Tasks, is.Tasks, func(t *wire.TenantTask) [2]string { return [2]string{string(t.Tenant), string(t.TaskID)} },
		func(t *wire.TenantTask) { t.Position = events.Position{} })
	d.Pauses = diffLists(was.Pauses, is.Pauses, func(p *wire.Pause) wire.Pause { return *p }, nil)
	d.Runs = diffLists(was.Runs, is.Runs, func(r *wire.TenantRun) [2]string { return [2]string{string(r.Tenant), string(r.RunID)} },
		func(r *wire.TenantRun) { r.Position = events.Position{} })
	d.Effects = diffLists(derefAll(was.Effects), derefAll(is.Effects), func(x *wire.Effect) events.EffectID { return x.EffectID },
		clearVolatileFields)
	for i := range d.Effects {
		if c := &d.Effects[i]; c.Is == nil { // the effect was garbage-collected
			c.Is, _ = to.Named(c.Was.Tenant, c.Was.RunID, c.Was.CausalID)
		}
	}
	return d, nil
}

// clearVolatileFields clears the fields that can change even when the effect itself has not
// changed: the log position of the reply and the list of approvers.
func clearVolatileFields(x *wire.Effect) {
	x.Position = events.Position{}
	if x.Permit != nil {
		permit := *x.Permit
		permit.Approvers = nil
		x.Permit = &permit
	}
}

func newInstance(r *wire.Replay) wire.Instance {
	return wire.Instance{Position: r.Position, Time: r.Time, Digest: r.Digest}
}

// diffLists returns the differences between two lists. Added and changed items come first, in the
// order of the newer list, followed by the removed items. The optional `blank` callback clears the
// fields that the comparison must ignore.
func diffLists[T any, K comparable](was, is []T, key func(*T) K, blank func(*T)) []wire.Change[T] {
	before := make(map[K]*T, len(was))
	for i := range was {
		before[key(&was[i])] = &was[i]
	}
	var out []wire.Change[T]
	for i := range is {
		k := key(&is[i])
		old := before[k]
		delete(before, k)
		if old == nil || !isEqualIgnoringFields(*old, is[i], blank) {
			out = append(out, wire.Change[T]{Was: old, Is: &is[i]})
		}
	}
	for i := range was {
		if before[key(&was[i])] != nil {
			out = append(out, wire.Change[T]{Was: &was[i]})
		}
	}
	return out
}

func isEqualIgnoringFields[T any](a, b T, blank func(*T)) bool {
	if blank != nil {
		blank(&a)
		blank(&b)
	}
	return reflect.DeepEqual(a, b)
}

func derefAll[T any](items []*T) []T {
	out := make([]T, len(items))
	for i, x := range items {
		out[i] = *x
	}
	return out
}
