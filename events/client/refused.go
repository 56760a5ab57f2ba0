package client

import (
	"github.com/effectd/effectd/events/wire"
)

// beforeLookup are refusals that may come without a look at the step. What an earlier request for it
// has done they do not tell.
var beforeLookup = map[wire.Code]bool{
	wire.QuotaExceeded: true, wire.CapacityExhausted: true, wire.Forbidden: true, wire.LedgerUntrusted: true, wire.ClockUntrusted: true, wire.NotDispatching: true,
}

// next is what to do about a refusal that left no effect. None of it leads to another step
// while the first may have been done.
var next = map[wire.Code]string{
	wire.InvalidRequest:       "correct the request and ask again under the same step",
	wire.InvalidPayload:       "correct the payload and ask again under the same step",
	wire.InputSchemaViolation: "make the payload what the operation takes and ask again under the same step",
	wire.RecordTooLarge:       "make the payload smaller and ask again under the same step",
	wire.CostUnbounded:        "the operation's cost makes no amount of this payload: correct one of them and ask again under the same step",

	wire.PreconditionRequired:    "look at what is to be changed, state it as the precondition, and ask again under the same step",
	wire.PreconditionUnsupported: "the operation checks no precondition: ask without one, under the same step",

	wire.UnknownOperation: "see Operations for what is registered, and ask again under the same step",
	wire.OperationRetired: "see Operations for what is registered, and ask again under the same step",
	wire.Unsupported:      "this operation, or this ledger, does not guarantee that: the message says what is lacking",

	wire.UnknownTask: "an operator opens tasks and names their holders; then ask again under the same step",
	wire.TaskClosed:  "the task is over: make sure that this was not asked for under another step, then use a task that is open",
	wire.Expired:     "the task, or the time that the request gives, is over: make sure that this was not asked for under another step, then use what is still open",

	wire.UnknownRun:   "the run belongs to another user: only what is new goes into a run of your own",
	wire.RunCancelled: "the run is over: see RunGet for what became of it; only what is new goes into another run",
	wire.RunFinished:  "the run is over: see RunGet for what became of it; only what is new goes into another run",

	wire.BindingMismatch: "this step has asked for something else before: see Step for what became of that; to repeat it send exactly the same again; only what is new gets a step of its own",

	wire.PolicyDenied:      "the owner's policy does not allow it",
	wire.BudgetExceeded:    "the task, or the most that the request allows, is not enough: change that, or wait, and ask again under the same step",
	wire.ExposureExceeded:  "too much of the task is in doubt: once that is settled ask again under the same step",
	wire.CapacityExhausted: "the ledger is full: once its operator has made room ask again under the same step",
	wire.QuotaExceeded:     "this user has too much open at once: ask again under the same step later; what an earlier request for it has done, this does not tell",
	wire.Forbidden:         "the role of this user may not ask for effects, or its time is over; what an earlier request for this step has done, this does not tell",
	wire.LedgerUntrusted:   "nothing is written or sent until an operator has mended the ledger: then ask again under the same step; what an earlier request for it has done, this does not tell",
	wire.ClockUntrusted:    "an operator sets the ledger's clock right: then ask again under the same step; what an earlier request for it has done, this does not tell",
	wire.NotDispatching:    "the ledger sends nothing at present: ask again under the same step later; what an earlier request for it has done, this does not tell",
	wire.UnknownEffect:     "nothing is known under this run and step, or it is not yours: Do asks for it, and changes nothing if it was asked for already",
}

// usedUp are refusals that leave no effect, after which the same run and step still lead nowhere.
var usedUp = map[wire.Code]bool{wire.BindingMismatch: true, wire.UnknownRun: true, wire.RunCancelled: true, wire.RunFinished: true}

// refused is a refusal of the ledger, with what may follow it.
func refused(e *wire.Error) Refused {
	r := Refused{Code: e.Code, Field: e.Field, Message: e.Message, Next: next[e.Code], Again: !usedUp[e.Code], Effect: e.Effect}
	if r.Next == "" {
		r.Next = "see what the message says, and keep to the same step"
	}
	if e.Effect == nil {
		return r
	}
	switch e.Effect.State {
	case wire.StatePrepared, wire.StatePermitted:
		r.Again = true
	case wire.StateRefused:
		if e.Effect.Retryable && e.Code == wire.Expired {
			r.Again, r.Next = true, "it was not sent; to try again, submit the same request under the same step with Retry"
			break
		}
		r.Again, r.Next = false, "it was not sent, and never will be: if it is still wanted, correct what the message says and ask under a new step"
	default:
		r.Again, r.Next = false, "see Step for what becomes of it, and do not ask for it under another step"
	}
	return r
}
