package wire

import "github.com/effectd/effectd/events"

// RefusalError returns the error for an effect that was refused for reason r.
func RefusalError(r events.Reason) *Error {
	switch r {
	case events.ReasonPolicyDenied:
		return NewError(PolicyDenied, "the owner's policy does not allow it")
	case events.ReasonApprovalDenied:
		return NewError(PolicyDenied, "the approver denied it")
	case events.ReasonExpired:
		return NewError(Expired, "it expired before it was admitted")
	case events.ReasonWithdrawn:
		return NewError(Revoked, "its producer withdrew it")
	case events.ReasonRevoked:
		return NewError(Revoked, "an operator revoked it")
	case events.ReasonTaskClosed:
		return NewError(TaskClosed, "its task or a parent task is closed")
	case events.ReasonRunCancelled:
		return NewError(RunCancelled, "its run was cancelled")
	case events.ReasonOperationRetired:
		return NewError(OperationRetired, "its operation version is retired")
	case events.ReasonContradicted:
		return NewError(Revoked, "new evidence shows that an earlier attempt of the step may have taken effect")
	case events.ReasonContextMismatch:
		return NewError(EffectContextMismatch, "the request's context differs from the context that the effect was prepared with")
	}
	return NewError(IllegalTransition, "it ended before admission")
}
