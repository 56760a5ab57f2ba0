package events

// This file defines the events in an effect's life cycle up to the point where its permit is
// issued. The events that follow are defined in outcome.go.

// Context records who made a request and where it came from. The caller's identity is taken from
// the user list in the log, while the provenance fields are supplied by the request itself. A
// Context never contains credentials.
type Context struct {
	Auth        Auth      `json:"auth"`
	CausalID    CausalID  `json:"causal_id"`
	HostBinding string    `json:"host_binding,omitzero"`
	Principal   Principal `json:"principal"`
	Process     string    `json:"process,omitzero"`
	RunID       RunID     `json:"run_id"`
	Service     string    `json:"service,omitzero"`
	Session     string    `json:"session,omitzero"`
	// Subject is the person on whose behalf the principal claims to act. It was added in log format
	// 2.
	Subject string `json:"subject,omitzero"`
	Tenant  Tenant `json:"tenant"`
	V       int    `json:"v"`
}

// Auth records how the principal was authenticated.
type Auth struct {
	Source   string `json:"source"`   // source of the identity, such as "nkey"
	Strength string `json:"strength"` // strength of the authentication, such as "signature"
	// TokenID identifies the bearer token, if Source is [AuthToken]. It was added in log format 4.
	TokenID string `json:"token_id,omitzero"`
	UserID  string `json:"user_id,omitzero"`
}

// Values of [Auth.Source].
const (
	AuthNKey  = "nkey"
	AuthToken = "token" // added in log format 4
)

// Adapter identifies the kind and build of the adapter that sends the effect.
type Adapter struct {
	Build string `json:"build"`
	Kind  string `json:"kind"`
}

// Binding is the immutable description of a requested effect. The binding's digest excludes
// transport request IDs, secrets and the digest itself.
type Binding struct {
	Adapter Adapter `json:"adapter"`
	// in normalized form; added in log format 3
	BusinessKey      string         `json:"business_key,omitzero"`
	ContextSHA256    Digest         `json:"context_sha256"`
	EffectID         EffectID       `json:"effect_id"`
	ExpiresAt        Instant        `json:"expires_at"`
	FromGap          *FromGap       `json:"from_gap,omitzero"` // added in log format 9
	IdempotencyKey   IdempotencyKey `json:"idempotency_key"`
	MaxCost          Amounts        `json:"max_cost"`
	Operation        OperationName  `json:"operation"`
	OperationDigest  Digest         `json:"operation_digest"`
	OperationVersion int64          `json:"operation_version"`
	PayloadSHA256    Digest         `json:"payload_sha256"`
	PolicyRevision   int64          `json:"policy_revision"`
	Precondition     Raw            `json:"precondition,omitzero"`
	References       References     `json:"references,omitempty"` // added in log format 3
	Resource         string         `json:"resource"`
	// Retry links the effect to earlier attempts of the same step, and is nil for the first
	// attempt. It was added in log format 3.
	Retry  *Retry `json:"retry,omitzero"`
	TaskID TaskID `json:"task_id"`
	V      int    `json:"v"`
}

// Retry links an effect to the earlier attempts of its step. Every earlier attempt was proven to
// have had no effect, failed at no cost, or was undone.
type Retry struct {
	// By is the operator who requested the attempt, or [SystemActor] if the ledger did. It is empty if the
	// producer did. ByUserID identifies the operator under any name. Both were added in log format 6.
	By       Actor  `json:"by,omitzero"`
	ByUserID string `json:"by_user_id,omitzero"`
	// DelayMS is how long the ledger's own attempt, or a caller's, waits before it may be claimed. Added in log format 6.
	DelayMS       int64    `json:"delay_ms,omitzero"`
	FirstCausalID CausalID `json:"first_causal_id"`
	// FirstClaimAt is the time at which an attempt with this idempotency key was first claimed, or zero
	// if no earlier attempt was. The period for which the service retains the key is measured from
	// this time.
	FirstClaimAt  Instant  `json:"first_claim_at,omitzero"`
	FirstEffectID EffectID `json:"first_effect_id"`
	// KeyChanges is the number of times that the step's idempotency key has changed. If it is not zero,
	// KeyEffectID is the first attempt with the current key. Both were added in log format 6.
	KeyChanges  int      `json:"key_changes,omitzero"`
	KeyEffectID EffectID `json:"key_effect_id,omitzero"`
	Number      int      `json:"number"` // attempt number; the first retry is attempt 2
	Previous    EffectID `json:"previous"`
	// Reissues is set if an operator has requested a replaceable step again with the same payload. The
	// version, the task and the idempotency key may differ. It was added in log format 7.
	Reissues bool `json:"reissues,omitzero"`
	// Replaces is set if the attempt replaces the previous one, so its request may differ. It was added
	// in log format 6.
	Replaces bool `json:"replaces,omitzero"`
}

// SentEffectID returns the value of `effect_id` in the contract's expressions, which is the first
// attempt with the binding's idempotency key.
func (r *Retry) SentEffectID() EffectID {
	if r.KeyEffectID != "" {
		return r.KeyEffectID
	}
	return r.FirstEffectID
}

const (
	// MaxStepAttempts is the maximum number of attempts with one request: the first attempt or a
	// replacement, and its retries. It does not apply with `keep_trying`.
	MaxStepAttempts = 10
	// MaxAttemptNumber is the maximum number of attempts per step, since log format 6.
	MaxAttemptNumber = 100
	// MaxStepKeys is the maximum number of idempotency keys per step.
	MaxStepKeys = 10
)

// References describes the other effects that a payload refers to. Each key is the name of a
// payload field, and its value holds the data that expressions can read from the referenced effect.
// This data is captured when the referring effect is prepared.
type References map[string]Reference

// Reference holds the data captured from one referenced effect. A field is omitted if that effect
// has no value for it or if the contract does not use it.
type Reference struct {
	EffectID    EffectID `json:"effect_id"`
	ProviderRef string   `json:"provider_ref,omitzero"`
	Result      Raw      `json:"result,omitzero"`

	// The remaining fields were added in log format 4.
	Operation OperationName `json:"operation,omitzero"`
	Resource  string        `json:"resource,omitzero"`
	// Cost is the charged cost of a settled effect, and includes each unit of its maximum cost.
	Cost Amounts `json:"cost,omitempty"`
	// Outcome is the final outcome. It is absent while a job is only accepted.
	Outcome Outcome `json:"outcome,omitzero"`
}

// OnPermit specifies what happens to an effect once its permit is issued.
type OnPermit string

// Values of [OnPermit].
const (
	OnPermitHold  OnPermit = "hold"
	OnPermitAdmit OnPermit = "admit"
)

// Prepared records that an effect has been created with a specific binding. It does not authorize
// the effect to be sent.
type Prepared struct {
	Binding       Binding `json:"binding"`
	BindingDigest Digest  `json:"binding_digest"`
	Context       Context `json:"context"`
	// Exposed contains the fields of a protected payload that the policy and approvers can see.
	Exposed    Raw      `json:"exposed,omitzero"`
	OnPermit   OnPermit `json:"on_permit"`
	Payload    Raw      `json:"payload,omitzero"`
	PayloadRef string   `json:"payload_ref,omitzero"`
	Preview    Raw      `json:"preview,omitzero"` // the service's preview of the effect
	// Previewed describes how the preview was obtained, or why it failed.
	Previewed *Previewed `json:"previewed,omitzero"`
	// QueuedAt is set if the request was accepted only because it was queued before its version was closed.
	// It was added in log format 9.
	QueuedAt      Instant `json:"queued_at,omitzero"`
	RequestSHA256 Digest  `json:"request_sha256"`
	// RequestedExpiry is the expiry that the producer set, if any. It was added in log format 6.
	RequestedExpiry Instant `json:"requested_expiry,omitzero"`
	// Require lists the guarantees that this request and its tasks require the contract to provide.
	// It was added in log format 2.
	Require []Guarantee `json:"require,omitempty"`
	// Traceparent identifies the request's span, in W3C Trace Context format. It was added in log
	// format 2.
	Traceparent string `json:"traceparent,omitzero"`
	// Tracestate is the W3C tracestate that accompanied Traceparent. Added in log format 3.
	Tracestate string `json:"tracestate,omitzero"`
}

// Previewed records when an effect's preview was obtained and how far it can be relied on. A
// preview is not part of the binding, and it shows only what the service reported at that time.
type Previewed struct {
	At Instant `json:"at"`
	// CheckedAgain describes what is checked again when the effect is sent, and by whom. The text
	// is copied from the contract.
	CheckedAgain string `json:"checked_again,omitzero"`
	Failed       string `json:"failed,omitzero"` // reason the preview could not be obtained
	// Guarantees is the contract's description of what the preview guarantees.
	Guarantees string `json:"guarantees,omitzero"`
	SHA256     Digest `json:"sha256,omitzero"` // digest of the service's response body
}

// PolicyError describes a policy that could not be evaluated. If a `forbid` policy cannot be
// evaluated, it is treated as if it had matched.
type PolicyError struct {
	Policy string `json:"policy"` // the policy's `@id` annotation
	Says   string `json:"says"`   // error message; may include field names, but never their values
}

// Authorization is a snapshot of the decision that authorized a permit.
type Authorization struct {
	// Approvals identifies the earlier approvals that counted toward this decision. It lists the
	// statement digests of the effect's [Approved] events that were still valid when Approver gave
	// the last required approval. It was added in log format 3.
	Approvals    []Digest      `json:"approvals,omitempty"`
	Approver     Actor         `json:"approver,omitzero"`
	CedarRequest Raw           `json:"cedar_request"`
	Decision     string        `json:"decision"` // "allow"
	Determining  []string      `json:"determining"`
	Errors       []PolicyError `json:"errors,omitzero"` // policies that could not be evaluated
	Kind         string        `json:"kind"`            // "policy" or "approval"
	// Lifts lists the soft limits and the business key, if any, that the signed approval overrides.
	// It was added in log format 3.
	Lifts           *Lifts `json:"lifts,omitzero"`
	PolicyRevision  int64  `json:"policy_revision"`
	PolicySHA256    Digest `json:"policy_sha256"`
	StatementSHA256 Digest `json:"statement_sha256,omitzero"`
	V               int    `json:"v"`
}

// The kinds of authorization.
const (
	AuthorizationPolicy   = "policy"
	AuthorizationApproval = "approval"
)

// A Permit is a single-use authorization for exactly one effect and binding.
type Permit struct {
	Authorization Authorization `json:"authorization"`
	// Batch is set when an approver approved several effects at once with a passkey. It holds the
	// statement that was signed for the whole batch.
	Batch         string `json:"batch,omitzero"`
	BindingDigest Digest `json:"binding_digest"`
	// CredentialSHA256 is a keyed digest of the secrets that may be used to send the effect. It was
	// added in log format 2.
	CredentialSHA256 Digest   `json:"credential_sha256,omitzero"`
	EffectID         EffectID `json:"effect_id"`
	ExpiresAt        Instant  `json:"expires_at"`
	ID               PermitID `json:"id"`
	MaxCost          Amounts  `json:"max_cost"`
	PublicKey        string   `json:"public_key,omitzero"`
	// QueryCredentialSHA256 is a keyed digest of the secrets that only the query uses. It was added
	// in log format 4.
	QueryCredentialSHA256 Digest `json:"query_credential_sha256,omitzero"`
	Signature             string `json:"signature,omitzero"` // base64-encoded
	Statement             string `json:"statement,omitzero"` // the canonical text that was signed
	V                     int    `json:"v"`
	// passkey signature, used instead of Signature
	WebAuthn *WebAuthn `json:"webauthn,omitzero"`
}

// Permitted records that a single-use permit was issued for an effect.
type Permitted struct {
	Permit Permit `json:"permit"`
}

// A Reason explains why an effect ended, or why its outcome is unknown.
type Reason string

// Reasons why an effect was refused, or was settled as `no_effect` when a dispatcher tried to claim
// it.
const (
	ReasonPolicyDenied     Reason = "policy_denied"
	ReasonApprovalDenied   Reason = "approval_denied"
	ReasonExpired          Reason = "expired"
	ReasonWithdrawn        Reason = "withdrawn"
	ReasonRevoked          Reason = "revoked"
	ReasonTaskClosed       Reason = "task_closed"
	ReasonRunCancelled     Reason = "run_cancelled"
	ReasonOperationRetired Reason = "operation_retired"
	// ReasonCredentialChanged means that a secret has changed since the permit was issued. It
	// appears only in [Settled] events.
	ReasonCredentialChanged Reason = "credential_changed"
	ReasonContextMismatch   Reason = "effect_context_mismatch"
)

// ReasonContradicted means that an attempt was terminated before it was claimed, because new
// evidence contradicted the outcome of an earlier attempt of the same step. It was added in log
// format 3.
const ReasonContradicted Reason = "contradicted"

// ReasonDuplicate means that an unclaimed effect was terminated because another effect holds the
// same business key. Added in log format 3.
const ReasonDuplicate Reason = "duplicate_effect"

// ReasonKeyOutdated means that an unclaimed effect was terminated because its operation's business
// key was declared or changed after the effect was prepared. Added in log format 4.
const ReasonKeyOutdated Reason = "business_key_outdated"

// ReasonConditionUnmet means that an unclaimed effect was terminated because it relies on an effect
// that has been contradicted or corrected. Added in log format 4.
const ReasonConditionUnmet Reason = "condition_unmet"

// ReasonLimitExceeded means that an admitted effect was terminated before it was claimed, because
// one of its limits was exceeded after a confirmation of the clock. Added in log format 5.
const ReasonLimitExceeded Reason = "limit_exceeded"

// ReasonReported means that the producer has performed the effect, and has reported its outcome or that
// the outcome is unknown. Added in log format 6.
const ReasonReported Reason = "reported"

// Reasons that were added in log format 7. Each ends an effect that has not been claimed.
const (
	// ReasonSuperseded means that the producer has sent a correction that could not be applied at once.
	ReasonSuperseded Reason = "superseded"
	// ReasonReissued means that an operator has requested the step again, in the same entry.
	ReasonReissued Reason = "reissued"
	// ReasonTokenRemoved means that the ledger made the attempt, and the request's token has been removed.
	ReasonTokenRemoved Reason = "token_removed"
)

// ReasonRunFinished is reported only to executors. It means that the effect's run has finished.
const ReasonRunFinished Reason = "run_finished"

// Reasons that can be recorded when an effect is settled.
const (
	// ReasonClassified means that the outcome was determined by a rule in the contract that matched
	// the service's response.
	ReasonClassified Reason = "classified"
	// ReasonNotSent means that the adapter proved that no part of the request was sent.
	ReasonNotSent Reason = "not_sent"
	// ReasonReconciled means that a reconciliation attempt determined the outcome.
	ReasonReconciled Reason = "reconciled"
	// an operator supplied the outcome, along with evidence
	ReasonOperatorEstablished Reason = "operator_established"
	// ReasonUnsendable means that the effect ended before it was claimed, because a secret is
	// missing or the request cannot be built.
	ReasonUnsendable Reason = "unsendable"
)

// Reasons why an effect's outcome is unknown.
const (
	ReasonResponseLost   Reason = "response_lost"
	ReasonTimeout        Reason = "timeout"
	ReasonAdapterError   Reason = "adapter_error"
	ReasonDispatcherLost Reason = "dispatcher_lost"
	ReasonUnclassified   Reason = "unclassified_response"
	ReasonShutdown       Reason = "shutdown"
	// ReasonHistoryMissing means that another copy of the ledger may have sent the effect, or that
	// this copy has lost the effect's records.
	ReasonHistoryMissing Reason = "history_missing"
)

// Refused records that an effect ended before admission. Its permit, if any, is revoked.
type Refused struct {
	About  *About `json:"about,omitzero"`
	Batch  string `json:"batch,omitzero"` // see [Permit.Batch]
	By     Actor  `json:"by,omitzero"`    // the user who denied, revoked or withdrew the effect
	Detail string `json:"detail,omitzero"`
	// Errors lists the policies that could not be evaluated, if Reason is policy_denied. The field
	// is a pointer so that Refused remains comparable.
	Errors *[]PolicyError `json:"errors,omitzero"`
	// PublicKey, Signature and Statement are set when an approver signed the denial, and allow that
	// signature to be verified.
	PublicKey string `json:"public_key,omitzero"`
	Reason    Reason `json:"reason"`
	// Refusal lists the policies that forbid the effect, if there are any. It is set only when
	// Reason is `policy_denied`, and was added in log format 3.
	Refusal   *Refusal  `json:"refusal,omitzero"`
	Signature string    `json:"signature,omitzero"`
	Statement string    `json:"statement,omitzero"`
	WebAuthn  *WebAuthn `json:"webauthn,omitzero"` // passkey signature, used instead of Signature
}

// A Refusal explains why the policy or an approver refused an effect.
type Refusal struct {
	Policies []string `json:"policies"` // sorted IDs of the `forbid` policies that matched
	// Reason contains the @reason annotations of the matching policies, or the reason that the
	// approver gave.
	Reason string `json:"reason,omitzero"`
}

// PolicyErrors returns the policies that could not be evaluated, if any.
func (r Refused) PolicyErrors() []PolicyError {
	if r.Errors == nil {
		return nil
	}
	return *r.Errors
}

func (Prepared) Type() Type         { return TypePrepared }
func (Permitted) Type() Type        { return TypePermitted }
func (Refused) Type() Type          { return TypeRefused }
func (Admitted) Type() Type         { return TypeAdmitted }
func (Dispatched) Type() Type       { return TypeDispatched }
func (Settled) Type() Type          { return TypeSettled }
func (Unknown) Type() Type          { return TypeUnknown }
func (ReconcileStarted) Type() Type { return TypeReconcileStarted }
func (ReconcileEnded) Type() Type   { return TypeReconcileEnded }
func (Acknowledged) Type() Type     { return TypeAcknowledged }
func (Contradicted) Type() Type     { return TypeContradicted }

func (AdmissionRefused) Type() Type { return TypeAdmissionRefused }
func (Completed) Type() Type        { return TypeCompleted }
func (Spooled) Type() Type          { return TypeSpooled }

func (AdmissionRefused) isData() {}
func (Completed) isData()        {}
func (Spooled) isData()          {}

func (Prepared) isData()         {}
func (Permitted) isData()        {}
func (Refused) isData()          {}
func (Admitted) isData()         {}
func (Dispatched) isData()       {}
func (Settled) isData()          {}
func (Unknown) isData()          {}
func (ReconcileStarted) isData() {}
func (ReconcileEnded) isData()   {}
func (Acknowledged) isData()     {}
func (Contradicted) isData()     {}
