package wire

import "github.com/effectd/effectd/events"

// Code is a stable error code.
type Code string

// These are the error codes that the ledger returns. Each has an HTTP-style status code, which
// [Code.Status] returns.
const (
	InvalidRequest            Code = "invalid_request"
	InvalidPayload            Code = "invalid_payload"
	InputSchemaViolation      Code = "input_schema_violation"
	PreconditionUnsupported   Code = "precondition_unsupported"
	PreconditionRequired      Code = "precondition_required"
	ApprovalInvalid           Code = "approval_invalid"
	PolicyDenied              Code = "policy_denied"
	EffectContextMismatch     Code = "effect_context_mismatch"
	Forbidden                 Code = "forbidden"
	SelfApproval              Code = "self_approval"
	UnknownEffect             Code = "unknown_effect"
	UnknownTask               Code = "unknown_task"
	UnknownOperation          Code = "unknown_operation"
	UnknownRun                Code = "unknown_run"
	NoResponse                Code = "no_response"
	BindingMismatch           Code = "binding_mismatch"
	PermitRequired            Code = "permit_required"
	TooLate                   Code = "too_late"
	IllegalTransition         Code = "illegal_transition"
	RunUnresolved             Code = "run_unresolved"
	RunFinished               Code = "run_finished"
	OutcomeMismatch           Code = "outcome_mismatch"
	TaskExists                Code = "task_exists"
	DuplicateEffect           Code = "duplicate_effect"
	RevisionMismatch          Code = "revision_mismatch"
	AttemptInProgress         Code = "attempt_in_progress"
	Expired                   Code = "expired"
	TaskClosed                Code = "task_closed"
	Revoked                   Code = "revoked"
	RunCancelled              Code = "run_cancelled"
	OperationRetired          Code = "operation_retired"
	IdempotencyWindowExpired  Code = "idempotency_window_expired"
	RecordTooLarge            Code = "record_too_large"
	BudgetExceeded            Code = "budget_exceeded"
	ExposureExceeded          Code = "exposure_exceeded"
	LimitExceeded             Code = "limit_exceeded"
	CostUnbounded             Code = "cost_unbounded"
	ConditionUnmet            Code = "condition_unmet"
	ReconciliationUnsupported Code = "reconciliation_unsupported"
	CapacityExhausted         Code = "capacity_exhausted"
	QuotaExceeded             Code = "quota_exceeded"
	Unsupported               Code = "unsupported"
	CommitUnknown             Code = "commit_unknown"
	LedgerUnavailable         Code = "ledger_unavailable"
	LedgerUntrusted           Code = "ledger_untrusted"
	Paused                    Code = "paused"
	ClockUntrusted            Code = "clock_untrusted"
	NotDispatching            Code = "not_dispatching"
	WaitTimeout               Code = "wait_timeout"
)

// These error codes are returned only by the HTTP API.
const (
	// Unauthenticated is returned for a missing or invalid token. The request had no effect.
	Unauthenticated Code = "unauthenticated"
	// TokenInvalidated is returned if the token expired or was revoked while a command was being
	// processed. The command may still have taken effect.
	TokenInvalidated Code = "token_invalidated"
	UnknownVerb      Code = "unknown_verb"
	MethodNotAllowed Code = "method_not_allowed"
	RequestTimeout   Code = "request_timeout"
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
func Codes() map[Code]int {
	out := make(map[Code]int, len(statusByCode))
	for c, n := range statusByCode {
		out[c] = n
	}
	return out
}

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
}

func (e *Error) Error() string {
	if e.Field != "" {
		return string(e.Code) + ": " + e.Field + ": " + e.Message
	}
	return string(e.Code) + ": " + e.Message
}

// NewError returns an error with a code and a message.
func NewError(code Code, message string) *Error { return &Error{Code: code, Message: message} }

// Errorf is equivalent to [NewError].
//
// Deprecated: use [NewError]. Despite its name, Errorf does not format the message.
func Errorf(code Code, message string) *Error { return NewError(code, message) }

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
