package wire

import "github.com/effectd/effectd/events"

// Verb is the noun and verb of a command, the tail of its subject.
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
	// EffectHistory answers with the events of one effect.
	EffectHistory Verb = "effect.history"
	// EffectResponse returns the service's response to an effect, if it was kept.
	EffectResponse Verb = "effect.response"
	// LedgerConfirm lets an operator trust the wall clock as it stands.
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
	// DenialsRead answers with the denials of the tenant, newest first.
	DenialsRead Verb = "denial.list"
	// TaskList answers with the tasks that the caller may read, in the order of their ids.
	TaskList Verb = "task.list"
	// PayloadShred has the protected payload of an effect that is over overwritten.
	PayloadShred Verb = "payload.shred"
	// ProofInclusion proves that the events of an effect are in the log.
	ProofInclusion Verb = "proof.inclusion"
	// ProofConsistency proves that the log only grew since an earlier head.
	ProofConsistency Verb = "proof.consistency"
	// LedgerUsage answers with what the ledger holds, for whom, and until when.
	LedgerUsage Verb = "ledger.usage"
	// LedgerUpgrade has the log go on in the newest format of entries.
	LedgerUpgrade Verb = "ledger.upgrade"
)

// ExecutorAuthority names what executors ask on an [AuthoritySubject]. It is no verb: no
// user asks it on a subject of its own.
const ExecutorAuthority Verb = "executor.authority"

// Verbs lists every verb.
func Verbs() []Verb {
	return []Verb{
		TaskOpen, TaskCloseVerb, TaskGet, EffectPrepare, EffectAdmit, EffectSubmit, EffectGet, EffectList, EffectWithdraw,
		PermitPending, PermitApprove, PermitDeny, PermitRevoke, EffectReconcile, EffectSettle, EffectAcknowledge,
		RunCancel, RunFinish, RunGet, OperationList, LedgerStatus, EffectHistory, LedgerConfirm, DenialsRead,
		TaskList, PayloadShred, ProofInclusion, ProofConsistency, LedgerUsage, LedgerUpgrade, EffectResponse,
	}
}

// Requests. A time is any RFC 3339 text; an absent member differs from a
// present one wherever a request is digested.
type (
	// TaskOpenRequest opens a root task (operator) or a child (producer).
	TaskOpenRequest struct {
		TaskID    events.TaskID  `json:"task_id"`
		Parent    events.TaskID  `json:"parent,omitzero"`
		Budgets   events.Amounts `json:"budgets"`
		Exposure  events.Amounts `json:"exposure,omitempty"`
		Holders   []events.Actor `json:"holders,omitempty"`
		ExpiresAt string         `json:"expires_at,omitzero"`
		// ExpiresInMS is, instead of ExpiresAt, how long the task lives from when it is opened: the
		// request can be repeated as it is.
		ExpiresInMS int64 `json:"expires_in_ms,omitzero"`
		// Require is what every contract must guarantee that is used in the task, or below.
		Require []events.Guarantee `json:"require,omitempty"`
	}
	// TaskCloseRequest closes a task and ends its descendants' authority.
	TaskCloseRequest struct {
		TaskID events.TaskID `json:"task_id"`
		Reason string        `json:"reason,omitzero"`
	}
	// TaskGetRequest reads a task.
	TaskGetRequest struct {
		TaskID      events.TaskID `json:"task_id"`
		MinPosition string        `json:"min_position,omitzero"`
	}
	// TaskListRequest reads tasks in the order of their ids: all, or one and what
	// is below it. A cursor is the last id of a page.
	TaskListRequest struct {
		Under       events.TaskID `json:"under,omitzero"`
		Limit       int64         `json:"limit,omitzero"`
		Cursor      events.TaskID `json:"cursor,omitzero"`
		MinPosition string        `json:"min_position,omitzero"`
	}
	// SealedContext are the context fields of a request; an admission must
	// repeat them exactly, absent ones absent.
	SealedContext struct {
		RunID       *events.RunID    `json:"run_id,omitzero"`
		CausalID    *events.CausalID `json:"causal_id,omitzero"`
		Service     *string          `json:"service,omitzero"`
		Session     *string          `json:"session,omitzero"`
		Process     *string          `json:"process,omitzero"`
		HostBinding *string          `json:"host_binding,omitzero"`
		Subject     *string          `json:"subject,omitzero"` // on whose behalf
	}
	// PrepareRequest asks for the exact binding of one effect.
	PrepareRequest struct {
		TaskID       events.TaskID        `json:"task_id"`
		Operation    events.OperationName `json:"operation"`
		Version      int64                `json:"version,omitzero"`
		Payload      events.Raw           `json:"payload"`
		Precondition events.Raw           `json:"precondition,omitzero"`
		MaxCost      events.Amounts       `json:"max_cost,omitzero"` // {} differs from absent
		ExpiresAt    string               `json:"expires_at,omitzero"`
		ExpiresInMS  int64                `json:"expires_in_ms,omitzero"` // instead of ExpiresAt, from the first request on
		Require      []events.Guarantee   `json:"require,omitempty"`      // of the contract
		SealedContext
	}
	// SubmitRequest prepares and admits. Wait is none, admitted (default) or terminal.
	SubmitRequest struct {
		PrepareRequest
		Wait      string `json:"wait,omitzero"`
		TimeoutMS int64  `json:"timeout_ms,omitzero"`
		// Retry creates the step's next attempt if its latest attempt is retryable. It is not part
		// of the request digest.
		Retry bool `json:"retry,omitzero"`
	}
	// AdmitRequest admits a prepared effect.
	AdmitRequest struct {
		EffectID      events.EffectID `json:"effect_id"`
		BindingDigest events.Digest   `json:"binding_digest"`
		SealedContext
	}
	// GetRequest reads an effect by one of its names: its id, its run and causal id, the digest
	// of its intent, or its idempotency key.
	GetRequest struct {
		EffectID       events.EffectID `json:"effect_id,omitzero"`
		RunID          events.RunID    `json:"run_id,omitzero"`
		CausalID       events.CausalID `json:"causal_id,omitzero"`
		IntentSHA256   events.Digest   `json:"intent_sha256,omitzero"`
		IdempotencyKey string          `json:"idempotency_key,omitzero"` // or what the service got of it
		Wait           string          `json:"wait,omitzero"`
		TimeoutMS      int64           `json:"timeout_ms,omitzero"`
		MinPosition    string          `json:"min_position,omitzero"`
	}
	// ListRequest reads effects, newest first.
	ListRequest struct {
		State     string               `json:"state,omitzero"`
		Operation events.OperationName `json:"operation,omitzero"`
		TaskID    events.TaskID        `json:"task_id,omitzero"`
		EffectFilter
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
	// EffectReasonRequest names an effect and why: withdraw, revoke, acknowledge, shred.
	EffectReasonRequest struct {
		EffectID events.EffectID `json:"effect_id"`
		Reason   string          `json:"reason,omitzero"`
	}
	// PendingRequest reads what waits for approval, newest first; or one effect,
	// if it waits.
	PendingRequest struct {
		EffectID    events.EffectID `json:"effect_id,omitzero"`
		Limit       int64           `json:"limit,omitzero"`
		Cursor      string          `json:"cursor,omitzero"`
		MinPosition string          `json:"min_position,omitzero"`
	}
	// ApprovalRequest carries a signed statement: approve, deny. It is signed with the key of a user
	// (Signature and PublicKey), or with a passkey (WebAuthn).
	ApprovalRequest struct {
		EffectID  events.EffectID  `json:"effect_id,omitzero"`
		Statement string           `json:"statement"`
		Signature string           `json:"signature,omitzero"`
		PublicKey string           `json:"public_key,omitzero"`
		WebAuthn  *events.WebAuthn `json:"webauthn,omitzero"`
		// Effects are, instead of EffectID, several at once: Statement names the digest of each of their
		// statements, and a passkey signs it. A pointer keeps the type comparable.
		Effects *[]Stated `json:"effects,omitzero"`
		Reason  string    `json:"reason,omitzero"` // of a denial; not signed
	}
	// Stated is one of several effects, with the statement about it.
	Stated struct {
		EffectID  events.EffectID `json:"effect_id"`
		Statement string          `json:"statement"`
	}
	// ReconcileRequest asks for one bounded attempt.
	ReconcileRequest struct {
		EffectID   events.EffectID `json:"effect_id"`
		Method     events.Method   `json:"method,omitzero"`
		DeadlineMS int64           `json:"deadline_ms,omitzero"`
	}
	// SettleRequest states an outcome with evidence.
	SettleRequest struct {
		EffectID  events.EffectID  `json:"effect_id"`
		Outcome   events.Outcome   `json:"outcome"`
		Evidence  events.Raw       `json:"evidence"`
		Statement string           `json:"statement,omitzero"`
		Signature string           `json:"signature,omitzero"`
		PublicKey string           `json:"public_key,omitzero"`
		WebAuthn  *events.WebAuthn `json:"webauthn,omitzero"` // instead of both
	}
	// RunRequest names a run; Outcome with run.finish.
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
	// OperationListRequest reads operations, ordered by name and version. Without a limit, a page
	// has as many as fit into one message.
	OperationListRequest struct {
		Limit  int64  `json:"limit,omitzero"`
		Cursor string `json:"cursor,omitzero"`
	}
	// EmptyRequest has no members.
	EmptyRequest struct{}
)
