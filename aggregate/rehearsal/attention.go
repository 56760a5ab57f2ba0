package rehearsal

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// attending returns a random command with which an operator continues work, or gives it up.
func (w *Walker) attending() aggregate.Command {
	who := w.pickOperator()
	switch w.Pick(8) {
	case 0:
		return aggregate.DismissDenials{Caller: who, Operation: []events.OperationName{"", "charge", "none"}[w.Pick(3)], Through: w.At, Reason: "obsolete"}
	case 1, 2:
		return aggregate.Dismiss{Caller: who, EffectID: w.pickEnded(func(v *wire.Effect) bool { return v.NotDone != nil }), Reason: "done by hand"}
	case 3:
		return aggregate.RetryByOperator{Caller: who, EffectID: w.pickEffect(wire.StatePermitted)}
	}
	return aggregate.RetryByOperator{Caller: who, EffectID: w.pickEnded(func(v *wire.Effect) bool { return v.Retryable })}
}
