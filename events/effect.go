package events

// The events of one effect's life, up to its permit. Those that follow are in outcome.go.

// Context is where a request came from: identity from the logged principal
// table, provenance from the request. Credentials never appear in it.
type Context struct {
	Auth        Auth      `json:"auth"`
	CausalID    CausalID  `json:"causal_id"`
	HostBinding string    `json:"host_binding,omitzero"`
	Principal   Principal `json:"principal"`
	Process     string    `json:"process,omitzero"`
	RunID       RunID     `json:"run_id"`
	Service     string    `json:"service,omitzero"`
	Session     string    `json:"session,omitzero"`
	Subject     string    `json:"subject,omitzero"` // on whose behalf the principal asks, in its own words; from format 2 on
	Tenant      Tenant    `json:"tenant"`
	V           int       `json:"v"`
}

// Auth says how the principal was authenticated.
type Auth struct {
	Source   string `json:"source"`   // "nkey"
	Strength string `json:"strength"` // "signature"
	UserID   string `json:"user_id,omitzero"`
}

// Adapter names the kind and build that will send.
type Adapter struct {
	Build string `json:"build"`
	Kind  string `json:"kind"`
}

// Binding is the immutable body of what was asked. Its digest excludes itself,
// transport request ids and secrets.
type Binding struct {
	Adapter          Adapter        `json:"adapter"`
	ContextSHA256    Digest         `json:"context_sha256"`
	EffectID         EffectID       `json:"effect_id"`
	ExpiresAt        Instant        `json:"expires_at"`
	IdempotencyKey   IdempotencyKey `json:"idempotency_key"`
	MaxCost          Amounts        `json:"max_cost"`
	Operation        OperationName  `json:"operation"`
	OperationDigest  Digest         `json:"operation_digest"`
	OperationVersion int64          `json:"operation_version"`
	PayloadSHA256    Digest         `json:"payload_sha256"`
	PolicyRevision   int64          `json:"policy_revision"`
	Precondition     Raw            `json:"precondition,omitzero"`
	References       References     `json:"references,omitempty"` // log format 3
	Resource         string         `json:"resource"`
	Retry            *Retry         `json:"retry,omitzero"` // nil in a step's first attempt; log format 3
	TaskID           TaskID         `json:"task_id"`
	V                int            `json:"v"`
}

// Retry links an effect to the earlier attempts of its step. Each of them provably had no effect.
type Retry struct {
	FirstCausalID CausalID `json:"first_causal_id"`
	// FirstClaimAt is the time of the step's first claim, from which the service's retention of
	// the idempotency key counts. It is zero if no earlier attempt was claimed.
	FirstClaimAt  Instant  `json:"first_claim_at,omitzero"`
	FirstEffectID EffectID `json:"first_effect_id"`
	Number        int      `json:"number"` // 2 for the first retry
	Previous      EffectID `json:"previous"`
}

// MaxStepAttempts is the largest number of attempts of one step, including the first.
const MaxStepAttempts = 10

// References maps a payload member that names an effect to the values that expressions can read
// from that effect. The values are fixed when the referring effect is prepared.
type References map[string]Reference

// Reference contains the values of one referenced effect. A value is absent if the effect has none
// or the contract does not read it.
type Reference struct {
	EffectID    EffectID `json:"effect_id"`
	ProviderRef string   `json:"provider_ref,omitzero"`
	Result      Raw      `json:"result,omitzero"`
}

// OnPermit says what follows once the permit is issued.
type OnPermit string

// The choices of [OnPermit].
const (
	OnPermitHold  OnPermit = "hold"
	OnPermitAdmit OnPermit = "admit"
)

// Prepared: the exact binding exists; no authority yet.
type Prepared struct {
	Binding       Binding    `json:"binding"`
	BindingDigest Digest     `json:"binding_digest"`
	Context       Context    `json:"context"`
	Exposed       Raw        `json:"exposed,omitzero"` // of a payload that is elsewhere: what policy and approvers see
	OnPermit      OnPermit   `json:"on_permit"`
	Payload       Raw        `json:"payload,omitzero"`
	PayloadRef    string     `json:"payload_ref,omitzero"`
	Preview       Raw        `json:"preview,omitzero"`   // what the service showed before commitment
	Previewed     *Previewed `json:"previewed,omitzero"` // how it was read, or why it was not
	RequestSHA256 Digest     `json:"request_sha256"`
	// Require is what the request and its tasks wanted of the contract; log format 2.
	Require []Guarantee `json:"require,omitempty"`
	// Traceparent names the span of the request, in the form of W3C Trace Context; log format 2.
	Traceparent string `json:"traceparent,omitzero"`
	// Tracestate is the W3C tracestate that came with Traceparent; log format 3.
	Tracestate string `json:"tracestate,omitzero"`
}

// Previewed says what a preview is worth: it is no part of the binding, and proves
// only what the service said at that time.
type Previewed struct {
	At           Instant `json:"at"`
	CheckedAgain string  `json:"checked_again,omitzero"` // when it is sent; in the words of the contract
	Failed       string  `json:"failed,omitzero"`        // why there is no preview
	Guarantees   string  `json:"guarantees,omitzero"`    // in the words of the contract
	SHA256       Digest  `json:"sha256,omitzero"`        // of the body that the service answered with
}

// PolicyError is a policy of the owner that could not be evaluated, and why. A forbid
// of that kind forbids.
type PolicyError struct {
	Policy string `json:"policy"` // its @id
	Says   string `json:"says"`   // names fields, never values
}

// Authorization is the exact snapshot of what authorized a permit.
type Authorization struct {
	Approver        Actor         `json:"approver,omitzero"`
	CedarRequest    Raw           `json:"cedar_request"`
	Decision        string        `json:"decision"` // "allow"
	Determining     []string      `json:"determining"`
	Errors          []PolicyError `json:"errors,omitzero"` // policies that could not be evaluated
	Kind            string        `json:"kind"`            // "policy" or "approval"
	PolicyRevision  int64         `json:"policy_revision"`
	PolicySHA256    Digest        `json:"policy_sha256"`
	StatementSHA256 Digest        `json:"statement_sha256,omitzero"`
	V               int           `json:"v"`
}

// The kinds of authorization.
const (
	AuthorizationPolicy   = "policy"
	AuthorizationApproval = "approval"
)

// Permit is one-use authority for exactly one effect and binding.
type Permit struct {
	Authorization    Authorization `json:"authorization"`
	Batch            string        `json:"batch,omitzero"` // the statement about several effects that a passkey signed
	BindingDigest    Digest        `json:"binding_digest"`
	CredentialSHA256 Digest        `json:"credential_sha256,omitzero"` // keyed: of the secrets that the send may show; log format 2
	EffectID         EffectID      `json:"effect_id"`
	ExpiresAt        Instant       `json:"expires_at"`
	ID               PermitID      `json:"id"`
	MaxCost          Amounts       `json:"max_cost"`
	PublicKey        string        `json:"public_key,omitzero"`
	Signature        string        `json:"signature,omitzero"` // base64
	Statement        string        `json:"statement,omitzero"` // the canonical text that was signed
	V                int           `json:"v"`
	WebAuthn         *WebAuthn     `json:"webauthn,omitzero"` // instead of Signature
}

// Permitted: the one-use permit was issued.
type Permitted struct {
	Permit Permit `json:"permit"`
}

// Reason says why an effect ended or is not proven.
type Reason string

// Reasons of refused, and of settled(no_effect) decided at the claim.
const (
	ReasonPolicyDenied      Reason = "policy_denied"
	ReasonApprovalDenied    Reason = "approval_denied"
	ReasonExpired           Reason = "expired"
	ReasonWithdrawn         Reason = "withdrawn"
	ReasonRevoked           Reason = "revoked"
	ReasonTaskClosed        Reason = "task_closed"
	ReasonRunCancelled      Reason = "run_cancelled"
	ReasonOperationRetired  Reason = "operation_retired"
	ReasonCredentialChanged Reason = "credential_changed" // of settled alone: a secret is not what the permit binds
	ReasonContextMismatch   Reason = "effect_context_mismatch"
)

// ReasonContradicted ends an unclaimed attempt because an earlier attempt of its step was
// contradicted. Since log format 3.
const ReasonContradicted Reason = "contradicted"

// ReasonRunFinished is told to executors alone: the run of what they do has its outcome.
const ReasonRunFinished Reason = "run_finished"

// Reasons of settled.
const (
	ReasonClassified          Reason = "classified"           // a rule of the contract matched the answer
	ReasonNotSent             Reason = "not_sent"             // proven: no byte of the request left
	ReasonReconciled          Reason = "reconciled"           // a conclusive attempt
	ReasonOperatorEstablished Reason = "operator_established" // stated by an operator with evidence
	ReasonUnsendable          Reason = "unsendable"           // before the claim: secret missing, request not buildable
)

// Reasons of unknown.
const (
	ReasonResponseLost   Reason = "response_lost"
	ReasonTimeout        Reason = "timeout"
	ReasonAdapterError   Reason = "adapter_error"
	ReasonDispatcherLost Reason = "dispatcher_lost"
	ReasonUnclassified   Reason = "unclassified_response"
	ReasonShutdown       Reason = "shutdown"
	// ReasonHistoryMissing: another copy of the ledger may have sent it, or what this one did
	// with it is lost.
	ReasonHistoryMissing Reason = "history_missing"
)

// Refused: ended before admission; the permit, if any, is revoked.
type Refused struct {
	Batch  string `json:"batch,omitzero"` // as that of [Permit]
	By     Actor  `json:"by,omitzero"`    // who denied, revoked or withdrew
	Detail string `json:"detail,omitzero"`
	// Errors are of policy_denied: the policies that could not be evaluated. A pointer keeps
	// the type comparable.
	Errors *[]PolicyError `json:"errors,omitzero"`
	// PublicKey, Signature and Statement prove a signed denial.
	PublicKey string    `json:"public_key,omitzero"`
	Reason    Reason    `json:"reason"`
	Signature string    `json:"signature,omitzero"`
	Statement string    `json:"statement,omitzero"`
	WebAuthn  *WebAuthn `json:"webauthn,omitzero"` // instead of Signature
}

// PolicyErrors are the policies that could not be evaluated, if there were any.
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
