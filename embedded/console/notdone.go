package console

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// describeNotDone describes why the step of x is not done.
func describeNotDone(x *wire.Effect) string { return underscoresToSpaces(words.NotDone(x)) }

// amountAtStake returns the amount that a decision about x concerns.
func amountAtStake(x *wire.Effect) events.Amounts {
	if x.NotDone != nil {
		return x.MaxCost
	}
	return displayCost(x)
}

// withNotDoneDetails returns x or, if it has been collected and its step is not done, a view with the
// details that a list has.
func (v *userRequest) withNotDoneDetails(x *wire.Effect) *wire.Effect {
	if x.NotDone == nil || !x.NotDone.Collected {
		return x
	}
	s := v.state().Reading()
	if n := s.NotDoneAt(x.EffectID, v.now()); n != nil {
		return cmp.Or(s.CollectedNotDoneView(n, v.now()), x)
	}
	return x
}

// KeylessWarning returns the warning for a list of steps that are not done, if one of them has no
// business key.
func (e effectsPage) KeylessWarning() string {
	if e.Filter.SelectsNotDone() && slices.ContainsFunc(e.Items, func(x *wire.Effect) bool { return x.BusinessKey == "" }) {
		return "Where an operation has no business key (“unique”), " + words.KeylessWarning + "."
	}
	return ""
}
