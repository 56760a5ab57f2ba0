package attention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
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
	hasRoomNow    bool   // the first of the effects would now be admitted
	makeRoom      choice // for the first of the effects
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
		if len(q.effects) > 0 {
			q.hasRoomNow, q.makeRoom = b.canBeRetriedNow(q.effects[0]), b.adviseOnShortfall(q.effects[0])
		}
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
		groups[key] = append(groups[key], e)
		if len(groups[key]) > len(largest) {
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
func (q fullQuota) command() hint.Command {
	if q.isOneResource && q.hidesResource {
		return hint.New("attention", "")
	}
	e := q.effects[0]
	revoke := hint.New("revoke", "--state %s --operation %s --principal %s --task %s", e.State, e.Operation(), e.Principal, e.TaskID())
	if q.isOneResource {
		return revoke.With("--resource %s", resourceOf(e))
	}
	return revoke
}

func (q fullQuota) summarize() string {
	return "the quota prepared_per_principal of " + string(q.producer.Principal) + " is full"
}

// describeEffects tells which effects fill the quota and why they wait, or returns "".
func (q fullQuota) describeEffects() string {
	if len(q.effects) == 0 {
		return ""
	}
	e := q.effects[0]
	owner := "task " + string(e.TaskID())
	if q.isOneResource && q.hidesResource {
		owner = "one resource in " + owner
	} else if q.isOneResource {
		owner = "resource " + words.ShellWord(resourceOf(e)) + " in " + owner
	}
	wait, _ := q.describeWait()
	return fmt.Sprintf("the quota has %s of %s %s", words.Count(len(q.effects), "effect", "effects"), owner, wait)
}

// describeWait tells why the effects have not been admitted, and how work that is wanted goes on.
func (q fullQuota) describeWait() (string, []choice) {
	e := q.effects[0]
	switch {
	case q.hasRoomNow:
		return "that did not fit at the time", []choice{suggest("there is room again, so send one that is wanted", hint.New("retry", "EFFECT"))}
	case e.State == wire.StatePrepared:
		return "awaiting approval", []choice{suggest("an approver can decide them", listPending)}
	case e.NotAdmitted == nil:
		return "that the producer has not admitted", nil
	case exceedsResourceLimit(e):
		return "over a limit per resource", nil
	}
	return "that did not fit (" + e.NotAdmitted.Code + ")", []choice{q.makeRoom}
}

// choices ends with the way to free the quota.
func (q fullQuota) choices() []choice {
	if len(q.effects) == 0 {
		return []choice{seeUsage}
	}
	free := suggest("to free the quota without sending them, close them permanently", q.command())
	if q.isOneResource && q.hidesResource {
		free.Text = "see how to free the quota without sending them"
	}
	_, all := q.describeWait()
	return append(all, free)
}

const causeQuota = wire.AttentionCause(wire.QuotaExceeded)

// addQuotaItems reports each full quota in one item of the operation that fills it.
func (b *builder) addQuotaItems() {
	for _, q := range b.fullQuotas {
		if len(q.effects) == 0 {
			continue
		}
		e := q.effects[0]
		item := b.findItem(e, wire.AttentionCause(wire.LimitExceeded))
		if item == nil || !exceedsResourceLimit(e) {
			item = b.countInQuotaItem(q)
		} else if !item.HasQuota { // the usual remedy would send the work of a runaway program
			item.Choices, item.Remedy, item.IsRunnable, item.risks = []choice{listing(item.Cause, item.Operation, item.Absent)}, "", false, nil
		}
		item.Summary, item.Details = joinClauses([]string{item.Summary, q.summarize()}), append(item.Details, q.describeEffects())
		item.Choices, item.Remedy, item.HasQuota = append(q.choices(), item.Choices...), cmp.Or(item.Remedy, q.command().String()), true
	}
}

// countInQuotaItem returns the quota's own item, which counts only the effects that no other item has.
func (b *builder) countInQuotaItem(q fullQuota) *Item {
	first := q.effects[0]
	item := b.findItem(first, causeQuota)
	if item == nil {
		b.report.Items = append(b.report.Items, Item{Tenant: first.Tenant, AttentionItem: wire.AttentionItem{
			Cause: causeQuota, Operation: first.Operation(), Since: first.CreatedAt}})
		item = &b.report.Items[len(b.report.Items)-1]
	}
	item.Since = min(item.Since, first.CreatedAt)
	for _, e := range q.effects {
		if b.state.ConcernAt(e.ID, aggregate.Wait{}, b.Now) == nil {
			item.Count++
		}
	}
	return item
}

// findItem returns the item of e's tenant and operation that has the given cause, or nil.
func (b *builder) findItem(e *aggregate.Effect, cause wire.AttentionCause) *Item {
	for i, item := range b.report.Items {
		if item.Tenant == e.Tenant && item.Operation == e.Operation() && item.Cause == cause {
			return &b.report.Items[i]
		}
	}
	return nil
}
