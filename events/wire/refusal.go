package wire

import (
	"cmp"

	"github.com/effectd/effectd/events"
)

// RefusalError returns the error for an effect that was refused for reason r.
func RefusalError(r events.Reason) *Error {
	switch r {
	case events.ReasonPolicyDenied:
		return NewError(PolicyDenied, "the owner's policy does not allow the effect")
	case events.ReasonApprovalDenied:
		return NewError(PolicyDenied, "an approver denied the effect")
	case events.ReasonExpired:
		return NewError(Expired, "the effect expired before it was admitted")
	case events.ReasonWithdrawn:
		return NewError(Revoked, "the effect was withdrawn by its producer")
	case events.ReasonRevoked:
		return NewError(Revoked, "the effect was revoked by an operator")
	case events.ReasonSuperseded:
		return NewError(Revoked, "the effect was stopped by a correction from its producer")
	case events.ReasonReissued:
		return NewError(Revoked, "an operator has requested the step again in place of the effect")
	case events.ReasonTaskClosed:
		return NewError(TaskClosed, "the effect's task or a parent task is closed")
	case events.ReasonRunCancelled:
		return NewError(RunCancelled, "the effect's run was cancelled")
	case events.ReasonOperationRetired:
		return NewError(OperationRetired, "the effect's operation version is retired")
	case events.ReasonContradicted:
		return NewError(Revoked, "new evidence shows that an earlier attempt of the step may have taken effect")
	case events.ReasonDuplicate:
		return NewError(DuplicateEffect, "another effect already held the same business key, or was waiting for approval with it")
	case events.ReasonKeyOutdated:
		return NewError(OperationRetired, "the operation's business key was declared or changed after the effect was prepared, "+
			"so the effect cannot be checked for duplicates")
	case events.ReasonConditionUnmet:
		return NewError(ConditionUnmet, "an effect that the payload refers to was returned, replaced, contradicted or corrected")
	case events.ReasonContextMismatch:
		return NewError(EffectContextMismatch, "the request's context differs from the context that the effect was prepared with")
	}
	return NewError(IllegalTransition, "the effect ended before it was admitted")
}

// DescribeReservedKey explains that a revocation holds a business key, and how to free it. The revoked effect may be empty.
func DescribeReservedKey(revoked events.EffectID) string {
	return "a revoked step holds the business key, because its work may have been done by hand; if it was not, an operator " +
		"can free the key (effectd revoke " + string(cmp.Or(revoked, "REVOKED_EFFECT")) + " --release-key)"
}

// RefusalError returns the error for e, which must be a refused effect. Where available, the
// message includes the reason given by the policy, or the ID of the earlier effect that e
// duplicates. For a repeated request, the message states that the refusal is the stored one.
func (e *Effect) RefusalError() *Error {
	err := RefusalError(e.Reason)
	err.Effect = e
	switch {
	case e.ReplacedBy != "" && e.Reason == events.ReasonWithdrawn:
		err.Message = "the effect was withdrawn by its producer, and replaced by effect " + string(e.ReplacedBy)
	case e.AlreadySent:
		err.Message = "the ledger's owner has recorded that a request with the same key was already sent, in a part of the history that is missing from the log"
	case e.Reason == events.ReasonDuplicate && e.KeyReserved:
		err.Message = DescribeReservedKey(e.ReservedBy) + ", and the work then needs a new step"
	case e.Reason == events.ReasonDuplicate && e.DuplicateOf != "":
		err.Message = "effect " + string(e.DuplicateOf) + " already held the same business key, or was waiting for approval with it"
	case e.Reason == events.ReasonPolicyDenied && e.Refusal != nil && e.Refusal.Reason != "":
		err.Message += ": " + e.Refusal.Reason
	}
	if e.Repeat {
		err.Message += " (this is the stored refusal of the step; a repeated request is not decided again)"
	}
	return err
}
