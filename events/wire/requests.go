package wire

import "github.com/effectd/effectd/events"

// A Verb identifies a request type, such as "effect.submit". It forms the end of the subject.
type Verb string

// The verbs (SPEC 6).
const (
	TaskOpen      Verb = "task.open"
	TaskCloseVerb Verb = "task.close"
	TaskGet       Verb = "task.get"
	EffectPrepare Verb = "effect.prepare"
	EffectAdmit   Verb = "effect.admit"
	EffectSubmit  Verb = "effect.submit"
	EffectGet     Verb = "effect.get"
	EffectList    Verb = "effect.list"
	// EffectHistory returns the events of one effect.
	EffectHistory Verb = "effect.history"
	// EffectResponse returns the stored service response for an effect, if one was retained.
	EffectResponse Verb = "effect.response"
	// LedgerConfirm lets an operator confirm the current wall clock.
	LedgerConfirm     Verb = "ledger.confirm-clock"
	EffectWithdraw    Verb = "effect.withdraw"
	PermitPending     Verb = "permit.pending"
	PermitApprove     Verb = "permit.approve"
	PermitDeny        Verb = "permit.deny"
	PermitRevoke      Verb = "permit.revoke"
	EffectReconcile   Verb = "effect.reconcile"
	EffectSettle      Verb = "effect.settle"
	EffectAcknowledge Verb = "effect.acknowledge"
	RunCancel         Verb = "run.cancel"
	RunFinish         Verb = "run.finish"
	RunGet            Verb = "run.get"
	OperationList     Verb = "operation.list"
	LedgerStatus      Verb = "ledger.status"
	// DenialsRead returns the tenant's denials, newest first.
	DenialsRead Verb = "denial.list"
	// TaskList returns the tasks that the caller may read, ordered by id.
	TaskList Verb = "task.list"
	// PayloadShred overwrites the protected payload of a terminal effect.
	PayloadShred Verb = "payload.shred"
	// ProofInclusion proves that the events of an effect are in the log.
	ProofInclusion Verb = "proof.inclusion"
	// ProofConsistency proves that the log has only been appended to since an earlier head.
	ProofConsistency Verb = "proof.consistency"
	// LedgerUsage returns the retained records, their owners and their retention times.
	LedgerUsage Verb = "ledger.usage"
	// LedgerUpgrade switches the log to the newest format.
	LedgerUpgrade Verb = "ledger.upgrade"
)

// ExecutorAuthority is the name of the request that executors send on an [AuthoritySubject]. It is
// not in [Verbs], because it has no per-user API subject.
const ExecutorAuthority Verb = "executor.authority"

// Verbs lists every verb.
func Verbs() []Verb {
	return []Verb{
		TaskOpen, TaskAmend, TaskCloseVerb, TaskGet, EffectPrepare, EffectAdmit, EffectSubmit, EffectGet, EffectList, EffectWithdraw,
		PermitPending, PermitApprove, PermitDeny, PermitRevoke, EffectReconcile, EffectSettle, EffectAcknowledge,
		RunCancel, RunFinish, RunGet, OperationList, LedgerStatus, EffectHistory, LedgerConfirm, DenialsRead,
		TaskList, PayloadShred, ProofInclusion, ProofConsistency, LedgerUsage, LedgerUpgrade, EffectResponse,
		LedgerPause, LedgerResume, LedgerReport,
		ArchiveRun, ArchiveStatus,
	}
}

// Request bodies. Times are RFC 3339 strings. In a request that is hashed, omitting a field changes
// the digest.
type (
	// TaskOpenRequest opens a root task (operator) or a child (producer).
	TaskOpenRequest struct {
		TaskID    events.TaskID  `json:"task_id"`
		Parent    events.TaskID  `json:"parent,omitzero"`
		Budgets   events.Amounts `json:"budgets"`
		Exposure  events.Amounts `json:"exposure,omitempty"`
		Holders   []events.Actor `json:"holders,omitempty"`
		ExpiresAt string         `json:"expires_at,omitzero"`
		// ExpiresInMS is an alternative to ExpiresAt. The lifetime is measured from when the task
		// is opened, so the request can be retried unchanged.
		ExpiresInMS int64 `json:"expires_in_ms,omitzero"`
		// Require lists the guarantees required of every contract used in the task or its
		// descendants.
		Require []events.Guarantee `json:"require,omitempty"`
		Limits  []events.TaskLimit `json:"limits,omitempty"`
		// Timezone is the IANA time zone for calendar windows. It defaults to UTC.
		Timezone string `json:"timezone,omitzero"`
	}
	// TaskCloseRequest closes a task and revokes the authority of its descendants.
	TaskCloseRequest struct {
		TaskID events.TaskID `json:"task_id"`
		Reason string        `json:"reason,omitzero"`
	}
	// TaskGetRequest reads a task.
	TaskGetRequest struct {
		TaskID      events.TaskID `json:"task_id"`
		MinPosition string        `json:"min_position,omitzero"`
		// Resource and Principal select whose usage is reported for per-resource and per-principal
		// limits. For a producer, per-principal limits always report the producer's own usage.
		Resource  string           `json:"resource,omitzero"`
		Principal events.Principal `json:"principal,omitzero"`
	}
	// TaskListRequest lists tasks ordered by id, optionally only the subtree rooted at Under.
	// Cursor is the last id of the previous page.
	TaskListRequest struct {
		Under       events.TaskID `json:"under,omitzero"`
		Limit       int64         `json:"limit,omitzero"`
		Cursor      events.TaskID `json:"cursor,omitzero"`
		MinPosition string        `json:"min_position,omitzero"`
	}
	// SealedContext contains the context fields of a request. An admit request must repeat them
	// exactly, including which fields are absent.
	SealedContext struct {
		RunID       *events.RunID    `json:"run_id,omitzero"`
		CausalID    *events.CausalID `json:"causal_id,omitzero"`
		Service     *string          `json:"service,omitzero"`
		Session     *string          `json:"session,omitzero"`
		Process     *string          `json:"process,omitzero"`
		HostBinding *string          `json:"host_binding,omitzero"`
		// Subject is the person on whose behalf the effect is requested.
		Subject *string `json:"subject,omitzero"`
	}
	// PrepareRequest creates an effect with an exact binding.
	PrepareRequest struct {
		TaskID       events.TaskID        `json:"task_id"`
		Operation    events.OperationName `json:"operation"`
		Version      int64                `json:"version,omitzero"`
		Payload      events.Raw           `json:"payload"`
		Precondition events.Raw           `json:"precondition,omitzero"`
		MaxCost      events.Amounts       `json:"max_cost,omitzero"` // {} differs from absent
		ExpiresAt    string               `json:"expires_at,omitzero"`
		// ExpiresInMS is an alternative to ExpiresAt. It is measured from the first request.
		ExpiresInMS int64 `json:"expires_in_ms,omitzero"`
		// Require lists the guarantees that the contract must provide.
		Require []events.Guarantee `json:"require,omitempty"`
		SealedContext
	}
	// SubmitRequest prepares and admits an effect. Wait is "none", "admitted" (the default) or
	// "terminal".
	SubmitRequest struct {
		PrepareRequest
		Wait      string `json:"wait,omitzero"`
		TimeoutMS int64  `json:"timeout_ms,omitzero"`
		// Retry creates the step's next attempt if the latest attempt is retryable. This field is
		// not part of the request digest.
		Retry bool `json:"retry,omitzero"`
	}
	// AdmitRequest admits a prepared effect.
	AdmitRequest struct {
		EffectID      events.EffectID `json:"effect_id"`
		BindingDigest events.Digest   `json:"binding_digest"`
		SealedContext
	}
	// GetRequest reads an effect by its id, by its run and causal id, by its intent digest, or by
	// its idempotency key.
	GetRequest struct {
		EffectID     events.EffectID `json:"effect_id,omitzero"`
		RunID        events.RunID    `json:"run_id,omitzero"`
		CausalID     events.CausalID `json:"causal_id,omitzero"`
		IntentSHA256 events.Digest   `json:"intent_sha256,omitzero"`
		// IdempotencyKey is the effect's key, either in its original form or as it was sent to the
		// service.
		IdempotencyKey string `json:"idempotency_key,omitzero"`
		Wait           string `json:"wait,omitzero"`
		TimeoutMS      int64  `json:"timeout_ms,omitzero"`
		MinPosition    string `json:"min_position,omitzero"`
	}
	// ListRequest reads effects, newest first.
	ListRequest struct {
		State     string               `json:"state,omitzero"`
		Operation events.OperationName `json:"operation,omitzero"`
		TaskID    events.TaskID        `json:"task_id,omitzero"`
		// include the descendants of TaskID
		Subtasks bool `json:"subtasks,omitzero"`
		EffectFilter
		// Search selects the effects whose resource, causal id, run id, provider reference or
		// business key contains this text, ignoring case.
		Search      string `json:"search,omitzero"`
		Since       string `json:"since,omitzero"`
		Until       string `json:"until,omitzero"`
		Limit       int64  `json:"limit,omitzero"`
		Cursor      string `json:"cursor,omitzero"`
		MinPosition string `json:"min_position,omitzero"`
	}
	// HistoryRequest reads the events of an effect, oldest first.
	HistoryRequest struct {
		EffectID    events.EffectID `json:"effect_id"`
		Cursor      string          `json:"cursor,omitzero"`
		MinPosition string          `json:"min_position,omitzero"`
	}
	// EffectReasonRequest is the request for withdraw, revoke, acknowledge and shred.
	EffectReasonRequest struct {
		EffectID events.EffectID `json:"effect_id"`
		Reason   string          `json:"reason,omitzero"`
	}
	// PendingRequest lists the effects that await approval, newest first. With EffectID, it returns
	// only that effect, if it is pending.
	PendingRequest struct {
		EffectID    events.EffectID `json:"effect_id,omitzero"`
		Limit       int64           `json:"limit,omitzero"`
		Cursor      string          `json:"cursor,omitzero"`
		MinPosition string          `json:"min_position,omitzero"`
	}
	// ApprovalRequest carries a signed approval or denial. It is signed with a user's key
	// (Signature and PublicKey), or with a passkey (WebAuthn).
	ApprovalRequest struct {
		EffectID  events.EffectID  `json:"effect_id,omitzero"`
		Statement string           `json:"statement"`
		Signature string           `json:"signature,omitzero"`
		PublicKey string           `json:"public_key,omitzero"`
		WebAuthn  *events.WebAuthn `json:"webauthn,omitzero"`
		// Effects replaces EffectID in a batch. Statement then lists the digest of each effect's
		// statement, and must be signed with a passkey. Effects is a pointer so that
		// ApprovalRequest remains comparable.
		Effects *[]Stated `json:"effects,omitzero"`
		Reason  string    `json:"reason,omitzero"` // explanation for a denial; not signed
	}
	// Stated is one effect in a batch, with its statement.
	Stated struct {
		EffectID  events.EffectID `json:"effect_id"`
		Statement string          `json:"statement"`
	}
	// ReconcileRequest starts one time-limited reconciliation attempt.
	ReconcileRequest struct {
		EffectID   events.EffectID `json:"effect_id"`
		Method     events.Method   `json:"method,omitzero"`
		DeadlineMS int64           `json:"deadline_ms,omitzero"`
	}
	// SettleRequest records the outcome of an unknown effect, with evidence.
	SettleRequest struct {
		EffectID  events.EffectID `json:"effect_id"`
		Outcome   events.Outcome  `json:"outcome"`
		Evidence  events.Raw      `json:"evidence"`
		Statement string          `json:"statement,omitzero"`
		Signature string          `json:"signature,omitzero"`
		PublicKey string          `json:"public_key,omitzero"`
		// WebAuthn is a passkey signature, as an alternative to Signature and PublicKey.
		WebAuthn *events.WebAuthn `json:"webauthn,omitzero"`
	}
	// RunRequest identifies a run. Outcome is used by run.finish.
	RunRequest struct {
		RunID   events.RunID      `json:"run_id"`
		Outcome events.RunOutcome `json:"outcome,omitzero"`
		Reason  string            `json:"reason,omitzero"`
	}
	// DenialListRequest reads denials, newest first.
	DenialListRequest struct {
		Limit  int64  `json:"limit,omitzero"`
		Cursor string `json:"cursor,omitzero"`
	}
	// OperationListRequest lists operations, ordered by name and version. If no limit is set, a
	// page contains as many operations as fit in one message.
	OperationListRequest struct {
		Limit  int64  `json:"limit,omitzero"`
		Cursor string `json:"cursor,omitzero"`
	}
	// EmptyRequest is a request with no fields.
	EmptyRequest struct{}
)
