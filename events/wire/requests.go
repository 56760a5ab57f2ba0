package wire

import "github.com/effectd/effectd/events"

// These types are the request bodies. Times are RFC 3339 strings. For requests that are hashed, the
// digest depends on which fields are present, so omitting a field changes it.
type (
	// A TaskOpenRequest opens a task. Operators open root tasks, and producers open child tasks.
	TaskOpenRequest struct {
		TaskID    events.TaskID  `json:"task_id"`
		Parent    events.TaskID  `json:"parent,omitzero"`
		Budgets   events.Amounts `json:"budgets"`
		Exposure  events.Amounts `json:"exposure,omitempty"`
		Holders   []events.Actor `json:"holders,omitempty"`
		ExpiresAt string         `json:"expires_at,omitzero"`
		// ExpiresInMS is an alternative to ExpiresAt that specifies the task's lifetime in
		// milliseconds. The lifetime is measured from when the task is opened, so the request can
		// be retried unchanged.
		ExpiresInMS int64 `json:"expires_in_ms,omitzero"`
		// Require lists the guarantees required of every contract used in the task or its
		// descendants.
		Require []events.Guarantee `json:"require,omitempty"`
		Limits  []events.TaskLimit `json:"limits,omitempty"`
		// Timezone is the IANA time zone that the task's limits use for calendar windows, such as a
		// day or a month. It defaults to UTC.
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
	// A TaskListRequest lists tasks in order of ID. If Under is set, only the subtree rooted at
	// that task is listed. Cursor is the ID of the last task on the previous page.
	TaskListRequest struct {
		Under       events.TaskID `json:"under,omitzero"`
		Limit       int64         `json:"limit,omitzero"`
		Cursor      events.TaskID `json:"cursor,omitzero"`
		MinPosition string        `json:"min_position,omitzero"`
	}
	// SealedContext contains the fields that describe the context in which an effect was requested.
	// An [AdmitRequest] must repeat these fields exactly as they were when the effect was prepared,
	// and must omit the fields that were omitted then.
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
	// A PrepareRequest creates an effect that is bound to this exact request, but does not admit
	// it.
	PrepareRequest struct {
		TaskID       events.TaskID        `json:"task_id"`
		Operation    events.OperationName `json:"operation"`
		Version      int64                `json:"version,omitzero"`
		Payload      events.Raw           `json:"payload"`
		Precondition events.Raw           `json:"precondition,omitzero"`
		// {} is not the same as omitting the field
		MaxCost   events.Amounts `json:"max_cost,omitzero"`
		ExpiresAt string         `json:"expires_at,omitzero"`
		// ExpiresInMS is an alternative to ExpiresAt that specifies a lifetime in milliseconds. The
		// lifetime is measured from the first request, so retrying the request does not extend it.
		ExpiresInMS int64 `json:"expires_in_ms,omitzero"`
		// Require lists the guarantees that the contract must provide.
		Require []events.Guarantee `json:"require,omitempty"`
		SealedContext
	}
	// A SubmitRequest prepares and admits an effect in one step. Wait specifies which state to wait
	// for before replying, and is "none", "admitted" (the default) or "terminal".
	SubmitRequest struct {
		PrepareRequest
		Wait      string `json:"wait,omitzero"`
		TimeoutMS int64  `json:"timeout_ms,omitzero"`
		// Retry creates the step's next attempt if the latest attempt is retryable. This field is
		// not part of the request digest.
		Retry bool `json:"retry,omitzero"`
		// RetryOf acts like Retry if this effect is the step's latest attempt. Otherwise both fields
		// are ignored, so a second copy of the request creates nothing. A queued request needs it to
		// retry. It is not part of the request digest.
		RetryOf events.EffectID `json:"retry_of,omitzero"`
		// Replaces makes the request a correction. It creates the step's next attempt if it names an attempt of the
		// step's current request, and the step is replaceable. Otherwise a request with another payload still stops
		// the step, unless it is a copy of a correction that was applied. It is not part of the request digest.
		Replaces events.EffectID `json:"replaces,omitzero"`
		// NoRevert refuses a replacement whose payload an earlier replacement has superseded. Set it if
		// Replaces was looked up, and the request may be older than that attempt.
		NoRevert bool `json:"no_revert,omitzero"`
		// RunPrefix makes the caller's runs share their steps if they are named by this prefix and a task's ID.
		// If the step belongs to another of them, the request is refused with [Error.OtherRun]. It is not
		// part of the request digest.
		RunPrefix string `json:"run_prefix,omitzero"`
	}
	// AdmitRequest admits a prepared effect.
	AdmitRequest struct {
		EffectID      events.EffectID `json:"effect_id"`
		BindingDigest events.Digest   `json:"binding_digest"`
		SealedContext
	}
	// A GetRequest reads one effect. The effect can be identified by its ID, by its run ID and
	// causal ID together, by its intent digest, or by its idempotency key.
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
		// RunPrefix is as in [SubmitRequest], and needs RunID.
		RunPrefix string `json:"run_prefix,omitzero"`
	}
	// A ListRequest lists effects, newest first.
	ListRequest struct {
		State     string               `json:"state,omitzero"`
		Operation events.OperationName `json:"operation,omitzero"`
		TaskID    events.TaskID        `json:"task_id,omitzero"`
		// Subtasks extends the TaskID filter to include the task's descendants.
		Subtasks bool `json:"subtasks,omitzero"`
		EffectFilter
		// Search selects the effects whose resource, causal ID, run ID, provider reference or
		// business key contains this string. The match is case-insensitive.
		Search string `json:"search,omitzero"`
		// SearchFields makes Search also select the effects that have exactly that value in an exposed field.
		SearchFields bool `json:"search_fields,omitzero"`
		// Fields selects effects by their exposed fields, and also finds collected effects. ShowFields names
		// the fields to return in [Effect.Fields]. Both are pointers so that ListRequest remains comparable.
		Fields      *FieldFilter `json:"fields,omitzero"`
		ShowFields  *[]string    `json:"show_fields,omitzero"`
		Since       string       `json:"since,omitzero"`
		Until       string       `json:"until,omitzero"`
		Limit       int64        `json:"limit,omitzero"`
		Cursor      string       `json:"cursor,omitzero"`
		MinPosition string       `json:"min_position,omitzero"`
	}
	// HistoryRequest reads the events of an effect, oldest first.
	HistoryRequest struct {
		EffectID    events.EffectID `json:"effect_id"`
		Cursor      string          `json:"cursor,omitzero"`
		MinPosition string          `json:"min_position,omitzero"`
	}
	// An EffectReasonRequest identifies an effect and gives a reason for acting on it. It is the
	// body of the effect.withdraw, effect.acknowledge and payload.shred requests.
	EffectReasonRequest struct {
		EffectID events.EffectID `json:"effect_id"`
		Reason   string          `json:"reason,omitzero"`
	}
	// A RevokeRequest closes the step of an effect, and reserves its business key.
	RevokeRequest struct {
		EffectID events.EffectID `json:"effect_id"`
		Reason   string          `json:"reason,omitzero"`
		// ReleaseKey leaves the key free for a new step, or frees it if the step has been revoked before.
		ReleaseKey bool `json:"release_key,omitzero"`
	}
	// A PendingRequest lists the effects that are awaiting approval, newest first. If EffectID is
	// set, the reply contains only that effect, provided that it is still pending.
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
		// Effects is used instead of EffectID to approve or deny several effects at once. In that
		// case, Statement lists the digest of each effect's own statement, and must be signed with
		// a passkey. The field is a pointer so that ApprovalRequest remains comparable.
		Effects *[]Stated `json:"effects,omitzero"`
		Reason  string    `json:"reason,omitzero"` // explanation for a denial; not signed
	}
	// Stated pairs an effect in a batch [ApprovalRequest] with that effect's approval or denial
	// statement.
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
		EffectID events.EffectID `json:"effect_id"`
		Outcome  events.Outcome  `json:"outcome"`
		Evidence events.Raw      `json:"evidence"`
		// Cost is what the effect cost. A unit that it omits is charged the maximum, or keeps the
		// charge of an accepted job. A cost below the maximum needs a signed statement.
		Cost        events.Amounts `json:"cost,omitempty"`
		ProviderRef string         `json:"provider_ref,omitzero"`
		Statement   string         `json:"statement,omitzero"`
		Signature   string         `json:"signature,omitzero"`
		PublicKey   string         `json:"public_key,omitzero"`
		// WebAuthn is a passkey signature, as an alternative to Signature and PublicKey.
		WebAuthn *events.WebAuthn `json:"webauthn,omitzero"`
		// UnchangedSince is the position of the reply that the operator reviewed. The request is
		// refused if the effect has a later event.
		UnchangedSince string `json:"unchanged_since,omitzero"`
	}
	// A RunRequest identifies a run. Outcome is used only by the run.finish verb.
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
