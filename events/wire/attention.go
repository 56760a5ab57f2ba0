package wire

import (
	"strings"

	"github.com/effectd/effectd/events"
)

// An AttentionCause is the reason why work needs attention (specification section 6). Besides these
// constants, it can be the [NotDone.Reason] of an ended attempt, such as "expired" or "failed", the
// [HeldBy] of an admitted effect, or the [Code] that refused an admission.
type AttentionCause string

// The causes that are neither a reason nor a code.
const (
	AttentionUnknown      AttentionCause = "unknown"
	AttentionContradicted AttentionCause = "contradicted" // also evidence that could not be applied
	AttentionInDoubt      AttentionCause = "in_doubt"     // the outcome does not prove that nothing happened
	AttentionPartial      AttentionCause = "partial"
	AttentionCharged      AttentionCause = "charged"     // the action failed at a cost
	AttentionReturned     AttentionCause = "returned"    // a correction has taken back the whole cost
	AttentionUnfinished   AttentionCause = "unfinished"  // a job has no result, and is not polled, or its polls are not answered
	AttentionRejected     AttentionCause = "rejected"    // it had no effect, and cannot be retried
	AttentionNotRetried   AttentionCause = "not_retried" // it ended as retryable, and has no later attempt
	AttentionRetrying     AttentionCause = "retrying"    // the node's own attempts keep failing
	AttentionKeyReserved  AttentionCause = "key_reserved"
	AttentionNotAdmitted  AttentionCause = "not_admitted"
	AttentionExpiring     AttentionCause = "expiring"
	AttentionStalled      AttentionCause = "stalled" // it does not move, for no known reason
	AttentionDenied       AttentionCause = "denied"  // a queued request was denied, and has no effect
	AttentionQueued       AttentionCause = "queued"  // a queued request has not been decided
	// AttentionAlreadySent counts the idempotency keys that are recorded as already sent, and that no unknown or
	// successful effect has.
	AttentionAlreadySent AttentionCause = "already_sent"
	// AttentionKeyReported counts such keys for which a webhook has reported something other than a success.
	AttentionKeyReported AttentionCause = "key_reported"
)

// ConcernsKeys reports whether the cause counts keys that were already sent, instead of effects or requests.
func (c AttentionCause) ConcernsKeys() bool {
	return c == AttentionAlreadySent || c == AttentionKeyReported
}

// IsDismissedAsItem reports whether `denial.dismiss` dismisses the work with this cause, which has no effects.
func (c AttentionCause) IsDismissedAsItem() bool { return c == AttentionDenied || c.ConcernsKeys() }

// AttentionRequest is the request of `ledger.attention`.
type AttentionRequest struct {
	// Held requests a page of [Attention.Holds] instead of the items.
	Held   bool   `json:"held,omitzero"`
	Cursor string `json:"cursor,omitzero"` // from the previous page
}

func (r *AttentionRequest) check() *Error {
	if r.Cursor != "" && !r.Held {
		return FieldError(InvalidRequest, "cursor", `requires "held"`)
	}
	return nil
}

// Attention is the reply to `ledger.attention`.
type Attention struct {
	Items []AttentionItem `json:"items"`
	// Holds has the holds for which the caller's effects wait, if the request has `held`. Cursor is
	// set if there are more.
	Holds  []Hold `json:"holds,omitempty"`
	Cursor string `json:"cursor,omitzero"`
	// Restricted is set if more work needs attention, which the policy hides from the caller.
	Restricted bool `json:"restricted,omitzero"`
	// MayOmit has the other reasons why Items may be incomplete.
	MayOmit  []Omission      `json:"may_omit,omitempty"`
	Position events.Position `json:"position"`
}

// An AttentionItem is the work of one operation that needs attention for one cause.
type AttentionItem struct {
	Cause     AttentionCause       `json:"cause"`
	Operation events.OperationName `json:"operation,omitzero"`
	// Absent is true if the item has the effects with [Concern.Absent], and false if it has the others of the
	// same operation and cause. It is not set if there are only such others.
	Absent  *bool          `json:"absent,omitzero"`
	Count   int64          `json:"count"`
	Amounts events.Amounts `json:"amounts,omitempty"` // the sum of the maximum costs or, for `charged`, of the charges
	// Corrected is the sum of the corrections' maximum costs, if the cause is "superseded". It is absent
	// unless every one of them is known.
	Corrected events.Amounts `json:"corrected,omitempty"`
	Since     events.Instant `json:"since"`
	Message   string         `json:"message"`
	Remedy    string         `json:"remedy,omitzero"` // a command that an operator can run as it is
	// Through is the time of the newest denial, list or webhook, if `denial.dismiss` applies to the cause.
	Through events.Instant `json:"through,omitzero"`
	// Summary, Details and Choices are the parts of Message, which also has the risks of the choices.
	Summary string            `json:"summary,omitzero"`
	Details []string          `json:"details,omitempty"`
	Choices []AttentionChoice `json:"choices,omitempty"`
}

// An AttentionChoice is one way to continue, close or inspect the work of an [AttentionItem].
type AttentionChoice struct {
	Text    string `json:"text"`
	Command string `json:"command,omitzero"` // words in capitals are placeholders
	// Verb and Replace are as in [Remedy], if the choice is a remedy for the item's own work.
	Verb    Verb `json:"verb,omitzero"`
	Replace bool `json:"replace,omitzero"`
}

// Concern describes why one effect needs attention, and what the two commands of an operator would do.
type Concern struct {
	Cause AttentionCause `json:"cause"`
	Since events.Instant `json:"since"`
	// Absent is set if the effect is live, and a query after a positive settling window has proven that the
	// service has no record of it.
	Absent bool `json:"absent,omitzero"`
	// NoRetry and NoDismissal explain why `effect.retry` or `effect.dismiss` would be refused, whoever the
	// operator is. Each is absent if the command applies. With `for_retry`, NoRetry also marks a step whose
	// work a later step may have done. With `for_replace`, it describes `effect.retry` with `replace`.
	NoRetry     string `json:"no_retry,omitzero"`
	NoDismissal string `json:"no_dismissal,omitzero"`
}

// A Dismissal records who gave up an effect that needed attention.
type Dismissal struct {
	By     events.Actor   `json:"by"`
	Reason string         `json:"reason"`
	At     events.Instant `json:"at"`
}

// A RetryRequest lets an operator continue a step without its producer. All copies of the request
// together create at most one attempt.
type RetryRequest struct {
	EffectID events.EffectID `json:"effect_id"`
	// Replace requests a replaceable step again with the same payload, under the operation's newest
	// version if that accepts it. It requires log format 7.
	Replace bool `json:"replace,omitzero"`
	// TaskID is another task for the new attempt, which the producer must hold. It requires Replace.
	TaskID events.TaskID `json:"task_id,omitzero"`
	// UnchangedSince is as in [SettleRequest], but the ledger's own retries do not count as changes.
	UnchangedSince string `json:"unchanged_since,omitzero"`
}

func (r *RetryRequest) check() *Error {
	if r.TaskID != "" && !r.Replace {
		return FieldError(InvalidRequest, "task_id", `requires "replace"`)
	}
	return firstError(CheckID("effect_id", r.EffectID), CheckOptionalID("task_id", r.TaskID), CheckPosition("unchanged_since", r.UnchangedSince))
}

// A DismissRequest stops reporting an effect that needs attention.
type DismissRequest struct {
	EffectID events.EffectID `json:"effect_id"`
	Reason   string          `json:"reason"`
	// UnchangedSince is as in [SettleRequest].
	UnchangedSince string `json:"unchanged_since,omitzero"`
}

func (r *DismissRequest) check() *Error {
	return firstError(CheckID("effect_id", r.EffectID), checkDismissalReason(r.Reason), CheckPosition("unchanged_since", r.UnchangedSince))
}

// A DenialDismissRequest stops reporting the denied requests or the keys of one [AttentionItem], and no newer ones.
type DenialDismissRequest struct {
	Cause     AttentionCause       `json:"cause,omitzero"` // the default is [AttentionDenied]
	Operation events.OperationName `json:"operation,omitzero"`
	Through   events.Instant       `json:"through"`
	Reason    string               `json:"reason"`
}

func (r *DenialDismissRequest) check() *Error {
	if r.Cause != "" && !r.Cause.IsDismissedAsItem() {
		return FieldError(InvalidRequest, "cause", `must be "denied", "already_sent" or "key_reported"; effect.dismiss handles the other causes`)
	}
	if r.Through == 0 {
		return FieldError(InvalidRequest, "through", "is required; copy it from the item")
	}
	return checkDismissalReason(r.Reason)
}

// DenialDismissReply is the reply to `denial.dismiss`.
type DenialDismissReply struct {
	Position events.Position `json:"position"`
	Repeat   bool            `json:"repeat"`
}

func checkDismissalReason(reason string) *Error {
	if strings.TrimSpace(reason) == "" {
		return FieldError(InvalidRequest, "reason", "is required; explain why the work is dismissed")
	}
	return nil
}
