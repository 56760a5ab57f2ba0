package replay

import (
	"bytes"
	"reflect"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Compare returns the changes between two snapshots of the ledger, filtered by `part`. If the
// filter specifies an effect or a task, that effect or task must exist in the later snapshot.
func Compare(from, to Moment, part Part) (*wire.Difference, *wire.Error) {
	d, refusal := CompareWithoutDigests(from, to, part)
	if refusal == nil {
		d.From.Digest, d.To.Digest = from.State.Digest(), to.State.Digest()
	}
	return d, refusal
}

// CompareWithoutDigests is like [Compare], but leaves out the digests of the states, which read every record.
func CompareWithoutDigests(from, to Moment, part Part) (*wire.Difference, *wire.Error) {
	sel := selectChangeable(from, to, part)
	is, refusal := to.show(part, sel)
	if refusal != nil {
		return nil, refusal
	}
	was := from.buildReplay(part, sel)
	if part.Effect != "" {
		from.addRecordsShownIn(was, is)
		to.addRecordsShownIn(is, was)
	}
	d := &wire.Difference{From: newInstance(was), To: newInstance(is)}
	if was.Policy != is.Policy {
		d.Policy = &wire.Change[events.PolicyChanged]{Was: &was.Policy, Is: &is.Policy}
	}
	if was.Limits != is.Limits {
		d.Limits = &wire.Change[events.Limits]{Was: &was.Limits, Is: &is.Limits}
	}
	d.Tokens = diffLists(from.listTokens(part), to.listTokens(part), func(t *events.Token) string { return t.ID }, nil)
	d.Events = to.listUncompared(from.Position(), part)
	d.Users = diffLists(was.Users, is.Users, func(u *events.User) string { return string(events.ActorOf(u.Tenant, u.Principal)) }, nil)
	d.Operations = diffLists(was.Operations, is.Operations, func(o *wire.Operation) events.Digest { return o.Digest }, nil)
	d.Tasks = diffLists(was.Tasks, is.Tasks, func(t *wire.TenantTask) [2]string { return [2]string{string(t.Tenant), string(t.TaskID)} },
		func(t *wire.TenantTask) { t.Position = events.Position{} })
	d.Pauses = diffLists(was.Pauses, is.Pauses, func(p *wire.Pause) wire.Pause { return *p }, nil)
	d.Runs = diffLists(was.Runs, is.Runs, func(r *wire.TenantRun) [2]string { return [2]string{string(r.Tenant), string(r.RunID)} },
		func(r *wire.TenantRun) { r.Position = events.Position{} })
	d.Effects = diffLists(derefAll(was.Effects), derefAll(is.Effects), func(x *wire.Effect) events.EffectID { return x.EffectID },
		clearVolatileFields)
	d.Effects = slices.DeleteFunc(d.Effects, func(c wire.Change[wire.Effect]) bool { return isUntouchedSuccess(from, to, c) })
	for i := range d.Effects {
		if c := &d.Effects[i]; c.Is == nil { // the effect was garbage-collected
			c.Is, _ = to.Named(c.Was.Tenant, c.Was.RunID, c.Was.CausalID)
		}
	}
	return d, nil
}

// addRecordsShownIn adds to `out`, which shows m, the tasks and runs that only `other` shows. They
// exist before the effect that selects them, and after its collection.
func (m Moment) addRecordsShownIn(out, other *wire.Replay) {
	if len(out.Tasks) == 0 {
		for _, shown := range other.Tasks {
			if t := m.State.Task(shown.Tenant, shown.TaskID); t != nil {
				out.Tasks = append(out.Tasks, wire.TenantTask{Tenant: t.Tenant, Task: *m.State.TaskViewAt(t, m.Time, aggregate.LimitScope{})})
			}
		}
	}
	if len(out.Runs) == 0 {
		for _, shown := range other.Runs {
			if r := m.State.Run(shown.Tenant, shown.RunID); r != nil {
				out.Runs = append(out.Runs, wire.TenantRun{Tenant: r.Tenant, Run: *m.State.RunView(r, m.Time)})
			}
		}
	}
}

// isUntouchedSuccess reports whether c concerns a plain success that no event has changed. Leaving those out
// lets a comparison skip most of a large ledger.
func isUntouchedSuccess(from, to Moment, c wire.Change[wire.Effect]) bool {
	if c.Was == nil || c.Is == nil || c.Was.FinalOutcome() != events.OutcomeSucceeded {
		return false
	}
	k := aggregate.Key{Kind: aggregate.KindEffect, ID: string(c.Was.EffectID)}
	was, _ := from.State.Record(k)
	is, _ := to.State.Record(k)
	return bytes.Equal(was, is) && reflect.DeepEqual(c.Was.Unapplied, c.Is.Unapplied) && isPlainSuccess(from.State.Effect(c.Was.EffectID))
}

func (m Moment) listTokens(part Part) []events.Token {
	return slices.DeleteFunc(m.State.Tokens(), func(t events.Token) bool { return !part.includesUser(t.User) })
}

func (p Part) includesUser(user events.Actor) bool {
	return p.Tenant == "" || strings.HasPrefix(string(user), string(p.Tenant)+"/")
}

// isUncompared reports whether a comparison of two states would miss an event's result. That is assumed
// for a new type of event, unless it belongs to a live effect.
func isUncompared(ev *events.Event) bool {
	switch ev.Data.(type) {
	case events.PolicyChanged, events.AccessChanged, events.LimitsChanged, events.OperationRegistered, events.OperationRetired,
		events.TokenAdded, events.TokenRemoved, events.TaskOpened, events.TaskAmended, events.TaskClosed, events.RunCancelled,
		events.RunFinished, events.Collected:
		return false
	case events.PayloadShredded:
		return true
	default: // an event of a collected effect has no task
		return ev.EffectID == "" || ev.TaskID == ""
	}
}

// A recordList is an immutable list, newest first. The empty list is nil.
type recordList struct {
	Record
	older *recordList
}

func (m Moment) listUncompared(after events.Position, part Part) (items []wire.HistoryItem) {
	for l := m.uncompared; l != nil && after.Less(l.Position); l = l.older {
		if part.includesEvent(m, l.Event) {
			items = append(items, wire.HistoryItem{Position: l.Position, Event: events.CanonicalOf(l.Event)})
		}
	}
	slices.Reverse(items)
	return items
}

// includesEvent reports whether an event concerns the part. The ledger's own events concern every part.
func (p Part) includesEvent(m Moment, ev *events.Event) bool {
	switch d := ev.Data.(type) {
	case events.PasskeysChanged:
		return p.includesUser(d.User)
	case events.AccountPinned:
		return p.includesUser(d.User)
	default:
		return ev.Tenant == events.SystemTenant || p.includes(m.State, &wire.Effect{Tenant: ev.Tenant, EffectID: ev.EffectID, TaskID: ev.TaskID})
	}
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
	return wire.Instance{Position: r.Position, Time: r.Time}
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
