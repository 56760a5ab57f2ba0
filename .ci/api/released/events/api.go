package events

import (
	jsontext "github.com/go-json-experiment/json/jsontext"
	time "time"
)

type AccessChanged struct {
	Revision int64  `json:"revision"`
	Users    []User `json:"users"`
}

func (AccessChanged) Type() Type { panic(0) }

type Account struct {
	Issuer  string `json:"issuer"`
	Subject string `json:"subject"`
}

func (Account) IsValid() bool { panic(0) }

type AccountPinned struct {
	Account Account `json:"account"`
	User    Actor   `json:"user"`
}

func (AccountPinned) Type() Type { panic(0) }

type Acknowledged struct {
	By     Actor  `json:"by"`
	Reason string `json:"reason"`
}

func (Acknowledged) Type() Type { panic(0) }

type Actor string

func ActorOf(t Tenant, p Principal) Actor { panic(0) }

type Adapter struct {
	Build string `json:"build"`
	Kind  string `json:"kind"`
}

type AdmissionRefused struct {
	Code      string     `json:"code"`
	Field     string     `json:"field,omitzero"`
	Message   string     `json:"message"`
	Shortfall *Shortfall `json:"shortfall,omitzero"`
}

func (AdmissionRefused) Type() Type { panic(0) }

type Admitted struct {
	Intent        Intent            `json:"intent"`
	PermitID      PermitID          `json:"permit_id"`
	Reservation   []ReservationLine `json:"reservation"`
	ReservationID ReservationID     `json:"reservation_id"`
}

func (Admitted) Type() Type { panic(0) }

type AlreadySent struct {
	BusinessKeys    []string `json:"business_keys,omitempty"`
	IdempotencyKeys []string `json:"idempotency_keys,omitempty"`
	Removed         bool     `json:"removed,omitzero"`
	Tenant          Tenant   `json:"tenant,omitzero"`
	Until           Instant  `json:"until,omitzero"`
}

func (AlreadySent) Type() Type { panic(0) }

type AmountFormatter interface {
	Format(Unit, int64) string
	FormatLimit(TaskLimit) string
}

type Amounts map[Unit]int64

func AppendCanonical(dst []byte, v any) []byte { panic(0) }

type Approved struct {
	Batch     string    `json:"batch,omitzero"`
	PublicKey string    `json:"public_key"`
	Signature string    `json:"signature,omitzero"`
	Statement string    `json:"statement"`
	UserID    string    `json:"user_id"`
	WebAuthn  *WebAuthn `json:"webauthn,omitzero"`
}

func (Approved) Type() Type { panic(0) }

type Archived struct {
	Dir            string `json:"dir"`
	First          uint64 `json:"first"`
	Last           uint64 `json:"last"`
	LastSHA256     Digest `json:"last_sha256"`
	ManifestSHA256 Digest `json:"manifest_sha256"`
}

func (Archived) Type() Type { panic(0) }

const AttemptConclusive AttemptResult = "conclusive"

type AttemptID string

const AttemptInconclusive AttemptResult = "inconclusive"

type AttemptResult string

const AttemptSuperseded AttemptResult = "superseded"

type Auth struct {
	Source   string `json:"source"`
	Strength string `json:"strength"`
	TokenID  string `json:"token_id,omitzero"`
	UserID   string `json:"user_id,omitzero"`
}

const AuthNKey = "nkey"
const AuthToken = "token"

type Authorization struct {
	Approvals       []Digest      `json:"approvals,omitempty"`
	Approver        Actor         `json:"approver,omitzero"`
	CedarRequest    Raw           `json:"cedar_request"`
	Decision        string        `json:"decision"`
	Determining     []string      `json:"determining"`
	Errors          []PolicyError `json:"errors,omitzero"`
	Kind            string        `json:"kind"`
	Lifts           *Lifts        `json:"lifts,omitzero"`
	PolicyRevision  int64         `json:"policy_revision"`
	PolicySHA256    Digest        `json:"policy_sha256"`
	StatementSHA256 Digest        `json:"statement_sha256,omitzero"`
	V               int           `json:"v"`
}

const AuthorizationApproval = "approval"
const AuthorizationPolicy = "policy"

type Binding struct {
	Adapter          Adapter        `json:"adapter"`
	BusinessKey      string         `json:"business_key,omitzero"`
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
	References       References     `json:"references,omitempty"`
	Resource         string         `json:"resource"`
	Retry            *Retry         `json:"retry,omitzero"`
	TaskID           TaskID         `json:"task_id"`
	V                int            `json:"v"`
}

func CanonicalOf(v any) (form Raw)               { panic(0) }
func Canonicalize(raw []byte) (Raw, error)       { panic(0) }
func CanonicalizeLogged(raw []byte) (Raw, error) { panic(0) }

type CausalID string

func CheckEmails(users []User) error    { panic(0) }
func CheckGroups(groups []string) error { panic(0) }

type Cleanup struct {
	By     string `json:"by"`
	Killed int    `json:"killed,omitzero"`
	Over   bool   `json:"over"`
}

type ClockConfirmed struct {
	OffsetMS int64 `json:"offset_ms"`
}

func (ClockConfirmed) Type() Type { panic(0) }

type Codec[T any] struct {
	_ []int
}

func (Codec[T]) Append(dst []byte, v *T) ([]byte, error) { panic(0) }
func (Codec[T]) Read(text []byte, v *T) error            { panic(0) }

type Collected struct {
	Effects []EffectID `json:"effects"`
	Horizon Instant    `json:"horizon"`
}

func (Collected) Type() Type { panic(0) }

type Completed struct {
	AttemptID   AttemptID `json:"attempt_id,omitzero"`
	Cost        Amounts   `json:"cost"`
	CostInvalid bool      `json:"cost_invalid,omitzero"`
	Evidence    Evidence  `json:"evidence"`
	Outcome     Outcome   `json:"outcome"`
	ProviderRef string    `json:"provider_ref,omitzero"`
	PublicKey   string    `json:"public_key,omitzero"`
	Reason      Reason    `json:"reason"`
	Released    Amounts   `json:"released,omitempty"`
	Signature   string    `json:"signature,omitzero"`
	StatedCost  Amounts   `json:"stated_cost,omitempty"`
	Statement   string    `json:"statement,omitzero"`
	WebAuthn    *WebAuthn `json:"webauthn,omitzero"`
	ZeroCost    bool      `json:"zero_cost,omitzero"`
}

func (Completed) Type() Type { panic(0) }

type ConfigApplied struct {
	Revision int64 `json:"revision"`
}

func (ConfigApplied) Type() Type { panic(0) }

type Context struct {
	Auth        Auth      `json:"auth"`
	CausalID    CausalID  `json:"causal_id"`
	HostBinding string    `json:"host_binding,omitzero"`
	Principal   Principal `json:"principal"`
	Process     string    `json:"process,omitzero"`
	RunID       RunID     `json:"run_id"`
	Service     string    `json:"service,omitzero"`
	Session     string    `json:"session,omitzero"`
	Subject     string    `json:"subject,omitzero"`
	Tenant      Tenant    `json:"tenant"`
	V           int       `json:"v"`
}

type Contradicted struct {
	Cost        Amounts      `json:"cost,omitempty"`
	Differs     []Difference `json:"differs,omitempty"`
	Evidence    Evidence     `json:"evidence"`
	Means       Means        `json:"means,omitzero"`
	Outcome     Outcome      `json:"outcome"`
	ProviderRef string       `json:"provider_ref,omitzero"`
	StatedCost  Amounts      `json:"stated_cost,omitempty"`
}

func (Contradicted) Type() Type        { panic(0) }
func (Contradicted) PutsInDoubt() bool { panic(0) }

type Corrected struct {
	Charged     Amounts   `json:"charged,omitempty"`
	Cost        Amounts   `json:"cost"`
	Evidence    Evidence  `json:"evidence"`
	JobFinished bool      `json:"job_finished,omitzero"`
	Number      int       `json:"number"`
	PublicKey   string    `json:"public_key"`
	ReleaseKey  bool      `json:"release_key,omitzero"`
	Released    Amounts   `json:"released,omitempty"`
	Signature   string    `json:"signature,omitzero"`
	Statement   string    `json:"statement"`
	WebAuthn    *WebAuthn `json:"webauthn,omitzero"`
}

func (Corrected) Type() Type { panic(0) }

type Corroborated struct {
	Evidence    Evidence `json:"evidence"`
	Means       Means    `json:"means,omitzero"`
	ProviderRef string   `json:"provider_ref"`
}

func (Corroborated) Type() Type { panic(0) }

type Data interface {
	Type() Type
	isData()
}

type Difference string

const DiffersInCost Difference = "cost"
const DiffersInOutcome Difference = "outcome"
const DiffersInProviderRef Difference = "provider_ref"

type Digest string

func DigestBytes(b []byte) Digest    { panic(0) }
func DigestOf(v any) (digest Digest) { panic(0) }

type Dispatched struct {
	CredentialSHA256 Digest     `json:"credential_sha256,omitzero"`
	DeadlineMS       int64      `json:"deadline_ms"`
	Dispatcher       Dispatcher `json:"dispatcher"`
	IdempotencyUntil Instant    `json:"idempotency_until,omitzero"`
	NonceSHA256      Digest     `json:"nonce_sha256"`
	Receipt          Receipt    `json:"receipt"`
}

func (Dispatched) Type() Type { panic(0) }

type Dispatcher struct {
	Incarnation Incarnation `json:"incarnation"`
	Node        string      `json:"node"`
}

type EffectID string

type Entry struct {
	Events   []Event     `json:"events"`
	LedgerID LedgerID    `json:"ledger_id"`
	Prev     Digest      `json:"prev"`
	Seq      uint64      `json:"seq"`
	Time     Instant     `json:"time"`
	V        int         `json:"v"`
	Writer   Incarnation `json:"writer"`
}

var ErrCorrupt error
var ErrInvalidJSON error
var ErrNewer error
var ErrUTF16 error
var ErrUnknownVersion error

type Event struct {
	Actor        Actor         `json:"actor"`
	CausalID     CausalID      `json:"causal_id,omitzero"`
	Data         Data          `json:"data"`
	EffectID     EffectID      `json:"effect_id,omitzero"`
	ID           EventID       `json:"id"`
	IntentSHA256 Digest        `json:"intent_sha256,omitzero"`
	Operation    OperationName `json:"operation,omitzero"`
	RunID        RunID         `json:"run_id,omitzero"`
	TaskID       TaskID        `json:"task_id,omitzero"`
	Tenant       Tenant        `json:"tenant"`
	Time         Instant       `json:"time"`
	Type         Type          `json:"type"`
	V            int           `json:"v"`
}

func (*Event) Effects() []EffectID { panic(0) }

type EventID string

type Evidence struct {
	At           Instant  `json:"at,omitzero"`
	Cleanup      *Cleanup `json:"cleanup,omitzero"`
	Detail       string   `json:"detail,omitzero"`
	Named        Raw      `json:"named,omitzero"`
	Reference    string   `json:"reference,omitzero"`
	Result       Raw      `json:"result,omitzero"`
	ResultSealed string   `json:"result_sealed,omitzero"`
	Rule         string   `json:"rule,omitzero"`
	SHA256       Digest   `json:"sha256,omitzero"`
	Source       string   `json:"source"`
	Status       int64    `json:"status,omitzero"`
	Who          Actor    `json:"who,omitzero"`
}

type EvidenceUnapplied struct {
	Cause       UnappliedCause `json:"cause"`
	Fingerprint Digest         `json:"fingerprint"`
}

func (EvidenceUnapplied) Type() Type { panic(0) }

const Format = 1

type Guarantee string

const GuaranteeAudit Guarantee = "audit"
const GuaranteeCleanup Guarantee = "cleanup"
const GuaranteeCompletion Guarantee = "completion"
const GuaranteeConclusiveAbsence Guarantee = "conclusive_absence"
const GuaranteeConditionalWrite Guarantee = "conditional_write"
const GuaranteeFiniteCost Guarantee = "finite_cost"
const GuaranteeIdempotency Guarantee = "idempotency"
const GuaranteeKeyEnforced Guarantee = "key_enforced"
const GuaranteePrecondition Guarantee = "precondition"
const GuaranteePreconditionRequired Guarantee = "precondition_required"
const GuaranteePreview Guarantee = "preview"
const GuaranteeQuery Guarantee = "query"
const GuaranteeResubmitSameKey Guarantee = "resubmit_same_key"

func Guarantees() []Guarantee { panic(0) }

type IdempotencyKey string

type Incarnation string

type Instant int64

func (Instant) Time() time.Time                       { panic(0) }
func (Instant) Add(d time.Duration) Instant           { panic(0) }
func (Instant) Sub(j Instant) time.Duration           { panic(0) }
func (Instant) IsZero() bool                          { panic(0) }
func (Instant) String() string                        { panic(0) }
func (Instant) AppendText(dst []byte) ([]byte, error) { panic(0) }
func (Instant) MarshalText() ([]byte, error)          { panic(0) }
func (*Instant) UnmarshalText(b []byte) error         { panic(0) }
func InstantOf(t time.Time) Instant                   { panic(0) }

type Intent struct {
	AuthorizationSHA256 Digest         `json:"authorization_sha256"`
	BindingDigest       Digest         `json:"binding_digest"`
	ContextSHA256       Digest         `json:"context_sha256"`
	IdempotencyKey      IdempotencyKey `json:"idempotency_key"`
	PermitSHA256        Digest         `json:"permit_sha256"`
	Reservation         Reservation    `json:"reservation"`
	V                   int            `json:"v"`
}

type InvalidJSON struct {
	What   string
	At     jsontext.Pointer
	Line   int
	Column int
}

func (*InvalidJSON) Error() string        { panic(0) }
func (*InvalidJSON) Is(target error) bool { panic(0) }
func IsInvisible(r rune) bool             { panic(0) }

type KeyChanged struct {
	Former    string    `json:"former"`
	Key       LedgerKey `json:"key"`
	PublicKey string    `json:"public_key"`
	Statement string    `json:"statement,omitzero"`
}

func (KeyChanged) Type() Type { panic(0) }

const KeyOfHeads LedgerKey = "heads"
const KeyOfLedger LedgerKey = "ledger"
const KeyOfPayloads LedgerKey = "payloads"

type LedgerID string

type LedgerKey string

type LedgerOpened struct {
	Format           int         `json:"format,omitzero"`
	LedgerID         LedgerID    `json:"ledger_id"`
	Limits           Limits      `json:"limits"`
	Node             string      `json:"node"`
	Program          string      `json:"program"`
	Standby          bool        `json:"standby,omitzero"`
	Store            Store       `json:"store,omitzero"`
	StoreFingerprint Digest      `json:"store_fingerprint"`
	Writer           Incarnation `json:"writer"`
}

func (LedgerOpened) Type() Type { panic(0) }

type LedgerRecovered struct {
	Confirmed      *PlaceConfirmed `json:"confirmed,omitzero"`
	From           string          `json:"from"`
	HistoryMissing bool            `json:"history_missing,omitzero"`
	LastGood       Position        `json:"last_good"`
	NewFingerprint Digest          `json:"new_fingerprint"`
	OldFingerprint Digest          `json:"old_fingerprint"`
	Since          Instant         `json:"since,omitzero"`
}

func (LedgerRecovered) Type() Type { panic(0) }

type LiftedLimit struct {
	TaskLimit
	TaskID TaskID `json:"task_id"`
}

type Lifts struct {
	DuplicateOf EffectID      `json:"duplicate_of,omitzero"`
	Holders     []EffectID    `json:"holders,omitempty"`
	Limits      []LiftedLimit `json:"limits,omitempty"`
}

func (Lifts) HasLimit(task TaskID, limit TaskLimit) bool { panic(0) }
func (Lifts) IsZero() bool                               { panic(0) }
func (Lifts) Names(holder EffectID) bool                 { panic(0) }
func (Lifts) Covers(needed Lifts) bool                   { panic(0) }
func (Lifts) OrNil() *Lifts                              { panic(0) }
func (*Lifts) OrZero() Lifts                             { panic(0) }

type LimitOver string

type LimitScope string

type Limits struct {
	EffectRecords        int64  `json:"effect_records"`
	LiveBytes            int64  `json:"live_bytes"`
	LogBytes             int64  `json:"log_bytes"`
	PermitTTLMS          int64  `json:"permit_ttl_ms"`
	PreparedPerPrincipal int64  `json:"prepared_per_principal"`
	Profile              string `json:"profile"`
	RecordBytes          int64  `json:"record_bytes"`
	RequestsInFlight     int64  `json:"requests_in_flight"`
}

type LimitsChanged struct {
	Limits   Limits `json:"limits"`
	Revision int64  `json:"revision"`
}

func (LimitsChanged) Type() Type { panic(0) }

const LogFormat = 2

func Lookalike(text string) string { panic(0) }

type MarkForgotten struct {
	Location string `json:"location"`
	Mark     string `json:"mark"`
	Node     string `json:"node"`
}

func (MarkForgotten) Type() Type { panic(0) }

const MaxAmount int64 = 9007199254740991
const MaxApprovals = 16
const MaxBatch = 100
const MaxDepth = 64
const MaxGroups = 32
const MaxID = 256
const MaxResult = 8192
const MaxRollingWindow time.Duration = 7776000000000000
const MaxSealedResult = 11264
const MaxStepAttempts = 10
const MaxTaskLimits = 16

type Means string

const MeansAccepted Means = "accepted"
const MeansCompleted Means = "completed"

type Method string

const MethodQuery Method = "query"
const MethodResubmitSameKey Method = "resubmit_same_key"
const MinRollingWindow time.Duration = 1000000000

func NewCodec[T any]() Codec[T]          { panic(0) }
func Newer(body []byte, known int) error { panic(0) }

const NewestLogFormat = 5

func NormalizeEmail(address string) string { panic(0) }

type NotUTF8Error struct {
	Line int
}

func (*NotUTF8Error) Error() string { panic(0) }
func (*NotUTF8Error) Says() string  { panic(0) }

type OnPermit string

const OnPermitAdmit OnPermit = "admit"
const OnPermitHold OnPermit = "hold"

func Open(body []byte) (Stored, error)                   { panic(0) }
func OpenEvent(body []byte) (Event, error)               { panic(0) }
func OpenHashed(body []byte, sum Digest) (Stored, error) { panic(0) }

type OperationName string

type OperationRegistered struct {
	Contract string `json:"contract"`
	Digest   Digest `json:"digest"`
	Version  int64  `json:"version"`
}

func (OperationRegistered) Type() Type { panic(0) }

type OperationRetired struct {
	Version int64 `json:"version"`
}

func (OperationRetired) Type() Type { panic(0) }

type Outcome string

const OutcomeFailed Outcome = "failed"
const OutcomeNoEffect Outcome = "no_effect"
const OutcomePartial Outcome = "partial"
const OutcomeSucceeded Outcome = "succeeded"
const OutcomeUnknown Outcome = ""
const OverApproval LimitOver = "approval"

func ParseInstant(s string) (Instant, error)   { panic(0) }
func ParsePosition(s string) (Position, error) { panic(0) }
func ParseTime(s string) (Instant, error)      { panic(0) }

type Passkey struct {
	AddedAt    Instant `json:"added_at"`
	ID         string  `json:"credential_id"`
	InvitedBy  string  `json:"invited_by,omitzero"`
	Origin     string  `json:"origin"`
	PublicKey  string  `json:"public_key"`
	RPID       string  `json:"rp_id"`
	SignInOnly bool    `json:"sign_in_only,omitzero"`
}

type PasskeysChanged struct {
	Passkeys []Passkey `json:"passkeys"`
	User     Actor     `json:"user"`
}

func (PasskeysChanged) Type() Type { panic(0) }

type Paused struct {
	AfterUnknown int64     `json:"after_unknown,omitzero"`
	Principal    Principal `json:"principal,omitzero"`
	Reason       string    `json:"reason"`
}

func (Paused) Type() Type { panic(0) }

const PerPrincipal LimitScope = "principal"
const PerResource LimitScope = "resource"

type Permit struct {
	Authorization         Authorization `json:"authorization"`
	Batch                 string        `json:"batch,omitzero"`
	BindingDigest         Digest        `json:"binding_digest"`
	CredentialSHA256      Digest        `json:"credential_sha256,omitzero"`
	EffectID              EffectID      `json:"effect_id"`
	ExpiresAt             Instant       `json:"expires_at"`
	ID                    PermitID      `json:"id"`
	MaxCost               Amounts       `json:"max_cost"`
	PublicKey             string        `json:"public_key,omitzero"`
	QueryCredentialSHA256 Digest        `json:"query_credential_sha256,omitzero"`
	Signature             string        `json:"signature,omitzero"`
	Statement             string        `json:"statement,omitzero"`
	V                     int           `json:"v"`
	WebAuthn              *WebAuthn     `json:"webauthn,omitzero"`
}

type PermitID string

type Permitted struct {
	Permit Permit `json:"permit"`
}

func (Permitted) Type() Type { panic(0) }

type PlaceConfirmed struct {
	Allowed []OperationName `json:"allowed,omitempty"`
	HeadKey string          `json:"head_key,omitzero"`
	Node    string          `json:"node"`
	Place   string          `json:"place"`
}

func PlainText(saved []byte) ([]byte, error) { panic(0) }

type PolicyChanged struct {
	Policy       string `json:"policy"`
	PolicySHA256 Digest `json:"policy_sha256"`
	Revision     int64  `json:"revision"`
}

func (PolicyChanged) Type() Type { panic(0) }

type PolicyError struct {
	Policy string `json:"policy"`
	Says   string `json:"says"`
}

type Position struct {
	Seq   uint64
	Index int
}

func (Position) String() string                { panic(0) }
func (Position) Less(q Position) bool          { panic(0) }
func (Position) IsZero() bool                  { panic(0) }
func (Position) MarshalText() ([]byte, error)  { panic(0) }
func (*Position) UnmarshalText(b []byte) error { panic(0) }

type Prepared struct {
	Binding       Binding     `json:"binding"`
	BindingDigest Digest      `json:"binding_digest"`
	Context       Context     `json:"context"`
	Exposed       Raw         `json:"exposed,omitzero"`
	OnPermit      OnPermit    `json:"on_permit"`
	Payload       Raw         `json:"payload,omitzero"`
	PayloadRef    string      `json:"payload_ref,omitzero"`
	Preview       Raw         `json:"preview,omitzero"`
	Previewed     *Previewed  `json:"previewed,omitzero"`
	RequestSHA256 Digest      `json:"request_sha256"`
	Require       []Guarantee `json:"require,omitempty"`
	Traceparent   string      `json:"traceparent,omitzero"`
	Tracestate    string      `json:"tracestate,omitzero"`
}

func (Prepared) Type() Type { panic(0) }

type Previewed struct {
	At           Instant `json:"at"`
	CheckedAgain string  `json:"checked_again,omitzero"`
	Failed       string  `json:"failed,omitzero"`
	Guarantees   string  `json:"guarantees,omitzero"`
	SHA256       Digest  `json:"sha256,omitzero"`
}

type Principal string
type Raw = jsontext.Value

func ReadCanonical[T any](text []byte, v *T) error { panic(0) }

type Reason string

const ReasonAdapterError Reason = "adapter_error"
const ReasonApprovalDenied Reason = "approval_denied"
const ReasonClassified Reason = "classified"
const ReasonConditionUnmet Reason = "condition_unmet"
const ReasonContextMismatch Reason = "effect_context_mismatch"
const ReasonContradicted Reason = "contradicted"
const ReasonCredentialChanged Reason = "credential_changed"
const ReasonDispatcherLost Reason = "dispatcher_lost"
const ReasonDuplicate Reason = "duplicate_effect"
const ReasonExpired Reason = "expired"
const ReasonHistoryMissing Reason = "history_missing"
const ReasonKeyOutdated Reason = "business_key_outdated"
const ReasonLimitExceeded Reason = "limit_exceeded"
const ReasonNotSent Reason = "not_sent"
const ReasonOperationRetired Reason = "operation_retired"
const ReasonOperatorEstablished Reason = "operator_established"
const ReasonPolicyDenied Reason = "policy_denied"
const ReasonReconciled Reason = "reconciled"
const ReasonResponseLost Reason = "response_lost"
const ReasonRevoked Reason = "revoked"
const ReasonRunCancelled Reason = "run_cancelled"
const ReasonRunFinished Reason = "run_finished"
const ReasonShutdown Reason = "shutdown"
const ReasonTaskClosed Reason = "task_closed"
const ReasonTimeout Reason = "timeout"
const ReasonUnclassified Reason = "unclassified_response"
const ReasonUnsendable Reason = "unsendable"
const ReasonWithdrawn Reason = "withdrawn"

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

type ReceiptID string

type ReconcileEnded struct {
	AttemptID  AttemptID     `json:"attempt_id"`
	Evidence   *Evidence     `json:"evidence,omitzero"`
	Result     AttemptResult `json:"result"`
	Unanswered bool          `json:"unanswered,omitzero"`
}

func (ReconcileEnded) Type() Type { panic(0) }

type ReconcileStarted struct {
	AttemptID    AttemptID  `json:"attempt_id"`
	AuthorizedBy Actor      `json:"authorized_by"`
	Deadline     Instant    `json:"deadline"`
	Dispatcher   Dispatcher `json:"dispatcher"`
	Method       Method     `json:"method"`
}

func (ReconcileStarted) Type() Type { panic(0) }

type Reference struct {
	EffectID    EffectID      `json:"effect_id"`
	ProviderRef string        `json:"provider_ref,omitzero"`
	Result      Raw           `json:"result,omitzero"`
	Operation   OperationName `json:"operation,omitzero"`
	Resource    string        `json:"resource,omitzero"`
	Cost        Amounts       `json:"cost,omitempty"`
	Outcome     Outcome       `json:"outcome,omitzero"`
}

type References map[string]Reference

type Refusal struct {
	Policies []string `json:"policies"`
	Reason   string   `json:"reason,omitzero"`
}

type Refused struct {
	Batch     string         `json:"batch,omitzero"`
	By        Actor          `json:"by,omitzero"`
	Detail    string         `json:"detail,omitzero"`
	Errors    *[]PolicyError `json:"errors,omitzero"`
	PublicKey string         `json:"public_key,omitzero"`
	Reason    Reason         `json:"reason"`
	Refusal   *Refusal       `json:"refusal,omitzero"`
	Signature string         `json:"signature,omitzero"`
	Statement string         `json:"statement,omitzero"`
	WebAuthn  *WebAuthn      `json:"webauthn,omitzero"`
}

func (Refused) PolicyErrors() []PolicyError { panic(0) }
func (Refused) Type() Type                  { panic(0) }

type Reservation struct {
	Lines         []ReservationLine `json:"lines"`
	ReservationID ReservationID     `json:"reservation_id"`
}

type ReservationID string

type ReservationLine struct {
	Amount int64  `json:"amount"`
	TaskID TaskID `json:"task_id"`
	Unit   Unit   `json:"unit"`
}

type Resumed struct {
	Principal Principal `json:"principal,omitzero"`
	Reason    string    `json:"reason,omitzero"`
}

func (Resumed) Type() Type { panic(0) }

type Retained struct {
	Until Instant `json:"until"`
}

func (Retained) Type() Type { panic(0) }

type Retry struct {
	FirstCausalID CausalID `json:"first_causal_id"`
	FirstClaimAt  Instant  `json:"first_claim_at,omitzero"`
	FirstEffectID EffectID `json:"first_effect_id"`
	Number        int      `json:"number"`
	Previous      EffectID `json:"previous"`
}

type Role string

const RoleApprover Role = "approver"
const RoleAuditor Role = "auditor"
const RoleExecutor Role = "executor"
const RoleOperator Role = "operator"
const RoleProducer Role = "producer"
const RunApplicationFailed RunOutcome = "application_failed"

type RunCancelled struct {
	Outcome   RunOutcome `json:"outcome,omitzero"`
	Principal Principal  `json:"principal"`
	Reason    string     `json:"reason,omitzero"`
}

func (RunCancelled) Type() Type { panic(0) }

const RunExecutionFailed RunOutcome = "execution_failed"

type RunFinished struct {
	Outcome   RunOutcome `json:"outcome"`
	Principal Principal  `json:"principal"`
}

func (RunFinished) Type() Type { panic(0) }

type RunID string

type RunOutcome string

const RunOutcomeCancelled RunOutcome = "cancelled"
const RunRejected RunOutcome = "rejected"
const RunSucceeded RunOutcome = "succeeded"

func SavedAnew(text []byte) []byte                 { panic(0) }
func Seal(e Entry) Stored                          { panic(0) }
func SealEncoded(e Entry, encoded [][]byte) Stored { panic(0) }

type Settled struct {
	AttemptID       AttemptID `json:"attempt_id,omitzero"`
	AuditIncomplete bool      `json:"audit_incomplete,omitzero"`
	Cost            Amounts   `json:"cost"`
	CostInvalid     bool      `json:"cost_invalid,omitzero"`
	Evidence        Evidence  `json:"evidence"`
	Late            bool      `json:"late,omitzero"`
	Means           Means     `json:"means,omitzero"`
	Outcome         Outcome   `json:"outcome"`
	Overrun         Amounts   `json:"overrun,omitempty"`
	ProviderRef     string    `json:"provider_ref,omitzero"`
	PublicKey       string    `json:"public_key,omitzero"`
	Reason          Reason    `json:"reason"`
	Retry           bool      `json:"retry,omitzero"`
	RetryAfterMS    int64     `json:"retry_after_ms,omitzero"`
	Signature       string    `json:"signature,omitzero"`
	StatedCost      Amounts   `json:"stated_cost,omitempty"`
	Statement       string    `json:"statement,omitzero"`
	WebAuthn        *WebAuthn `json:"webauthn,omitzero"`
}

func (Settled) Type() Type { panic(0) }

type Shortfall struct {
	Kind      ShortfallKind `json:"kind"`
	TaskID    TaskID        `json:"task_id"`
	Unit      Unit          `json:"unit"`
	Limit     *TaskLimit    `json:"limit,omitzero"`
	Max       int64         `json:"max,omitzero"`
	Available int64         `json:"available,omitzero"`
	Requested int64         `json:"requested,omitzero"`
	Spent     int64         `json:"spent,omitzero"`
	Held      int64         `json:"held,omitzero"`
}

func (*Shortfall) Describe(f AmountFormatter) string { panic(0) }

const ShortfallBudget ShortfallKind = "budget"
const ShortfallCommitted ShortfallKind = "committed"
const ShortfallExposure ShortfallKind = "exposure"

type ShortfallKind string

const ShortfallLimit ShortfallKind = "limit"
const ShortfallNoBudget ShortfallKind = "no_budget"
const ShortfallParent ShortfallKind = "parent"

type Spooled struct {
	Evidence Evidence `json:"evidence"`
	Outcome  Outcome  `json:"outcome,omitzero"`
}

func (Spooled) Type() Type { panic(0) }

type StepEnded struct {
	By     Actor  `json:"by"`
	Detail string `json:"detail,omitzero"`
	Reason Reason `json:"reason"`
}

func (StepEnded) Type() Type { panic(0) }

type Store struct {
	Kind     StoreKind `json:"kind"`
	Replicas int       `json:"replicas"`
	Sync     Sync      `json:"sync"`
}

const StoreEmbedded StoreKind = "embedded"
const StoreExternal StoreKind = "external"

type StoreKind string

type Stored struct {
	Entry
	Body   []byte
	SHA256 Digest
	Sizes  []int
}

func (*Stored) Encoded(i int) []byte { panic(0) }

type StoredAmounts struct {
}

func (StoredAmounts) Format(_ Unit, amount int64) string { panic(0) }
func (StoredAmounts) FormatLimit(l TaskLimit) string     { panic(0) }
func Swallowed(comment string) string                    { panic(0) }

type Sync string

const SyncAlways Sync = "always"
const SyncServer Sync = "server"
const SystemActor Actor = "_/ledger"
const SystemPrincipal Principal = "ledger"
const SystemTenant Tenant = "_"

type TaskAmended struct {
	Budgets   Amounts      `json:"budgets,omitempty"`
	ExpiresAt Instant      `json:"expires_at,omitzero"`
	Exposure  Amounts      `json:"exposure,omitempty"`
	Holders   []Actor      `json:"holders,omitempty"`
	Limits    *[]TaskLimit `json:"limits,omitzero"`
	Revision  int64        `json:"revision"`
	Zone      *Zone        `json:"zone,omitzero"`
}

func (TaskAmended) Type() Type { panic(0) }

type TaskClosed struct {
	Reason string `json:"reason,omitzero"`
}

func (TaskClosed) Type() Type { panic(0) }

type TaskID string

type TaskLimit struct {
	Approvals int        `json:"approvals,omitzero"`
	Approvers string     `json:"approvers,omitzero"`
	Max       int64      `json:"max"`
	Over      LimitOver  `json:"over,omitzero"`
	Per       LimitScope `json:"per,omitzero"`
	Unit      Unit       `json:"unit"`
	Window    Window     `json:"window"`
}

func (TaskLimit) DescribeExcess(task TaskID, used int64, f AmountFormatter) string { panic(0) }
func (TaskLimit) IsSoft() bool                                                     { panic(0) }
func (TaskLimit) SameCounter(other TaskLimit) bool                                 { panic(0) }
func (TaskLimit) SameUsage(other TaskLimit) bool                                   { panic(0) }
func (TaskLimit) String() string                                                   { panic(0) }

type TaskOpened struct {
	Budgets     Amounts     `json:"budgets"`
	ExpiresAt   Instant     `json:"expires_at"`
	ExpiresInMS int64       `json:"expires_in_ms,omitzero"`
	Exposure    Amounts     `json:"exposure,omitempty"`
	Holders     []Actor     `json:"holders"`
	Parent      TaskID      `json:"parent,omitzero"`
	Require     []Guarantee `json:"require,omitempty"`
	Limits      []TaskLimit `json:"limits,omitempty"`
	Zone        *Zone       `json:"zone,omitzero"`
}

func (TaskOpened) Type() Type { panic(0) }

type Tenant string

type Token struct {
	ExpiresAt Instant `json:"expires_at,omitzero"`
	ID        string  `json:"id"`
	SHA256    Digest  `json:"sha256"`
	User      Actor   `json:"user"`
}

func (Token) Expired(at Instant) bool { panic(0) }

type TokenAdded struct {
	Token Token `json:"token"`
}

func (TokenAdded) Type() Type      { panic(0) }
func TokenID(sha256 Digest) string { panic(0) }

type TokenRemoved struct {
	ID   string `json:"id"`
	User Actor  `json:"user"`
}

func (TokenRemoved) Type() Type { panic(0) }

type Type string

const TypeAccessChanged Type = "access-changed"
const TypeAccountPinned Type = "account-pinned"
const TypeAcknowledged Type = "acknowledged"
const TypeAdmissionRefused Type = "admission-refused"
const TypeAdmitted Type = "admitted"
const TypeAlreadySent Type = "already-sent"
const TypeApproved Type = "approved"
const TypeArchived Type = "archived"
const TypeClockConfirmed Type = "clock-confirmed"
const TypeCollected Type = "collected"
const TypeCompleted Type = "completed"
const TypeConfigApplied Type = "config-applied"
const TypeContradicted Type = "contradicted"
const TypeCorrected Type = "corrected"
const TypeCorroborated Type = "corroborated"
const TypeDispatched Type = "dispatched"
const TypeEvidenceUnapplied Type = "evidence-unapplied"
const TypeKeyChanged Type = "key-changed"
const TypeLedgerOpened Type = "ledger-opened"
const TypeLedgerRecovered Type = "ledger-recovered"
const TypeLimitsChanged Type = "limits-changed"
const TypeMarkForgotten Type = "mark-forgotten"
const TypeOperationRegistered Type = "operation-registered"
const TypeOperationRetired Type = "operation-retired"
const TypePasskeysChanged Type = "passkeys-changed"
const TypePaused Type = "paused"
const TypePermitted Type = "permitted"
const TypePolicyChanged Type = "policy-changed"
const TypePrepared Type = "prepared"
const TypeReconcileEnded Type = "reconcile-ended"
const TypeReconcileStarted Type = "reconcile-started"
const TypeRefused Type = "refused"
const TypeResumed Type = "resumed"
const TypeRetained Type = "retained"
const TypeRunCancelled Type = "run-cancelled"
const TypeRunFinished Type = "run-finished"
const TypeSettled Type = "settled"
const TypeSpooled Type = "spooled"
const TypeStepEnded Type = "step-ended"
const TypeTaskAmended Type = "task-amended"
const TypeTaskClosed Type = "task-closed"
const TypeTaskOpened Type = "task-opened"
const TypeTokenAdded Type = "token-added"
const TypeTokenRemoved Type = "token-removed"
const TypeUnknown Type = "unknown"

func Types() []Data { panic(0) }

type UnappliedCause string

const UnappliedCollected UnappliedCause = "collected"
const UnappliedShredded UnappliedCause = "shredded"

type Unit string

func UnixLines(text []byte) []byte { panic(0) }

type Unknown struct {
	AuditIncomplete bool         `json:"audit_incomplete,omitzero"`
	Evidence        *Evidence    `json:"evidence,omitzero"`
	Reason          Reason       `json:"reason"`
	Reservation     *Reservation `json:"reservation,omitzero"`
	SendEnded       bool         `json:"send_ended,omitzero"`
}

func (Unknown) Type() Type                 { panic(0) }
func UseCanonical(v any, use func([]byte)) { panic(0) }

type User struct {
	ID          string    `json:"user_id,omitzero"`
	Email       string    `json:"email,omitzero"`
	ExpiresAt   Instant   `json:"expires_at,omitzero"`
	FormerKey   string    `json:"former_key,omitzero"`
	FormerUntil Instant   `json:"former_until,omitzero"`
	Groups      []string  `json:"groups,omitempty"`
	Log         *bool     `json:"log,omitzero"`
	Operations  []string  `json:"operations,omitempty"`
	Principal   Principal `json:"principal"`
	PublicKey   string    `json:"public_key"`
	Role        Role      `json:"role"`
	Tenant      Tenant    `json:"tenant"`
}

func (User) Expired(at Instant) bool                 { panic(0) }
func (User) KeyNamed(name string, at Instant) string { panic(0) }
func (User) Identity() string                        { panic(0) }
func (User) ReadsLog() bool                          { panic(0) }
func ValidDigest(s string) bool                      { panic(0) }
func ValidToken(s string) bool                       { panic(0) }

type WebAuthn struct {
	AuthenticatorData string `json:"authenticator_data"`
	ClientDataJSON    string `json:"client_data_json"`
	CredentialID      string `json:"credential_id"`
	Signature         string `json:"signature"`
}

type Window string

func (Window) IsCalendar() bool                         { panic(0) }
func (Window) Rolling() (length time.Duration, ok bool) { panic(0) }

const WindowBuckets = 60
const WindowDay Window = "day"
const WindowHour Window = "hour"
const WindowMonth Window = "month"
const WindowWeek Window = "week"

func WithLookalike(message string, text string, line int) string { panic(0) }
func WithoutMark(text []byte) []byte                             { panic(0) }

const ZeroDigest Digest = "0000000000000000000000000000000000000000000000000000000000000000"

type Zone struct {
	Name    string       `json:"name"`
	Offsets []ZoneOffset `json:"offsets"`
}

func (*Zone) String() string { panic(0) }

type ZoneOffset struct {
	From    Instant `json:"from"`
	Seconds int64   `json:"seconds"`
}
