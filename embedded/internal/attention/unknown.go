package attention

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/hint"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// This file has the commands that resolve several unknown effects at once.

func hasSeveralUnknown(g projector.ConcernGroup) bool {
	return g.Cause == wire.AttentionUnknown && g.Count > 1
}

// findUnknown also finds the unknown effects that need no attention, as `reconcile --all` does.
func findUnknown(s *aggregate.State, of scope) (all []*aggregate.Effect) {
	s.Longest(wire.StateUnknown, func(e *aggregate.Effect, _ events.Instant) bool {
		if e.Tenant == of.tenant && e.Operation() == of.operation {
			all = append(all, e)
		}
		return true
	})
	return all
}

// canReconcileAll reports whether `reconcile --all` suits the group. A query may include other effects,
// such as acknowledged ones, but a resubmission must not, because it can perform their actions.
func (a groupAdvice) canReconcileAll(m events.Method) bool {
	if !hasSeveralUnknown(a.group) {
		return false
	}
	return m == events.MethodQuery || a.countUnknown() == a.group.Count
}

func reconcileAll(name events.OperationName, m events.Method) hint.Command {
	c := hint.New("reconcile", "--all --operation %s", name)
	if m == events.MethodResubmitSameKey {
		return c.With("--method resubmit_same_key")
	}
	return c
}

// addMatch offers the service's statement before the choice that settles one effect at a time.
func (a groupAdvice) addMatch(choices []choice) []choice {
	at := slices.IndexFunc(choices, func(c choice) bool { return c.Verb == wire.EffectSettle })
	if at < 0 || !hasSeveralUnknown(a.group) {
		return choices
	}
	match := hint.New("match", "FILE --operation %s --by KIND --key-column NAME", a.group.Operation)
	if len(a.group.Amounts) > 0 {
		match = match.With("--amount-column NAME")
	}
	return slices.Insert(choices, at, suggest("settle those that are in the service's statement", match.With("--settle")))
}
