package display

import (
	"time"

	"github.com/effectd/effectd/events/wire"
)

// UnderlyingAdvice returns the advice that tells whether the action may have happened. A reply's advice
// tells whether a person is needed, so its `wait` can concern an unknown effect, and its `ask_operator` an undone one.
func UnderlyingAdvice(x *wire.Effect) wire.Advice {
	switch {
	case x.IsBeingQueried():
		return wire.AdviceAskOperator
	case x.AwaitsReview():
		return wire.AdviceNewStep
	}
	return x.AdviceOrFallback()
}

// NextQuery returns a clause that tells when the node asks the service about x, which must be [wire.Effect.IsBeingQueried].
func NextQuery(x *wire.Effect) string {
	if x.Verdict == nil || x.Verdict.Query == nil || x.Verdict.Query.At.IsZero() {
		return "the node is asking the service now"
	}
	return "the node will ask the service at " + x.Verdict.Query.At.Time().Add(time.Second-1).UTC().Format(time.RFC3339)
}
