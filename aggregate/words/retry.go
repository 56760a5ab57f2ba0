package words

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Reopened describes the result of a retry for which [IsReopened] is true.
const Reopened = "nothing was sent; its producer can now replace the step"

// IsReopened reports whether x, the reply to `effect.retry` for the effect `asked`, has made no attempt, and only
// lets the producer replace the step. [wire.Remedy.Reopens] does not foresee that if the protected payload is gone.
func IsReopened(asked events.EffectID, x *wire.Effect) bool {
	return x.EffectID == asked && !x.ByCaller && x.State.Terminal() && x.Replaceable
}

// CheckRetried returns an error unless x, a reply to `effect.retry`, is underway or done, or is a call whose key
// the request has freed. Ask [IsReopened] first, because that reply has no new attempt.
func CheckRetried(x *wire.Effect) *wire.Error {
	switch {
	case x.Advice == wire.AdviceWait && !x.IsBeingQueried(), x.Advice == wire.AdviceDone, x.Advice == wire.AdviceAccepted:
		return nil
	case x.Repeat:
		return wire.NewError(wire.IllegalTransition, "the step already has a later attempt, "+string(x.EffectID)+", which is "+State(x))
	case x.ByCaller && x.Replaceable && x.State.Terminal():
		return nil
	case x.AdmitError != nil:
		return &wire.Error{Code: x.AdmitError.Code, Message: x.AdmitError.Message, Shortfall: x.AdmitError.Shortfall}
	}
	return wire.NewError(wire.IllegalTransition, "the new attempt is "+State(x))
}
