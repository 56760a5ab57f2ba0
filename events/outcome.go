package events

// This file defines the events in an effect's life cycle from its admission to its outcome.

// A ReservationLine is the amount of one unit that an admission reserves in one task.
type ReservationLine struct {
	Amount int64  `json:"amount"`
	TaskID TaskID `json:"task_id"`
	Unit   Unit   `json:"unit"`
}

// Reservation is the budget that one admission holds in the effect's task and all ancestor tasks.
// Lines are sorted by task ID, then by unit.
type Reservation struct {
	Lines         []ReservationLine `json:"lines"`
	ReservationID ReservationID     `json:"reservation_id"`
}

// Intent is the description of an effect that is fixed at admission. All later events for the
// effect include the intent's digest.
type Intent struct {
	AuthorizationSHA256 Digest         `json:"authorization_sha256"`
	BindingDigest       Digest         `json:"binding_digest"`
	ContextSHA256       Digest         `json:"context_sha256"`
	IdempotencyKey      IdempotencyKey `json:"idempotency_key"`
	PermitSHA256        Digest         `json:"permit_sha256"`
	Reservation         Reservation    `json:"reservation"`
	V                   int            `json:"v"`
}

// Admitted records, in a single event, that the permit was consumed, the budget was reserved and
// the effect will be dispatched.
type Admitted struct {
	Intent        Intent            `json:"intent"`
	PermitID      PermitID          `json:"permit_id"`
	Reservation   []ReservationLine `json:"reservation"`
	ReservationID ReservationID     `json:"reservation_id"`
}

// A Receipt is proof of an admission. Its ID is "rc_" followed by the digest of the other fields.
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

// Dispatcher identifies the node that claimed an effect, and the incarnation of that node.
type Dispatcher struct {
	Incarnation Incarnation `json:"incarnation"`
	Node        string      `json:"node"`
}

// Dispatched records that a dispatcher claimed the effect. The event is appended before the effect
// is sent.
type Dispatched struct {
	CredentialSHA256 Digest     `json:"credential_sha256,omitzero"`
	DeadlineMS       int64      `json:"deadline_ms"`
	Dispatcher       Dispatcher `json:"dispatcher"`
	IdempotencyUntil Instant    `json:"idempotency_until,omitzero"`
	NonceSHA256      Digest     `json:"nonce_sha256"`
	// Process is the stated process that performs a call. It was added in log format 7.
	Process *Process `json:"process,omitzero"`
	Receipt Receipt  `json:"receipt"`
	// ResourceTest is set if the effect's resource keeps failing, and this send tests it. It was
	// added in log format 8.
	ResourceTest bool `json:"resource_test,omitzero"`
}

// Outcome is the proven result of an effect. The zero value means that no outcome is proven.
type Outcome string

// The possible outcomes of an effect.
const (
	OutcomeUnknown   Outcome = ""
	OutcomeSucceeded Outcome = "succeeded"
	OutcomeFailed    Outcome = "failed"
	OutcomePartial   Outcome = "partial"
	OutcomeNoEffect  Outcome = "no_effect"
)

// Means specifies what a successful outcome represents: either that the service accepted the job,
// or that it completed the job.
type Means string

// Values of [Means].
const (
	MeansAccepted  Means = "accepted"  // the service accepted the job
	MeansCompleted Means = "completed" // the service finished the job
)

// Evidence holds the proof of an outcome and records where that proof came from. The Named field is
// limited to 8 KiB, and the whole encoded value to 10 KiB. Secrets are removed before an Evidence
// value is built.
type Evidence struct {
	At      Instant  `json:"at,omitzero"`
	Cleanup *Cleanup `json:"cleanup,omitzero"` // set by the exec adapter; added in log format 2
	Detail  string   `json:"detail,omitzero"`  // human-readable description
	Named   Raw      `json:"named,omitzero"`   // the values that the matched rule refers to
	// Reference identifies the document, ticket or statement that an operator cited.
	Reference string `json:"reference,omitzero"`
	// Result is the value of the matched rule's result expression. It is limited to [MaxResult]
	// bytes, which do not count toward the size limit of the other fields. It was added in log
	// format 3.
	Result Raw `json:"result,omitzero"`
	// ResultSealed is used instead of Result if the payload is protected. It holds the encrypted
	// result, encoded in base64, and is limited to [MaxSealedResult] bytes. Shredding the payload
	// also destroys the key that decrypts the result.
	ResultSealed string `json:"result_sealed,omitzero"`
	// Rule identifies the contract rule that matched, such as "outcomes[0]".
	Rule   string `json:"rule,omitzero"`
	SHA256 Digest `json:"sha256,omitzero"` // digest of the response body
	// Source is one of "adapter", "query", "resubmission", "webhook", "caller", "operator" and "ledger".
	Source string `json:"source"`
	// status from the service, such as an HTTP status or an exit code
	Status int64 `json:"status,omitzero"`
	Who    Actor `json:"who,omitzero"`
}

// The size limits of [Evidence.Result] and [Evidence.ResultSealed], in bytes.
const (
	MaxResult       = 8 << 10
	MaxSealedResult = 11 << 10
)

// Cleanup reports what happened to the processes that a program started, after the program itself
// exited.
type Cleanup struct {
	By string `json:"by"` // the containment mechanism: "cgroup" or "subreaper"
	// Killed is the number of processes that were still running when the program exited.
	Killed int  `json:"killed,omitzero"`
	Over   bool `json:"over"` // whether all of the processes have exited, and no socket of theirs can still send
}

// Settled records the proven outcome of an effect.
type Settled struct {
	About     *About    `json:"about,omitzero"`
	AttemptID AttemptID `json:"attempt_id,omitzero"`
	// AuditIncomplete is set if the result was spooled while the ledger was unavailable.
	AuditIncomplete bool `json:"audit_incomplete,omitzero"`
	// Cost is the amount charged in each unit. It is zero if the outcome is `no_effect`, except
	// that a read-only effect may still be charged in the "effects" unit.
	Cost        Amounts  `json:"cost"`
	CostInvalid bool     `json:"cost_invalid,omitzero"`
	Evidence    Evidence `json:"evidence"`
	Late        bool     `json:"late,omitzero"`
	Means       Means    `json:"means,omitzero"`
	Outcome     Outcome  `json:"outcome"`
	Overrun     Amounts  `json:"overrun,omitempty"` // amount by which Cost exceeds the reservation
	ProviderRef string   `json:"provider_ref,omitzero"`
	PublicKey   string   `json:"public_key,omitzero"`
	Reason      Reason   `json:"reason"`
	// Retry is set if the contract rule that proved the `no_effect` outcome allows another attempt.
	// RetryAfterMS is how long the service asked the caller to wait before retrying. Both fields
	// were added in log format 3.
	Retry        bool   `json:"retry,omitzero"`
	RetryAfterMS int64  `json:"retry_after_ms,omitzero"`
	Signature    string `json:"signature,omitzero"`
	// StatedCost contains the valid amounts that the evidence itself stated. The cost in every other
	// unit is a default. It was added in log format 4.
	StatedCost Amounts `json:"stated_cost,omitempty"`
	Statement  string  `json:"statement,omitzero"`
	// passkey signature, used instead of Signature
	WebAuthn *WebAuthn `json:"webauthn,omitzero"`
}

// Unknown records that the effect may have been sent and that its outcome is not proven.
type Unknown struct {
	About           *About `json:"about,omitzero"`
	AuditIncomplete bool   `json:"audit_incomplete,omitzero"`
	// Ending is how a call has ended, if its producer has stated that. It was added in log format 7.
	Ending   Ending    `json:"ending,omitzero"`
	Evidence *Evidence `json:"evidence,omitzero"`
	Reason   Reason    `json:"reason"`
	// Reservation is the budget that this event reserves. It is set only if the effect's admission
	// is missing from this log.
	Reservation *Reservation `json:"reservation,omitzero"`
	// SendEnded is set if the process that claimed the effect has either recorded that it finished
	// sending or is proven to have exited. In both cases, no request made under this claim can
	// still reach the service.
	SendEnded bool `json:"send_ended,omitzero"`
}

// Method specifies how a reconciliation attempt determines the outcome.
type Method string

// The reconciliation methods.
const (
	MethodQuery           Method = "query"
	MethodResubmitSameKey Method = "resubmit_same_key"
)

// ReconcileStarted records the start of a time-limited reconciliation attempt.
type ReconcileStarted struct {
	AttemptID    AttemptID  `json:"attempt_id"`
	AuthorizedBy Actor      `json:"authorized_by"`
	Deadline     Instant    `json:"deadline"`
	Dispatcher   Dispatcher `json:"dispatcher"`
	Method       Method     `json:"method"`
}

// AttemptResult is the result of a reconciliation attempt.
type AttemptResult string

// The possible results of a reconciliation attempt.
const (
	AttemptConclusive   AttemptResult = "conclusive"
	AttemptInconclusive AttemptResult = "inconclusive"
	AttemptSuperseded   AttemptResult = "superseded"
)

// ReconcileEnded records the end of a reconciliation attempt.
type ReconcileEnded struct {
	AttemptID AttemptID     `json:"attempt_id"`
	Evidence  *Evidence     `json:"evidence,omitzero"`
	Result    AttemptResult `json:"result"`
	// Unanswered is set if the service did not process the query, for example because of a wrong
	// secret, overload or a connection failure. Such an attempt does not count toward the attempt
	// limit. Added in log format 2.
	Unanswered bool `json:"unanswered,omitzero"`
}

// Acknowledged records that an operator accepted the risk of an unknown effect. Since log format 4,
// it also closes the effect's open contradictions and its warning about unapplied evidence. The
// effect's state, reservation and cost are unchanged.
type Acknowledged struct {
	By     Actor  `json:"by"`
	Reason string `json:"reason"`
}

// Contradicted records later evidence that conflicts with the earlier evidence for a settled
// effect. The effect's state is unchanged. Differs, Means, ProviderRef and StatedCost were added in
// log format 4. Before that, only the outcome could differ.
type Contradicted struct {
	Cost        Amounts      `json:"cost,omitempty"` // additional cost, charged as overrun
	Differs     []Difference `json:"differs,omitempty"`
	Evidence    Evidence     `json:"evidence"`
	Means       Means        `json:"means,omitzero"`
	Outcome     Outcome      `json:"outcome"`
	ProviderRef string       `json:"provider_ref,omitzero"`
	StatedCost  Amounts      `json:"stated_cost,omitempty"` // see [Settled.StatedCost]
}

// A Difference names a value in which two pieces of evidence disagree.
type Difference string

// Values of [Difference], in the order in which [Contradicted] lists them.
const (
	DiffersInOutcome     Difference = "outcome"
	DiffersInProviderRef Difference = "provider_ref"
	DiffersInCost        Difference = "cost"
)

// PutsInDoubt reports whether the contradiction puts its step in doubt. Every contradiction does,
// unless only the provider reference differs.
func (c Contradicted) PutsInDoubt() bool {
	return len(c.Differs) != 1 || c.Differs[0] != DiffersInProviderRef
}

// AdmissionRefused records that a permitted effect was not admitted because of a budget, exposure
// or capacity limit. The effect remains in the `permitted` state. If the effect is refused
// repeatedly, a new event is recorded only when the reason differs from the previous one.
type AdmissionRefused struct {
	Code    string `json:"code"`           // error code of the reply, such as "budget_exceeded"
	Field   string `json:"field,omitzero"` // the unit with insufficient budget
	Message string `json:"message"`
	// Shortfall is set for a budget, an exposure cap or a limit. Added in log format 5.
	Shortfall *Shortfall `json:"shortfall,omitzero"`
}

// Completed records the final result of a job that the service had accepted but not yet finished
// when the effect was settled. It does not change the effect's outcome. Any additional cost is
// charged as an overrun.
type Completed struct {
	About       *About    `json:"about,omitzero"`
	AttemptID   AttemptID `json:"attempt_id,omitzero"`
	Cost        Amounts   `json:"cost"` // additional amount charged in each unit
	CostInvalid bool      `json:"cost_invalid,omitzero"`
	Evidence    Evidence  `json:"evidence"`
	Outcome     Outcome   `json:"outcome"`
	ProviderRef string    `json:"provider_ref,omitzero"`
	PublicKey   string    `json:"public_key,omitzero"`
	Reason      Reason    `json:"reason"` // ReasonReconciled or ReasonOperatorEstablished
	// Released is the amount that is returned, because the job cost less than had been charged. It
	// was added in log format 4.
	Released   Amounts   `json:"released,omitempty"`
	Signature  string    `json:"signature,omitzero"`
	StatedCost Amounts   `json:"stated_cost,omitempty"` // see [Settled.StatedCost]
	Statement  string    `json:"statement,omitzero"`
	WebAuthn   *WebAuthn `json:"webauthn,omitzero"` // passkey signature, used instead of Signature
	// ZeroCost is set if the job has a business key and failed with a final cost of zero. In that
	// case the key is released. The field was added in log format 3.
	ZeroCost bool `json:"zero_cost,omitzero"`
}

// Spooled records the result of a send that was held in the spool and reached the log too late to
// change the effect's state. The event marks the effect's audit record as incomplete.
type Spooled struct {
	Evidence Evidence `json:"evidence"`
	Outcome  Outcome  `json:"outcome,omitzero"` // the outcome that the result proved, if any
}
