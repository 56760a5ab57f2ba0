package attention

import (
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// This file describes the steps that a query has proven absent. They keep their cause, but have an item of
// their own, so that its command does not also send what the service has declined.

// selectAbsent returns the value of [wire.AttentionItem.Absent] for one of the groups.
func selectAbsent(g projector.ConcernGroup, all []projector.ConcernGroup) *bool {
	isDivided := slices.ContainsFunc(all, func(other projector.ConcernGroup) bool {
		return other.Absent && other.Tenant == g.Tenant && other.Operation == g.Operation && other.Cause == g.Cause
	})
	if !isDivided {
		return nil
	}
	return &g.Absent
}

// narrow limits a command that selects an operation and a cause to one of their two items, if there are two.
func narrow(c hint.Command, absent *bool) hint.Command {
	switch {
	case absent == nil:
		return c
	case *absent:
		return c.With("--absent")
	}
	return c.With("--no-absent")
}

func describeCause(g projector.ConcernGroup) string {
	if g.Absent {
		return "did not happen: the service had no record after the settling window"
	}
	return words.Cause(g.Cause)
}

// explainAbsent describes the conditions under which the node retries absent steps automatically.
func (b *builder) explainAbsent(a groupAdvice) string {
	keepsTrying := slices.ContainsFunc(a.samples, func(x sample) bool {
		return x.effect != nil && b.state.Operation(a.group.Operation, x.effect.Prepared.Binding.OperationVersion).Contract.KeepTrying
	})
	if keepsTrying && a.group.Cause == wire.AttentionNotRetried {
		return "the node sends a step again at most five times after an absence, and only if no expiry, approval, budget or end of " +
			"the task or the key prevents that; if absences repeat, check that the query can find an action before you send more"
	}
	return `the node sends such work again only with "keep_trying: true", and a query rule with "outcome: no_effect" and "retry: true"`
}
