package attention

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// This file reports the idempotency keys that were sent during a gap, and whose actions the ledger does not account for.
// A service's list names no tenant, so every tenant with an operator has the items, and dismisses them for itself.

// maxNamedKeys limits the length of a message.
const maxNamedKeys = 3

var causesOfKeys = []wire.AttentionCause{wire.AttentionAlreadySent, wire.AttentionKeyReported}

// newsOf returns the time since which a key has had a cause for attention, or zero.
func newsOf(k projector.OpenKey, cause wire.AttentionCause) events.Instant {
	isReflected := k.Use == aggregate.KeyFailed || k.Use == aggregate.KeyUndone
	switch {
	case cause == wire.AttentionKeyReported && !isReflected:
		return k.ReportedAt
	case cause == wire.AttentionAlreadySent && k.Use <= aggregate.KeyFailed:
		return k.ListedAt
	}
	return 0
}

func tenantsWithOperators(s *aggregate.State) []events.Tenant {
	tenants := map[events.Tenant]bool{}
	for _, u := range s.Users() {
		if u.Role == events.RoleOperator {
			tenants[u.Tenant] = true
		}
	}
	return slices.Sorted(maps.Keys(tenants))
}

// findKeyItems returns the items about an operation's keys.
func findKeyItems(p *projector.Projection, s *aggregate.State, o events.OperationName) (all []Item, _ error) {
	tenants, dismissed := tenantsWithOperators(s), aggregate.Never
	for _, tenant := range tenants {
		for _, cause := range causesOfKeys {
			dismissed = min(dismissed, s.KeysDismissedThrough(tenant, o, cause))
		}
	}
	open, err := p.OpenKeys(o, dismissed)
	for _, tenant := range tenants {
		for _, cause := range causesOfKeys {
			through := s.KeysDismissedThrough(tenant, o, cause)
			keys := slices.DeleteFunc(slices.Clone(open), func(k projector.OpenKey) bool { return newsOf(k, cause) <= through })
			if len(keys) > 0 {
				all = append(all, describeKeys(s, scope{tenant, o}, cause, keys))
			}
		}
	}
	return all, err
}

// AwaitsRepeats reports whether an operation has keys that were already sent, and whose effects are still expected.
func AwaitsRepeats(p *projector.Projection, o events.OperationName) (bool, error) {
	s := p.State()
	if !slices.Contains(s.Head().AlreadySent, o) {
		return false, nil
	}
	items, err := findKeyItems(p, s, o)
	return slices.ContainsFunc(items, func(i Item) bool { return i.Cause == wire.AttentionAlreadySent }), err
}

func (b *builder) keyItems() (all []Item, failure error) {
	registered := newRegistry(b.state)
	for _, o := range b.state.Head().AlreadySent {
		if registered[o] == 0 { // no request can get its keys, and no dismissal can name it
			continue
		}
		items, err := findKeyItems(b.Projection, b.state, o)
		all, failure = append(all, items...), cmp.Or(failure, err)
	}
	return all, failure
}

func describeKeys(s *aggregate.State, in scope, cause wire.AttentionCause, keys []projector.OpenKey) Item {
	item := Item{Tenant: in.tenant, AttentionItem: wire.AttentionItem{Cause: cause, Operation: in.operation, Count: int64(len(keys)), Since: aggregate.Never}}
	var named []string
	for _, k := range keys {
		item.Since, item.Through = min(item.Since, newsOf(k, cause)), max(item.Through, newsOf(k, cause))
		if len(named) < maxNamedKeys && cause == wire.AttentionKeyReported {
			named = append(named, k.Text+" ("+string(k.Outcome)+")")
		} else if len(named) < maxNamedKeys {
			named = append(named, k.Text)
		}
	}
	if item.Since == 1 { // the time of a listing before log format 9 is not recorded
		item.Since = cmp.Or(s.Head().Gap, &aggregate.Gap{From: s.Head().Time}).From
	}
	item.Summary = words.Count(len(keys), "idempotency key is", "idempotency keys are") + " " + words.Cause(cause)
	item.Details = []string{"for example " + strings.Join(named, ", ")}
	if cause == wire.AttentionAlreadySent {
		item.Details = append(item.Details, "no budget counts such an action")
	}
	item.Choices = adviseOnKeys(s, in.operation, cause)
	return item
}

func adviseOnKeys(s *aggregate.State, o events.OperationName, cause wire.AttentionCause) []choice {
	dismiss := func(when string) choice {
		return suggestVerb(wire.DenialDismiss, when+", silence the item", hint.New("dismiss", "--cause %s --operation %s --reason TEXT", cause, o))
	}
	switch newest := s.Operation(o, 0); {
	case cause == wire.AttentionKeyReported:
		return []choice{{Text: "once the producers have repeated their requests, have the service redeliver its webhooks, and check its records"},
			suggest("then settle or correct the effect that has the key", hint.New("get", "KEY")), dismiss("if the records show that the ledger is right")}
	case newest != nil && newest.Contract.Kind == operation.KindCaller:
		return []choice{dismiss("a call with such a key counts as done; once you have lowered its budget")}
	}
	return []choice{{Text: "have the producers repeat every request since the gap began, with the same run and step; a listed one is not sent again"},
		{Text: "if a repeat returns an earlier attempt, record how that ended, and repeat the request with --replace"},
		dismiss("if the rest were declined, or cannot be repeated")}
}
