package attention

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// This file advises on unknown effects: what their queries have shown, and the commands for several at once.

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
	if m == events.MethodQuery {
		return true
	}
	r := a.resubmission()
	return r != nil && r.selectsAll
}

func reconcileAll(name events.OperationName, m events.Method) hint.Command {
	c := hint.New("reconcile", "--all --operation %s", name)
	if m == events.MethodResubmitSameKey {
		return c.With("--method resubmit_same_key")
	}
	return c
}

// addMatch offers the service's statement before the choice that settles one effect at a time.
func (b *builder) addMatch(a groupAdvice, choices []choice) []choice {
	at := slices.IndexFunc(choices, func(c choice) bool { return c.Verb == wire.EffectSettle })
	if at < 0 || !hasSeveralUnknown(a.group) {
		return choices
	}
	match := hint.New("match", "FILE --operation %s --by KIND --key-column NAME", a.group.Operation)
	if len(a.group.Amounts) > 0 {
		match = match.With("--amount-column NAME")
		if unit := b.statementUnit(a.group.Operation); unit != "" {
			match = match.With("--unit %s", unit)
		}
	}
	return slices.Insert(choices, at, suggest("settle those that are in the service's statement", match.With("--settle")))
}

// statementUnit returns the value of --unit that `match` needs for an operation, or "" if its default
// applies. That default is the only currency of all versions. If there is a choice, the value is a placeholder.
func (b *builder) statementUnit(name events.OperationName) string {
	var used []events.Unit
	for _, o := range b.state.Operations() {
		if o.Contract.Name == name {
			used = append(used, o.Contract.Units...)
		}
	}
	slices.Sort(used)
	used = slices.Compact(used)
	currencies := slices.DeleteFunc(slices.Clone(used), func(unit events.Unit) bool {
		_, hasCurrency := b.Units.Currency(unit)
		return !hasCurrency
	})
	switch {
	case len(currencies) == 1:
		return ""
	case len(currencies) > 1:
		return "CURRENCY"
	case len(used) == 1:
		return string(used[0])
	}
	return "UNIT"
}

// describeLastQueries tells why queries have not settled the samples.
func describeLastQueries(samples []sample) []string {
	var outlooks []wire.QueryOutlook
	for _, x := range samples {
		if x.Query != nil && x.Query.Why != "" {
			outlooks = append(outlooks, *x.Query)
		}
	}
	reasons, _ := words.DescribeQueries(outlooks)
	if len(reasons) == 1 && len(outlooks) == len(samples) {
		return reasons
	}
	for i := range reasons {
		reasons[i] = "for some, " + reasons[i]
	}
	return reasons
}

// adviseOnQueries returns the waits after which a query may settle the samples. They come before every command.
func (b *builder) adviseOnQueries(a groupAdvice) (all []choice) {
	var outlooks []wire.QueryOutlook
	for _, x := range a.samples {
		// If a query is due and can help, there is nothing to wait for.
		isDue := x.Query != nil && x.Query.At == b.Now && len(x.Remedies[0].After) == 0
		if x.Query != nil && !isDue {
			outlooks = append(outlooks, *x.Query)
		}
	}
	_, waits := words.DescribeQueries(walltime.Convert(b.state.Head().Clock, outlooks))
	for _, wait := range waits {
		all = append(all, choice{Text: wait})
	}
	return all
}
