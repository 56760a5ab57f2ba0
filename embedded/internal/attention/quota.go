package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file reports the producers whose quota `prepared_per_principal` is full.

// A fullQuota is the largest group of a producer's unadmitted effects that one command can revoke. It counts
// the effects that were dismissed, as the quota does.
type fullQuota struct {
	producer      aggregate.Caller
	effects       []*aggregate.Effect // oldest first; empty if the reader may see none
	isOneResource bool
	hidesResource bool
	hasRoomNow    bool // the first of the effects would now be admitted
}

// findFullQuotas returns the full quotas in the reader's tenant, or in every tenant if the reader is nil.
func (b *builder) findFullQuotas(reader *aggregate.Caller) (all []fullQuota) {
	quota := b.state.Head().Limits.PreparedPerPrincipal
	waiting := b.unadmittedEffects(reader)
	for _, producer := range slices.Sorted(maps.Keys(waiting)) {
		effects := waiting[producer]
		if quota <= 0 || int64(len(effects)) < quota {
			continue
		}
		q := fullQuota{producer: aggregate.Caller{Tenant: effects[0].Tenant, Principal: effects[0].Principal}, hidesResource: !b.namesResources}
		if reader != nil {
			visible := slices.DeleteFunc(effects, func(e *aggregate.Effect) bool { return !b.state.MaySee(*reader, e) })
			b.report.Restricted = b.report.Restricted || len(visible) < len(effects)
			effects = visible
		}
		q.effects, q.isOneResource = selectMainCause(effects)
		q.hasRoomNow = len(q.effects) > 0 && b.canBeRetriedNow(q.effects[0])
		all = append(all, q)
	}
	return all
}

func (b *builder) canBeRetriedNow(e *aggregate.Effect) bool {
	v := b.state.Verdict(e.ID, aggregate.Conditions{}, b.Now)
	if v == nil || e.NotAdmitted == nil {
		return false
	}
	retry := v.Remedy(wire.EffectRetry, false)
	return retry != nil && len(retry.After) == 0
}

func (b *builder) unadmittedEffects(reader *aggregate.Caller) map[events.Actor][]*aggregate.Effect {
	all := map[events.Actor][]*aggregate.Effect{}
	for _, state := range []wire.State{wire.StatePermitted, wire.StatePrepared} {
		b.state.Longest(state, func(e *aggregate.Effect, _ events.Instant) bool {
			isInTenant := reader == nil || reader.Tenant == e.Tenant
			if isInTenant && !b.state.HasLapsed(e, b.Now) {
				all[e.Actor()] = append(all[e.Actor()], e)
			}
			return true
		})
	}
	return all
}

// selectMainCause returns the largest group with one state, operation and task. It narrows the group to one
// resource if that has most of the effects, or exceeds its own limit.
func selectMainCause(effects []*aggregate.Effect) (_ []*aggregate.Effect, isOneResource bool) {
	ofTask := largestGroup(effects, func(e *aggregate.Effect) string {
		return string(e.State) + " " + string(e.Operation()) + " " + string(e.TaskID())
	})
	ofResource := largestGroup(ofTask, resourceOf)
	if len(ofResource) == 0 || resourceOf(ofResource[0]) == "" {
		return ofTask, false
	}
	if 2*len(ofResource) > len(ofTask) || exceedsResourceLimit(ofResource[0]) {
		return ofResource, true
	}
	return ofTask, false
}

func largestGroup(effects []*aggregate.Effect, keyOf func(*aggregate.Effect) string) (largest []*aggregate.Effect) {
	groups := map[string][]*aggregate.Effect{}
	for _, e := range effects {
		key := keyOf(e)
		if groups[key] = append(groups[key], e); len(groups[key]) > len(largest) {
			largest = groups[key]
		}
	}
	return largest
}

func resourceOf(e *aggregate.Effect) string { return e.Prepared.Binding.Resource }

func exceedsResourceLimit(e *aggregate.Effect) bool {
	if e.NotAdmitted == nil || e.NotAdmitted.Shortfall == nil {
		return false
	}
	limit := e.NotAdmitted.Shortfall.Limit
	return limit != nil && limit.Per == events.PerResource
}

// command returns the command that revokes the group, or else one that tells more.
func (q fullQuota) command() string {
	switch {
	case len(q.effects) == 0:
		return "effectd ledger usage"
	case q.isOneResource && q.hidesResource:
		return "effectd attention"
	}
	e := q.effects[0]
	line := "effectd revoke --state " + string(e.State) + flag("operation", string(e.Operation())) + flag("principal", string(e.Principal)) +
		flag("task", string(e.TaskID()))
	if q.isOneResource {
		line += flag("resource", resourceOf(e))
	}
	return line
}

// flag formats a flag whose value is not empty.
func flag(name, value string) string {
	if value[0] == '-' {
		return " --" + name + "=" + words.ShellWord(value)
	}
	return " --" + name + " " + words.ShellWord(value)
}

func (q fullQuota) describe() string {
	text := "the quota prepared_per_principal of " + string(q.producer.Principal) + " is full"
	if len(q.effects) == 0 {
		return text
	}
	e := q.effects[0]
	owner, remedy := "task "+string(e.TaskID()), "to free it without sending them, close them permanently: "
	if q.isOneResource && q.hidesResource {
		owner, remedy = "one resource in "+owner, "to see how to free it without sending them, run "
	} else if q.isOneResource {
		owner = "resource " + words.ShellWord(resourceOf(e)) + " in " + owner
	}
	wait := describeWait(e)
	if q.hasRoomNow {
		wait = "that did not fit at the time; there is room again, so effectd retry EFFECT sends one that is wanted"
	}
	return fmt.Sprintf("%s, with %s of %s %s; %s%s", text, words.Count(len(q.effects), "effect", "effects"), owner, wait, remedy, q.command())
}

// describeWait tells why an effect has not been admitted, and how work that is wanted goes on.
func describeWait(e *aggregate.Effect) string {
	switch {
	case e.State == wire.StatePrepared:
		return "awaiting approval; an approver can decide them with effectd pending"
	case e.NotAdmitted == nil:
		return "that the producer has not admitted"
	case exceedsResourceLimit(e):
		return "over a limit per resource"
	}
	return "that did not fit (" + e.NotAdmitted.Code + "); work that is wanted needs more room"
}

// addQuotaItems adds an item for the operation that fills each quota.
func (b *builder) addQuotaItems() {
	for _, q := range b.fullQuotas {
		if len(q.effects) == 0 {
			continue
		}
		e := q.effects[0]
		// The usual remedy would send the work of a runaway program.
		if over := b.findItem(e, wire.LimitExceeded); over != nil && exceedsResourceLimit(e) {
			over.Message = words.Count(int(over.Count), "effect", "effects") + " " + words.Cause(over.Cause) + "; " + q.describe()
			over.Remedy = q.command()
		}
		item := b.findItem(e, wire.QuotaExceeded)
		if item == nil {
			b.report.Items = append(b.report.Items, Item{Tenant: e.Tenant, AttentionItem: wire.AttentionItem{
				Cause: wire.AttentionCause(wire.QuotaExceeded), Operation: e.Operation(), Since: e.CreatedAt}})
			item = &b.report.Items[len(b.report.Items)-1]
		}
		item.Count, item.Since = item.Count+int64(len(q.effects)), min(item.Since, e.CreatedAt)
		item.Message, item.Remedy = joinClauses([]string{item.Message, q.describe()}), cmp.Or(item.Remedy, q.command())
	}
}

// findItem returns the item of e's tenant and operation that has the given cause, or nil.
func (b *builder) findItem(e *aggregate.Effect, cause wire.Code) *Item {
	for i, item := range b.report.Items {
		if item.Tenant == e.Tenant && item.Operation == e.Operation() && item.Cause == wire.AttentionCause(cause) {
			return &b.report.Items[i]
		}
	}
	return nil
}
