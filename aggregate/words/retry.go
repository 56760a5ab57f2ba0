package words

import "github.com/effectd/effectd/events/wire"

// CheckRetried returns an error unless x, a reply to `effect.retry`, is underway or done, or is a call whose key
// the request has freed.
func CheckRetried(x *wire.Effect) *wire.Error {
	switch {
	case x.Advice == wire.AdviceWait, x.Advice == wire.AdviceDone, x.Advice == wire.AdviceAccepted:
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
