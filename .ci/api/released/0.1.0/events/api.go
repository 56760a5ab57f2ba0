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

type Admitted struct {
	Intent        Intent            `json:"intent"`
	PermitID      PermitID          `json:"permit_id"`
	Reservation   []ReservationLine `json:"reservation"`
	ReservationID ReservationID     `json:"reservation_id"`
}

func (Admitted) Type() Type { panic(0) }

type Amounts map[Unit]int64

const AttemptConclusive AttemptResult = "conclusive"

type AttemptID string

const AttemptInconclusive AttemptResult = "inconclusive"

type AttemptResult string

const AttemptSuperseded AttemptResult = "superseded"

type Auth struct {
	Source   string `json:"source"`
	Strength string `json:"strength"`
}

type Authorization struct {
	Approver        Actor    `json:"approver,omitzero"`
	CedarRequest    Raw      `json:"cedar_request"`
	Decision        string   `json:"decision"`
	Determining     []string `json:"determining"`
	Kind            string   `json:"kind"`
	PolicyRevision  int64    `json:"policy_revision"`
	PolicySHA256    Digest   `json:"policy_sha256"`
	StatementSHA256 Digest   `json:"statement_sha256,omitzero"`
	V               int      `json:"v"`
}

const AuthorizationApproval = "approval"
const AuthorizationPolicy = "policy"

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
	Resource         string         `json:"resource"`
	TaskID           TaskID         `json:"task_id"`
	V                int            `json:"v"`
}

func CanonicalOf(v any) (form Raw)         { panic(0) }
func Canonicalize(raw []byte) (Raw, error) { panic(0) }

type CausalID string

type Collected struct {
	Effects []EffectID `json:"effects"`
	Horizon Instant    `json:"horizon"`
}

func (Collected) Type() Type { panic(0) }

type Context struct {
	Auth        Auth      `json:"auth"`
	CausalID    CausalID  `json:"causal_id"`
	HostBinding string    `json:"host_binding,omitzero"`
	Principal   Principal `json:"principal"`
	Process     string    `json:"process,omitzero"`
	RunID       RunID     `json:"run_id"`
	Service     string    `json:"service,omitzero"`
	Session     string    `json:"session,omitzero"`
	Tenant      Tenant    `json:"tenant"`
	V           int       `json:"v"`
}

type Contradicted struct {
	Cost     Amounts  `json:"cost,omitempty"`
	Evidence Evidence `json:"evidence"`
	Outcome  Outcome  `json:"outcome"`
}

func (Contradicted) Type() Type { panic(0) }

type Data interface {
	Type() Type
	isData()
}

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
	At        Instant `json:"at,omitzero"`
	Detail    string  `json:"detail,omitzero"`
	Named     Raw     `json:"named,omitzero"`
	Reference string  `json:"reference,omitzero"`
	Rule      string  `json:"rule,omitzero"`
	SHA256    Digest  `json:"sha256,omitzero"`
	Source    string  `json:"source"`
	Status    int64   `json:"status,omitzero"`
	Who       Actor   `json:"who,omitzero"`
}

const Format = 1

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
	What string
	At   jsontext.Pointer
}

func (*InvalidJSON) Error() string        { panic(0) }
func (*InvalidJSON) Is(target error) bool { panic(0) }

type LedgerID string

type LedgerOpened struct {
	LedgerID         LedgerID    `json:"ledger_id"`
	Limits           Limits      `json:"limits"`
	Node             string      `json:"node"`
	Program          string      `json:"program"`
	StoreFingerprint Digest      `json:"store_fingerprint"`
	Writer           Incarnation `json:"writer"`
}

func (LedgerOpened) Type() Type { panic(0) }

type LedgerRecovered struct {
	From           string   `json:"from"`
	LastGood       Position `json:"last_good"`
	NewFingerprint Digest   `json:"new_fingerprint"`
	OldFingerprint Digest   `json:"old_fingerprint"`
}

func (LedgerRecovered) Type() Type { panic(0) }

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

const MaxAmount int64 = 9007199254740991
const MaxDepth = 64
const MaxID = 256

type Means string

const MeansAccepted Means = "accepted"
const MeansCompleted Means = "completed"

type Method string

const MethodQuery Method = "query"
const MethodResubmitSameKey Method = "resubmit_same_key"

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

func ParseInstant(s string) (Instant, error)   { panic(0) }
func ParsePosition(s string) (Position, error) { panic(0) }

type Permit struct {
	Authorization Authorization `json:"authorization"`
	BindingDigest Digest        `json:"binding_digest"`
	EffectID      EffectID      `json:"effect_id"`
	ExpiresAt     Instant       `json:"expires_at"`
	ID            PermitID      `json:"id"`
	MaxCost       Amounts       `json:"max_cost"`
	PublicKey     string        `json:"public_key,omitzero"`
	Signature     string        `json:"signature,omitzero"`
	Statement     string        `json:"statement,omitzero"`
	V             int           `json:"v"`
}

type PermitID string

type Permitted struct {
	Permit Permit `json:"permit"`
}

func (Permitted) Type() Type { panic(0) }

type PolicyChanged struct {
	Policy       string `json:"policy"`
	PolicySHA256 Digest `json:"policy_sha256"`
	Revision     int64  `json:"revision"`
}

func (PolicyChanged) Type() Type { panic(0) }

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
	Binding       Binding    `json:"binding"`
	BindingDigest Digest     `json:"binding_digest"`
	Context       Context    `json:"context"`
	Exposed       Raw        `json:"exposed,omitzero"`
	OnPermit      OnPermit   `json:"on_permit"`
	Payload       Raw        `json:"payload,omitzero"`
	PayloadRef    string     `json:"payload_ref,omitzero"`
	Preview       Raw        `json:"preview,omitzero"`
	Previewed     *Previewed `json:"previewed,omitzero"`
	RequestSHA256 Digest     `json:"request_sha256"`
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

type Reason string

const ReasonAdapterError Reason = "adapter_error"
const ReasonApprovalDenied Reason = "approval_denied"
const ReasonClassified Reason = "classified"
const ReasonContextMismatch Reason = "effect_context_mismatch"
const ReasonDispatcherLost Reason = "dispatcher_lost"
const ReasonExpired Reason = "expired"
const ReasonNotSent Reason = "not_sent"
const ReasonOperationRetired Reason = "operation_retired"
const ReasonOperatorEstablished Reason = "operator_established"
const ReasonPolicyDenied Reason = "policy_denied"
const ReasonReconciled Reason = "reconciled"
const ReasonResponseLost Reason = "response_lost"
const ReasonRevoked Reason = "revoked"
const ReasonRunCancelled Reason = "run_cancelled"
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
	AttemptID AttemptID     `json:"attempt_id"`
	Evidence  *Evidence     `json:"evidence,omitzero"`
	Result    AttemptResult `json:"result"`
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

type Refused struct {
	By        Actor  `json:"by,omitzero"`
	Detail    string `json:"detail,omitzero"`
	PublicKey string `json:"public_key,omitzero"`
	Reason    Reason `json:"reason"`
	Signature string `json:"signature,omitzero"`
	Statement string `json:"statement,omitzero"`
}

func (Refused) Type() Type { panic(0) }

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
	Signature       string    `json:"signature,omitzero"`
	Statement       string    `json:"statement,omitzero"`
}

func (Settled) Type() Type { panic(0) }

type Stored struct {
	Entry
	Body   []byte
	SHA256 Digest
	Sizes  []int
}

func (*Stored) Encoded(i int) []byte { panic(0) }

const SystemActor Actor = "_/ledger"
const SystemPrincipal Principal = "ledger"
const SystemTenant Tenant = "_"

type TaskClosed struct {
	Reason string `json:"reason,omitzero"`
}

func (TaskClosed) Type() Type { panic(0) }

type TaskID string

type TaskOpened struct {
	Budgets   Amounts `json:"budgets"`
	ExpiresAt Instant `json:"expires_at"`
	Exposure  Amounts `json:"exposure,omitempty"`
	Holders   []Actor `json:"holders"`
	Parent    TaskID  `json:"parent,omitzero"`
}

func (TaskOpened) Type() Type { panic(0) }

type Tenant string

type Type string

const TypeAccessChanged Type = "access-changed"
const TypeAcknowledged Type = "acknowledged"
const TypeAdmitted Type = "admitted"
const TypeCollected Type = "collected"
const TypeContradicted Type = "contradicted"
const TypeDispatched Type = "dispatched"
const TypeLedgerOpened Type = "ledger-opened"
const TypeLedgerRecovered Type = "ledger-recovered"
const TypeOperationRegistered Type = "operation-registered"
const TypeOperationRetired Type = "operation-retired"
const TypePermitted Type = "permitted"
const TypePolicyChanged Type = "policy-changed"
const TypePrepared Type = "prepared"
const TypeReconcileEnded Type = "reconcile-ended"
const TypeReconcileStarted Type = "reconcile-started"
const TypeRefused Type = "refused"
const TypeRunCancelled Type = "run-cancelled"
const TypeRunFinished Type = "run-finished"
const TypeSettled Type = "settled"
const TypeTaskClosed Type = "task-closed"
const TypeTaskOpened Type = "task-opened"
const TypeUnknown Type = "unknown"

func Types() []Data { panic(0) }

type Unit string

type Unknown struct {
	AuditIncomplete bool      `json:"audit_incomplete,omitzero"`
	Evidence        *Evidence `json:"evidence,omitzero"`
	Reason          Reason    `json:"reason"`
	SendEnded       bool      `json:"send_ended,omitzero"`
}

func (Unknown) Type() Type { panic(0) }

type User struct {
	Operations []string  `json:"operations,omitempty"`
	Principal  Principal `json:"principal"`
	PublicKey  string    `json:"public_key"`
	Role       Role      `json:"role"`
	Tenant     Tenant    `json:"tenant"`
}

func ValidDigest(s string) bool { panic(0) }
func ValidToken(s string) bool  { panic(0) }

const ZeroDigest Digest = "0000000000000000000000000000000000000000000000000000000000000000"
