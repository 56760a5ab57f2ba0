package events

// The events of an effect from its admission to its outcome.

// ReservationLine is what one task holds of one unit for one admission.
type ReservationLine struct {
	Amount int64  `json:"amount"`
	TaskID TaskID `json:"task_id"`
	Unit   Unit   `json:"unit"`
}

// Reservation is the budget held by one admission in the task and every
// ancestor; lines are sorted by task id, then unit.
type Reservation struct {
	Lines         []ReservationLine `json:"lines"`
	ReservationID ReservationID     `json:"reservation_id"`
}

// Intent is fixed at admission; its digest stands in every later event.
type Intent struct {
	AuthorizationSHA256 Digest         `json:"authorization_sha256"`
	BindingDigest       Digest         `json:"binding_digest"`
	ContextSHA256       Digest         `json:"context_sha256"`
	IdempotencyKey      IdempotencyKey `json:"idempotency_key"`
	PermitSHA256        Digest         `json:"permit_sha256"`
	Reservation         Reservation    `json:"reservation"`
	V                   int            `json:"v"`
}

// Admitted consumes the permit, declares the intent to dispatch and reserves
// budget, in one record.
type Admitted struct {
	Intent        Intent            `json:"intent"`
	PermitID      PermitID          `json:"permit_id"`
	Reservation   []ReservationLine `json:"reservation"`
	ReservationID ReservationID     `json:"reservation_id"`
}

// Receipt proves an admission. Its id is "rc_" and the digest of the rest.
type Receipt struct {
	CausalID         CausalID  `json:"causal_id"`
	CommittedAt      Instant   `json:"committed_at"`
	DurablePosition  Position  `json:"durable_position"`
	EffectID         EffectID  `json:"effect_id"`
	IntentSHA256     Digest    `json:"intent_sha256"`
	ReceiptID        ReceiptID `json:"receipt_id,omitzero"`
	RunID            RunID     `json:"run_id"`
	StoreFingerprint Digest    `json:"store_fingerprint"`
	Stream           string    `json:"stream"`
	V                int       `json:"v"`
}

// Dispatcher names who claimed: a node and one life of its process.
type Dispatcher struct {
	Incarnation Incarnation `json:"incarnation"`
	Node        string      `json:"node"`
}

// Dispatched is the claim, appended before the send.
type Dispatched struct {
	CredentialSHA256 Digest     `json:"credential_sha256,omitzero"`
	DeadlineMS       int64      `json:"deadline_ms"`
	Dispatcher       Dispatcher `json:"dispatcher"`
	IdempotencyUntil Instant    `json:"idempotency_until,omitzero"`
	NonceSHA256      Digest     `json:"nonce_sha256"`
	Receipt          Receipt    `json:"receipt"`
}

// Outcome is what is proven about an effect. The zero Outcome proves nothing.
type Outcome string

// The outcomes.
const (
	OutcomeUnknown   Outcome = ""
	OutcomeSucceeded Outcome = "succeeded"
	OutcomeFailed    Outcome = "failed"
	OutcomePartial   Outcome = "partial"
	OutcomeNoEffect  Outcome = "no_effect"
)

// Means says how far a succeeded outcome reaches.
type Means string

// The reaches of an outcome.
const (
	MeansAccepted  Means = "accepted"  // the service took the job
	MeansCompleted Means = "completed" // it is done
)

// Evidence is what somebody actually proved, with its source. Named has at most 8 KiB, all of it
// 10 KiB encoded; secrets are scrubbed before it is built.
type Evidence struct {
	At        Instant  `json:"at,omitzero"`
	Cleanup   *Cleanup `json:"cleanup,omitzero"`   // of a program; log format 2
	Detail    string   `json:"detail,omitzero"`    // what happened, in words
	Named     Raw      `json:"named,omitzero"`     // the values the matched rule names
	Reference string   `json:"reference,omitzero"` // operator: document, ticket, statement
	// Result is the value of the matched rule's result expression, at most [MaxResult] bytes in
	// addition to the rest. Since log format 3.
	Result Raw `json:"result,omitzero"`
	// ResultSealed replaces Result if the payload is protected. It is the encrypted result in
	// base64, at most [MaxSealedResult] bytes. Shredding the payload destroys its key.
	ResultSealed string `json:"result_sealed,omitzero"`
	Rule         string `json:"rule,omitzero"`   // the contract's rule that matched, such as "outcomes[0]"
	SHA256       Digest `json:"sha256,omitzero"` // of the response body
	Source       string `json:"source"`          // "adapter", "query", "resubmission", "operator", "ledger"
	Status       int64  `json:"status,omitzero"` // the service's status: HTTP code, exit code
	Who          Actor  `json:"who,omitzero"`
}

// The size limits of [Evidence.Result] and [Evidence.ResultSealed], in bytes.
const (
	MaxResult       = 8 << 10
	MaxSealedResult = 11 << 10
)

// Cleanup says what became of all processes that the run of a program has started.
type Cleanup struct {
	By     string `json:"by"`              // what held them: "cgroup" or "subreaper"
	Killed int    `json:"killed,omitzero"` // that were left when the program ended
	Over   bool   `json:"over"`            // all have provably ended
}

// Settled: the outcome is proven.
type Settled struct {
	AttemptID AttemptID `json:"attempt_id,omitzero"`
	// AuditIncomplete: the result waited in the spool while the ledger was away.
	AuditIncomplete bool     `json:"audit_incomplete,omitzero"`
	Cost            Amounts  `json:"cost"` // what was charged, per unit; {} with no_effect
	CostInvalid     bool     `json:"cost_invalid,omitzero"`
	Evidence        Evidence `json:"evidence"`
	Late            bool     `json:"late,omitzero"`
	Means           Means    `json:"means,omitzero"`
	Outcome         Outcome  `json:"outcome"`
	Overrun         Amounts  `json:"overrun,omitempty"` // the part of cost above the reservation
	ProviderRef     string   `json:"provider_ref,omitzero"`
	PublicKey       string   `json:"public_key,omitzero"`
	Reason          Reason   `json:"reason"`
	// Retry records that the rule which proved no_effect allows another attempt. RetryAfterMS is
	// the delay that the service requested. Both since log format 3.
	Retry        bool      `json:"retry,omitzero"`
	RetryAfterMS int64     `json:"retry_after_ms,omitzero"`
	Signature    string    `json:"signature,omitzero"`
	Statement    string    `json:"statement,omitzero"`
	WebAuthn     *WebAuthn `json:"webauthn,omitzero"` // instead of Signature
}

// Unknown: dispatch possibly happened and nothing proves the outcome.
type Unknown struct {
	AuditIncomplete bool      `json:"audit_incomplete,omitzero"`
	Evidence        *Evidence `json:"evidence,omitzero"`
	Reason          Reason    `json:"reason"`
	// Reservation is what an effect holds from now on that was not admitted in this log.
	Reservation *Reservation `json:"reservation,omitzero"`
	// SendEnded: the claiming incarnation recorded the end of its send, or has
	// provably ended; nothing of this claim can reach the service any more.
	SendEnded bool `json:"send_ended,omitzero"`
}

// Method is how an attempt asks.
type Method string

// The methods of reconciliation.
const (
	MethodQuery           Method = "query"
	MethodResubmitSameKey Method = "resubmit_same_key"
)

// ReconcileStarted: one bounded attempt began.
type ReconcileStarted struct {
	AttemptID    AttemptID  `json:"attempt_id"`
	AuthorizedBy Actor      `json:"authorized_by"`
	Deadline     Instant    `json:"deadline"`
	Dispatcher   Dispatcher `json:"dispatcher"`
	Method       Method     `json:"method"`
}

// AttemptResult is how an attempt ended.
type AttemptResult string

// The results of an attempt.
const (
	AttemptConclusive   AttemptResult = "conclusive"
	AttemptInconclusive AttemptResult = "inconclusive"
	AttemptSuperseded   AttemptResult = "superseded"
)

// ReconcileEnded: the attempt ended.
type ReconcileEnded struct {
	AttemptID AttemptID     `json:"attempt_id"`
	Evidence  *Evidence     `json:"evidence,omitzero"`
	Result    AttemptResult `json:"result"`
	// Unanswered: the service has not answered the question (a wrong secret, an
	// overload, no connection), so the attempt does not count. Since format 2.
	Unanswered bool `json:"unanswered,omitzero"`
}

// Acknowledged: an operator accepted the risk; state and reservation stay.
type Acknowledged struct {
	By     Actor  `json:"by"`
	Reason string `json:"reason"`
}

// Contradicted: evidence after settled that does not agree; the state stays.
type Contradicted struct {
	Cost     Amounts  `json:"cost,omitempty"` // extra, charged as overrun
	Evidence Evidence `json:"evidence"`
	Outcome  Outcome  `json:"outcome"`
}

// AdmissionRefused: a permitted effect was not admitted, for want of budget, exposure
// or room. It stays permitted. Only a refusal for another reason than the last one is
// recorded.
type AdmissionRefused struct {
	Code    string `json:"code"`           // as in the reply, such as "budget_exceeded"
	Field   string `json:"field,omitzero"` // the unit that lacks
	Message string `json:"message"`
}

// Completed: the job that the service had only accepted is over. What was settled stays
// as it is; what the job cost beyond that is charged as overrun.
type Completed struct {
	AttemptID   AttemptID `json:"attempt_id,omitzero"`
	Cost        Amounts   `json:"cost"` // further cost, per unit
	CostInvalid bool      `json:"cost_invalid,omitzero"`
	Evidence    Evidence  `json:"evidence"`
	Outcome     Outcome   `json:"outcome"`
	ProviderRef string    `json:"provider_ref,omitzero"`
	PublicKey   string    `json:"public_key,omitzero"`
	Reason      Reason    `json:"reason"` // reconciled or operator_established
	Signature   string    `json:"signature,omitzero"`
	Statement   string    `json:"statement,omitzero"`
	WebAuthn    *WebAuthn `json:"webauthn,omitzero"` // instead of Signature
}

// Spooled: the result of the send had waited outside of the log, and nothing was left to
// decide by it when it came. So the record of the effect is incomplete, and says so.
type Spooled struct {
	Evidence Evidence `json:"evidence"`
	Outcome  Outcome  `json:"outcome,omitzero"` // what the result proved; absent if nothing
}
