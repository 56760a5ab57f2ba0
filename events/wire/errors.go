package wire

import (
	"maps"

	"github.com/effectd/effectd/events"
)

// Code is a stable error code.
type Code string

// These are the error codes that the ledger returns. Each has an HTTP-style status code, which
// [Code.Status] returns. Their comments become the tables in docs/reference/protocol.md.
const (
	// InvalidRequest means that a field is missing, malformed or unknown. The error names it.
	// Next step: Correct the request.
	InvalidRequest Code = "invalid_request"
	// InvalidPayload means that the JSON is malformed or ambiguous (duplicate names, integers
	// beyond 2^53−1, invalid text), or is too complex to validate. See docs/reference/operation-files.md#computation-limits.
	// Next step: Correct the payload.
	InvalidPayload Code = "invalid_payload"
	// InputSchemaViolation means that the payload does not match the operation's schema.
	// Next step: Correct the payload.
	InputSchemaViolation Code = "input_schema_violation"
	// PreconditionUnsupported means that the operation does not support preconditions.
	// Next step: Submit without one.
	PreconditionUnsupported Code = "precondition_unsupported"
	// ApprovalInvalid means that the signature or its statement does not match the effect.
	// Next step: Sign the statement from `permit.pending`.
	ApprovalInvalid Code = "approval_invalid"
	// PolicyDenied means that the owner's policy does not allow the request.
	// Next step: Do not try another way. Ask the owner to review the policy.
	PolicyDenied Code = "policy_denied"
	// EffectContextMismatch means that the effect was prepared by another caller, with different
	// context fields, or with a key instead of a token or the reverse.
	// Next step: Admit with the fields that it was prepared with.
	EffectContextMismatch Code = "effect_context_mismatch"
	// Forbidden means that the user's role does not allow the request.
	// Next step: Use another user.
	Forbidden Code = "forbidden"
	// SelfApproval means that users cannot approve their own effects.
	// Next step: Have another approver decide.
	SelfApproval Code = "self_approval"
	// UnknownEffect means that the effect does not exist, or is not yours.
	// Next step: Check the ID.
	UnknownEffect Code = "unknown_effect"
	// UnknownTask means that the task does not exist, or is not yours.
	// Next step: Check the ID. Only its holders can use a task.
	UnknownTask Code = "unknown_task"
	// UnknownRun means that the run does not exist, or is not yours.
	// Next step: Check the ID. For new work, choose a run name that no other user has.
	UnknownRun Code = "unknown_run"
	// UnknownOperation means that the operation or version is not loaded.
	// Next step: See `operation.list`.
	UnknownOperation Code = "unknown_operation"
	// NoResponse means that no response is kept for this effect.
	// Next step: Check in docs/guides/requests.md#results-and-kept-responses which responses are kept.
	NoResponse Code = "no_response"
	// BindingMismatch means that the same run ID and causal ID were used for a different request,
	// or the causal ID is the name of a retry.
	// Next step: Inspect that effect. To repeat it, send the identical request.
	BindingMismatch Code = "binding_mismatch"
	// PermitRequired means that the effect is waiting for approval.
	// Next step: Wait for an approver.
	PermitRequired Code = "permit_required"
	// TooLate means that the effect has been claimed for sending, or has ended.
	// Next step: Follow the effect's advice.
	TooLate Code = "too_late"
	// IllegalTransition means that the effect's state does not allow this request.
	// Next step: Check its state.
	IllegalTransition Code = "illegal_transition"
	// RunUnresolved means that an effect of the run is not settled.
	// Next step: Settle it first.
	RunUnresolved Code = "run_unresolved"
	// OutcomeMismatch means that the log contradicts the outcome that was specified for the run.
	// Next step: See `run.get`, and finish the run with a matching outcome.
	OutcomeMismatch Code = "outcome_mismatch"
	// RunFinished means that the run already has an outcome.
	// Next step: See `run.get`. Use a new run for a new effect.
	RunFinished Code = "run_finished"
	// RevisionMismatch means that the task has been amended since the request's `revision`, or the
	// effect has been corrected since the statement was signed, or has changed since the request's
	// `unchanged_since`.
	// Next step: Read the task or effect again, and decide whether to repeat the change.
	RevisionMismatch Code = "revision_mismatch"
	// DuplicateEffect means that another effect holds the same business key, or waits for approval with
	// the same request. The refused effect names it as `duplicate_of`, if the caller may see it. See
	// docs/guides/unique.md.
	// Next step: Inspect that effect. Do not submit the action under another step.
	DuplicateEffect Code = "duplicate_effect"
	// TaskExists means that another task has this ID. It may belong to a former user of the same
	// name.
	// Next step: Inspect that task. To repeat the request, send it unchanged.
	TaskExists Code = "task_exists"
	// AttemptInProgress means that a reconciliation attempt is already running.
	// Next step: Wait for that attempt.
	AttemptInProgress Code = "attempt_in_progress"
	// Expired means that the binding, the permit or the task has expired.
	// Next step: Follow the effect's advice.
	Expired Code = "expired"
	// TaskClosed means that the task has been closed.
	// Next step: Follow the effect's advice. A new step needs an active task.
	TaskClosed Code = "task_closed"
	// RunCancelled means that the run has been canceled.
	// Next step: Follow the effect's advice. A new step needs an active run.
	RunCancelled Code = "run_cancelled"
	// Revoked means that the permit has been revoked.
	// Next step: Follow the effect's advice.
	Revoked Code = "revoked"
	// OperationRetired means that the operation has been retired, or that the requested version is closed.
	// Next step: Follow the effect's advice. A new step needs an active operation.
	OperationRetired Code = "operation_retired"
	// IdempotencyWindowExpired means that the service may have forgotten the key.
	// Next step: An operator must settle the effect.
	IdempotencyWindowExpired Code = "idempotency_window_expired"
	// RecordTooLarge means that the request, or the record that it would create, exceeds a size
	// limit. The message states the limit.
	// Next step: Send a smaller payload.
	RecordTooLarge Code = "record_too_large"
	// PreconditionRequired means that the operation requires a precondition: the target state that
	// you observed.
	// Next step: Read the target, and submit with a precondition.
	PreconditionRequired Code = "precondition_required"
	// BudgetExceeded means that the task or an ancestor has too little budget left.
	// Next step: Wait, or raise the amount with `task.amend`. Then repeat the request.
	BudgetExceeded Code = "budget_exceeded"
	// ExposureExceeded means that the task or an ancestor holds too much for unsettled effects.
	// Next step: Wait, or raise the amount with `task.amend`. Then repeat the request.
	ExposureExceeded Code = "exposure_exceeded"
	// LimitExceeded means that the effect would exceed a limit over time, which `limit` describes.
	// See docs/guides/budgets.md#limits-over-time.
	// Next step: Wait for `retry_after_ms`, or raise the limit. Then repeat the request.
	LimitExceeded Code = "limit_exceeded"
	// CostUnbounded means that the operation cannot compute the maximum cost of this payload.
	// Next step: Correct the payload or the operation.
	CostUnbounded Code = "cost_unbounded"
	// ConditionUnmet means that one of the operation's conditions does not hold, or a referenced
	// effect was returned, contradicted or corrected. See docs/reference/operation-files.md#conditions.
	// Next step: Correct the payload and use the same step. If the reply has an effect, follow its
	// advice.
	ConditionUnmet Code = "condition_unmet"
	// ReconciliationUnsupported means that the operation does not declare this reconciliation
	// method, or all attempts have been used.
	// Next step: Use the operation's other method, if it has one and attempts remain. Otherwise, an
	// operator must settle the effect.
	ReconciliationUnsupported Code = "reconciliation_unsupported"
	// CapacityExhausted means that the disk, the log or the records are at their limit.
	// Next step: Free some space. See docs/operations/troubleshooting.md#out-of-space.
	CapacityExhausted Code = "capacity_exhausted"
	// QuotaExceeded means that this user has too many open requests or effects.
	// Next step: Wait for some to finish.
	QuotaExceeded Code = "quota_exceeded"
	// Unsupported means that this ledger does not support the request, or the operation lacks a
	// required guarantee or is blocked because history is missing.
	// Next step: See the message.
	Unsupported Code = "unsupported"
	// CommitUnknown means that the reply from the log or from the leader was lost.
	// Next step: Repeat the same request.
	CommitUnknown Code = "commit_unknown"
	// LedgerUnavailable means that there is currently no leader, or the log is not accepting
	// entries. Nothing was decided.
	// Next step: Repeat the same request.
	LedgerUnavailable Code = "ledger_unavailable"
	// LedgerUntrusted means that nothing is written or sent, because the log is damaged, a required
	// mark cannot be read, or the data directory is an unconfirmed copy.
	// Next step: Run `effectd doctor` for the cause. See docs/operations/recovery.md.
	LedgerUntrusted Code = "ledger_untrusted"
	// ClockUntrusted means that the ledger's clock has jumped.
	// Next step: Correct or confirm the clock. See
	// docs/operations/troubleshooting.md#the-clock-is-not-trusted.
	ClockUntrusted Code = "clock_untrusted"
	// NotDispatching means that the ledger is currently not sending effects.
	// Next step: `ledger.status` gives the reason.
	NotDispatching Code = "not_dispatching"
	// Paused means that the request is blocked by a pause, and had no effect. See
	// docs/guides/outcomes.md#pausing.
	// Next step: Repeat the same request after an operator has resumed.
	Paused Code = "paused"
	// WaitTimeout means that the wait timed out, but the effect is still in progress. Its state is
	// in `effect`, unless the request is a correction that waits for an earlier attempt's result.
	// Next step: Request it again.
	WaitTimeout Code = "wait_timeout"
)

// These error codes are returned only by the HTTP API.
const (
	// Unauthenticated means that the token is missing, unknown, revoked or expired; this request
	// had no effect.
	// Next step: Use a valid token.
	Unauthenticated Code = "unauthenticated"
	// TokenInvalidated means that the token expired or was revoked during a command, which may have
	// taken effect.
	// Next step: Repeat the same request with a valid token.
	TokenInvalidated Code = "token_invalidated"
	// UnknownVerb means that the path is not `/v1/` followed by a verb.
	// Next step: Correct the URL.
	UnknownVerb Code = "unknown_verb"
	// MethodNotAllowed means that the method is not POST.
	// Next step: Use POST.
	MethodNotAllowed Code = "method_not_allowed"
	// RequestTimeout means that the body did not arrive within 10 seconds; this request had no
	// effect.
	// Next step: Repeat the same request.
	RequestTimeout Code = "request_timeout"
)

// statusByCode maps each error code to its HTTP-style status code.
var statusByCode = map[Code]int{
	InvalidRequest: 400, InvalidPayload: 400, InputSchemaViolation: 400, PreconditionUnsupported: 400,
	ApprovalInvalid: 401,
	PolicyDenied:    403, EffectContextMismatch: 403, Forbidden: 403, SelfApproval: 403,
	UnknownEffect: 404, UnknownTask: 404, UnknownOperation: 404, UnknownRun: 404, NoResponse: 404,
	BindingMismatch: 409, PermitRequired: 409, TooLate: 409, IllegalTransition: 409, RunUnresolved: 409, RunFinished: 409, OutcomeMismatch: 409,
	TaskExists: 409, RevisionMismatch: 409, DuplicateEffect: 409, AttemptInProgress: 409,
	Expired: 410, TaskClosed: 410, Revoked: 410, RunCancelled: 410, OperationRetired: 410, IdempotencyWindowExpired: 410,
	RecordTooLarge:       413,
	PreconditionRequired: 428,
	BudgetExceeded:       422, ExposureExceeded: 422, LimitExceeded: 422, CostUnbounded: 422, ConditionUnmet: 422, ReconciliationUnsupported: 422,
	CapacityExhausted: 429, QuotaExceeded: 429,
	Unsupported:   501,
	CommitUnknown: 503, LedgerUnavailable: 503, LedgerUntrusted: 503, ClockUntrusted: 503, NotDispatching: 503, Paused: 503,
	WaitTimeout: 504,

	Unauthenticated: 401, TokenInvalidated: 401, UnknownVerb: 404, MethodNotAllowed: 405, RequestTimeout: 408,
}

// Status returns the HTTP-style status code for c, or 500 if c is not a known error code.
func (c Code) Status() int {
	if n, ok := statusByCode[c]; ok {
		return n
	}
	return 500
}

// Codes returns a map from every error code to its HTTP-style status code.
func Codes() map[Code]int { return maps.Clone(statusByCode) }

// An Error describes why the ledger refused a request. The message may mention field names, but
// never secrets or payload values.
type Error struct {
	Code    Code    `json:"code"`
	Message string  `json:"message"`
	Field   string  `json:"field,omitzero"`
	Effect  *Effect `json:"effect,omitzero"`
	// Limit is the limit that a [LimitExceeded] error refers to. RetryAfterMS is the time until the
	// limit would allow the effect, or zero if waiting alone is not enough.
	Limit        *LimitStatus `json:"limit,omitzero"`
	RetryAfterMS int64        `json:"retry_after_ms,omitzero"`
	// Request is set on an [UnknownEffect] error if the caller has published a request for the step
	// that is still queued or was denied. Its absence proves nothing.
	Request *RequestStatus `json:"request,omitzero"`
	// Shortfall is set if a task's budget, exposure cap or limit caused the refusal.
	Shortfall *events.Shortfall `json:"shortfall,omitzero"`
	// Mismatch is set on a [BindingMismatch] error if the request differs from its step's.
	Mismatch *Mismatch `json:"mismatch,omitzero"`
	// OtherRun is set on a [BindingMismatch] error if the request has `run_prefix`, and its step belongs to that run.
	OtherRun events.RunID `json:"other_run,omitzero"`
	// NotReplaced is the open attempt that the refused request was meant to replace. It can still be sent.
	NotReplaced events.EffectID `json:"not_replaced,omitzero"`
	// Obsolete is set on a [ConditionUnmet] error if the request is a notice about an action that has been undone.
	Obsolete bool `json:"obsolete,omitzero"`
	// DueTo is [CauseArchive], [CauseNewer] or [CauseStopping] if that is the cause of a
	// [LedgerUnavailable] error, and [CauseGap] if the log may have lost a missing effect or run.
	DueTo Cause `json:"due_to,omitzero"`
}

// CauseStopping is the cause of an [Error] if a stopping node has refused new work. It is never the
// cause in a verdict.
const CauseStopping Cause = "stopping"

func (e *Error) Error() string {
	if e.Field != "" {
		return string(e.Code) + ": " + e.Field + ": " + e.Message
	}
	return string(e.Code) + ": " + e.Message
}

// NewError returns an error with a code and a message.
func NewError(code Code, message string) *Error { return &Error{Code: code, Message: message} }

// FieldError returns an error for one field of the request.
func FieldError(code Code, field, message string) *Error {
	return &Error{Code: code, Field: field, Message: message}
}

// If the caller is not allowed to see an effect, task or run, the error is the same as if the
// object did not exist.

// NoSuchEffect returns the error for a missing effect.
func NoSuchEffect() *Error { return FieldError(UnknownEffect, "effect_id", "no such effect") }

// NoSuchTask returns the error for a task that does not exist. field is the name of the request
// field that refers to the task.
func NoSuchTask(field string) *Error { return FieldError(UnknownTask, field, "no such task") }

// NoSuchRun returns the error for a missing run.
func NoSuchRun() *Error { return FieldError(UnknownRun, "run_id", "no such run") }

// NotInTable returns the error for a principal that is not in the user list.
func NotInTable() *Error {
	return NewError(Forbidden, "the ledger has no such user; the ledger's owner can add the user with effectd user add")
}

// UserExpired returns the error for a user whose access expired at the given time.
func UserExpired(at events.Instant) *Error {
	return NewError(Forbidden, "the user expired at "+at.String()+"; the ledger's owner can extend the expiry time")
}

// ErrorReply is the body of the reply to a refused request.
type ErrorReply struct {
	Error *Error `json:"error"`
}
