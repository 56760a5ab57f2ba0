package wire

import "github.com/effectd/effectd/events"

// RefusalError is the error that answers for an effect that ended in refused.
func RefusalError(r events.Reason) *Error {
	switch r {
	case events.ReasonPolicyDenied:
		return NewError(PolicyDenied, "the owner's policy does not allow it")
	case events.ReasonApprovalDenied:
		return NewError(PolicyDenied, "the approver denied it")
	case events.ReasonExpired:
		return NewError(Expired, "its time ended before it was admitted")
	case events.ReasonWithdrawn:
		return NewError(Revoked, "its producer withdrew it")
	case events.ReasonRevoked:
		return NewError(Revoked, "an operator revoked it")
	case events.ReasonTaskClosed:
		return NewError(TaskClosed, "its task, or an ancestor of it, is closed")
	case events.ReasonRunCancelled:
		return NewError(RunCancelled, "its run was cancelled")
	case events.ReasonOperationRetired:
		return NewError(OperationRetired, "its operation version is retired")
	case events.ReasonContradicted:
		return NewError(Revoked, "new evidence shows that an earlier attempt of the step may have taken effect")
	case events.ReasonContextMismatch:
		return NewError(EffectContextMismatch, "the context differs from the sealed one")
	}
	return NewError(IllegalTransition, "it ended before admission")
}
