package wire

import (
	events "github.com/effectd/effectd/events"
	reflect "reflect"
	time "time"
)

func APIPattern(v Verb) string { panic(0) }

const APIPrefix = "effects.api."

func APISubject(t events.Tenant, p events.Principal, v Verb) string { panic(0) }

type AbandonRequest struct {
	NodeEffect
	Detail string `json:"detail"`
}

type AccountPin struct {
	Email   string         `json:"email"`
	Account events.Account `json:"account"`
}

type Acknowledged struct {
	By     events.Actor   `json:"by"`
	Reason string         `json:"reason"`
	At     events.Instant `json:"at"`
}

type AdmitError struct {
	At        events.Instant    `json:"at,omitzero"`
	Code      Code              `json:"code"`
	Message   string            `json:"message"`
	Shortfall *events.Shortfall `json:"shortfall,omitzero"`
}

type AdmitRequest struct {
	EffectID      events.EffectID `json:"effect_id"`
	BindingDigest events.Digest   `json:"binding_digest"`
	SealedContext
}

type Advice string

func (Advice) Meaning() string { panic(0) }

const AdviceAccepted Advice = "accepted"
const AdviceAskOperator Advice = "ask_operator"
const AdviceCheckFirst Advice = "check_first"
const AdviceDone Advice = "done"
const AdviceNewStep Advice = "new_step"
const AdviceRepeat Advice = "repeat"
const AdviceRetry Advice = "retry"
const AdviceStop Advice = "stop"
const AdviceWait Advice = "wait"

type AliveReply struct {
	Node        string             `json:"node"`
	Incarnation events.Incarnation `json:"incarnation"`
}

func AllAdvice() []Advice { panic(0) }

const AnyApprover = "*"
const ApprovalInvalid Code = "approval_invalid"

type ApprovalRequest struct {
	EffectID  events.EffectID  `json:"effect_id,omitzero"`
	Statement string           `json:"statement"`
	Signature string           `json:"signature,omitzero"`
	PublicKey string           `json:"public_key,omitzero"`
	WebAuthn  *events.WebAuthn `json:"webauthn,omitzero"`
	Effects   *[]Stated        `json:"effects,omitzero"`
	Reason    string           `json:"reason,omitzero"`
}

type Archive struct {
	Enabled     bool            `json:"enabled"`
	Dir         string          `json:"dir,omitzero"`
	KeepMS      int64           `json:"keep_ms"`
	Reason      string          `json:"reason,omitzero"`
	Segments    int64           `json:"segments"`
	Bytes       int64           `json:"bytes"`
	Archived    uint64          `json:"archived"`
	FirstSeq    uint64          `json:"first_seq"`
	LastSeq     uint64          `json:"last_seq"`
	StreamBytes int64           `json:"stream_bytes"`
	Removed     uint64          `json:"removed,omitzero"`
	More        bool            `json:"more,omitzero"`
	Position    events.Position `json:"position"`
}

const ArchiveRun Verb = "archive.run"

type ArchiveRunRequest struct {
	KeepMS *int64 `json:"keep_ms,omitzero"`
}

const ArchiveStatus Verb = "archive.status"

type AskReply struct {
	Seq     uint64     `json:"seq"`
	Reply   events.Raw `json:"reply,omitzero"`
	Refusal *Error     `json:"refusal,omitzero"`
}

type AskRequest struct {
	V         int              `json:"v"`
	LedgerID  events.LedgerID  `json:"ledger_id"`
	Tenant    events.Tenant    `json:"tenant"`
	Principal events.Principal `json:"principal"`
	UserID    string           `json:"user_id"`
	Verb      Verb             `json:"verb"`
	Body      events.Raw       `json:"body"`
}

func AskedOf(subject string) (events.Tenant, events.OperationName, bool) { panic(0) }

type Attempt struct {
	AttemptID  events.AttemptID     `json:"attempt_id"`
	Method     events.Method        `json:"method"`
	Result     events.AttemptResult `json:"result,omitzero"`
	Deadline   events.Instant       `json:"deadline"`
	Evidence   *events.Evidence     `json:"evidence,omitzero"`
	Unanswered bool                 `json:"unanswered,omitzero"`
}

const AttemptInProgress Code = "attempt_in_progress"

type Authority struct {
	EffectID events.EffectID `json:"effect_id"`
	Stands   bool            `json:"stands"`
	Reason   events.Reason   `json:"reason,omitzero"`
	Claim    bool            `json:"claim"`
	Task     bool            `json:"task"`
	Run      bool            `json:"run"`
	Deadline events.Instant  `json:"deadline"`
	Position events.Position `json:"position"`
}

const AuthorityPattern = "effects.exec.*.*.authority"

type AuthorityRequest struct {
	EffectID events.EffectID `json:"effect_id"`
	Claim    string          `json:"claim"`
}

func AuthoritySubject(t events.Tenant, o events.OperationName) string       { panic(0) }
func Awaited(wait string) func(*Effect) bool                                { panic(0) }
func BearerToken(t events.Tenant, p events.Principal, secret string) string { panic(0) }

const BindingMismatch Code = "binding_mismatch"

type Budget struct {
	Max       int64 `json:"max"`
	Reserved  int64 `json:"reserved"`
	Spent     int64 `json:"spent"`
	Unknown   int64 `json:"unknown"`
	Available int64 `json:"available"`
}

type BudgetChange struct {
	Before int64 `json:"before"`
	After  int64 `json:"after"`
}

const BudgetExceeded Code = "budget_exceeded"
const ByDay Dimension = "day"
const ByMonth Dimension = "month"
const ByOperation Dimension = "operation"
const ByPrincipal Dimension = "principal"
const ByTask Dimension = "task"

func CallerOf(subject string) (events.Tenant, events.Principal, bool) { panic(0) }

const CapacityExhausted Code = "capacity_exhausted"

type Cause string

const CauseBehind Cause = "behind"
const CauseCopy Cause = "copy"
const CauseDamaged Cause = "damaged"
const CauseFork Cause = "fork"
const CauseGap Cause = "gap"
const CauseMarkUnreadable Cause = "mark_unreadable"
const CauseNewer Cause = "newer"
const CauseRestartNeeded Cause = "restart_needed"
const CauseRestoring Cause = "restoring"
const CauseTwin Cause = "twin"

type Change[T any] struct {
	Was *T `json:"was,omitzero"`
	Is  *T `json:"is,omitzero"`
}

type Changes struct {
	Items      []*Effect       `json:"items"`
	Cursor     string          `json:"cursor"`
	Incomplete bool            `json:"incomplete,omitzero"`
	Position   events.Position `json:"position"`
}

type ChangesRequest struct {
	After     string `json:"after,omitzero"`
	Limit     int64  `json:"limit,omitzero"`
	TimeoutMS int64  `json:"timeout_ms,omitzero"`
}

func CheckActor(field string, a events.Actor) *Error                { panic(0) }
func CheckAmount(field string, n int64) *Error                      { panic(0) }
func CheckAmounts(field string, amounts events.Amounts) *Error      { panic(0) }
func CheckID[S ~string](field string, id S) *Error                  { panic(0) }
func CheckLimits(limits []events.TaskLimit) *Error                  { panic(0) }
func CheckMS(field string, ms int64) *Error                         { panic(0) }
func CheckOneOf[S ~string](field string, word S, words ...S) *Error { panic(0) }
func CheckOptionalID[S ~string](field string, id S) *Error          { panic(0) }
func CheckOptionalTime(field string, text string) *Error            { panic(0) }
func CheckOptionalToken[S ~string](field string, token S) *Error    { panic(0) }
func CheckPosition(field string, text string) *Error                { panic(0) }
func CheckTime(field string, text string) *Error                    { panic(0) }
func CheckToken[S ~string](field string, token S) *Error            { panic(0) }

type ClaimRequest struct {
	NodeEffect
	Dispatcher       events.Dispatcher `json:"dispatcher"`
	NonceSHA256      events.Digest     `json:"nonce_sha256"`
	DeadlineMS       int64             `json:"deadline_ms"`
	CredentialSHA256 events.Digest     `json:"credential_sha256,omitzero"`
}

type ClockReply struct {
	Time          events.Instant `json:"time"`
	ClockTrusted  bool           `json:"clock_trusted"`
	ClockOffsetMS int64          `json:"clock_offset_ms,omitzero"`
}

const ClockUntrusted Code = "clock_untrusted"

type Code string

func (Code) Status() int  { panic(0) }
func Codes() map[Code]int { panic(0) }

type Collectable struct {
	By      events.Instant `json:"by"`
	Records int64          `json:"records"`
}

const CommitUnknown Code = "commit_unknown"

type Completion struct {
	Outcome     events.Outcome  `json:"outcome"`
	Reason      events.Reason   `json:"reason"`
	Evidence    events.Evidence `json:"evidence"`
	Cost        events.Amounts  `json:"cost"`
	Released    events.Amounts  `json:"released,omitempty"`
	CostInvalid bool            `json:"cost_invalid,omitzero"`
	ProviderRef string          `json:"provider_ref,omitzero"`
	At          events.Instant  `json:"at"`
}

const ConditionUnmet Code = "condition_unmet"

type ConfigChange struct {
	Revision int64 `json:"revision"`
	Users    int64 `json:"users,omitzero"`
	Policy   int64 `json:"policy,omitzero"`
	Limits   int64 `json:"limits,omitzero"`
}

type Consistency struct {
	Head       string   `json:"head"`
	Size       int64    `json:"size"`
	Hashes     []string `json:"hashes"`
	Successors []string `json:"successors,omitempty"`
}

type ConsistencyRequest struct {
	Size int64 `json:"size,omitzero"`
}

type CorrectRequest struct {
	EffectID       events.EffectID  `json:"effect_id"`
	Cost           events.Amounts   `json:"cost"`
	ReleaseKey     bool             `json:"release_key,omitzero"`
	JobFinished    bool             `json:"job_finished,omitzero"`
	Evidence       events.Raw       `json:"evidence"`
	Statement      string           `json:"statement,omitzero"`
	Signature      string           `json:"signature,omitzero"`
	PublicKey      string           `json:"public_key,omitzero"`
	WebAuthn       *events.WebAuthn `json:"webauthn,omitzero"`
	UnchangedSince string           `json:"unchanged_since,omitzero"`
}

type Correction struct {
	Number      int             `json:"number"`
	Cost        events.Amounts  `json:"cost"`
	ReleaseKey  bool            `json:"release_key,omitzero"`
	JobFinished bool            `json:"job_finished,omitzero"`
	By          events.Actor    `json:"by"`
	Evidence    events.Evidence `json:"evidence"`
	At          events.Instant  `json:"at"`
}

const CostUnbounded Code = "cost_unbounded"
const CrossAccountPrefix = "_R_."

type Currency struct {
	Code     string `json:"currency"`
	Exponent int    `json:"exponent"`
}

type Damage struct {
	Seq    uint64 `json:"seq"`
	Reason string `json:"reason"`
}

type Decided struct {
	*Effect
	Error *Error `json:"error,omitzero"`
}

type DecisionReply struct {
	Claimed  bool            `json:"claimed"`
	Repeat   bool            `json:"repeat"`
	EffectID events.EffectID `json:"effect_id,omitzero"`
	Seq      uint64          `json:"seq"`
	SHA256   events.Digest   `json:"sha256"`
	At       events.Instant  `json:"at"`
	Refusal  *Error          `json:"refusal,omitzero"`
}

type Decisions struct {
	Items []Decided `json:"items"`
}

func Decode[T any](raw []byte) (T, *Error) { panic(0) }

const DefaultWait time.Duration = 4000000000

type Denial struct {
	V          int               `json:"v"`
	Time       events.Instant    `json:"time"`
	Tenant     events.Tenant     `json:"tenant"`
	Principal  events.Principal  `json:"principal"`
	Verb       Verb              `json:"verb"`
	Code       Code              `json:"code"`
	Field      string            `json:"field,omitzero"`
	Message    string            `json:"message"`
	EffectID   events.EffectID   `json:"effect_id,omitzero"`
	RequestSeq uint64            `json:"request_seq,omitzero"`
	RunID      events.RunID      `json:"run_id,omitzero"`
	CausalID   events.CausalID   `json:"causal_id,omitzero"`
	QueuedAt   events.Instant    `json:"queued_at,omitzero"`
	RetryOf    events.EffectID   `json:"retry_of,omitzero"`
	Advice     Advice            `json:"advice,omitzero"`
	Shortfall  *events.Shortfall `json:"shortfall,omitzero"`
}

type DenialListRequest struct {
	Limit  int64  `json:"limit,omitzero"`
	Cursor string `json:"cursor,omitzero"`
}

const DenialStream = "EFFECT_DENIALS"
const DenialsRead Verb = "denial.list"
const DeniedPrefix = "effects.denied."

func DeniedSubject(t events.Tenant, c Code) string { panic(0) }

type Difference struct {
	From       Instance                      `json:"from"`
	To         Instance                      `json:"to"`
	Damage     *Damage                       `json:"damage,omitzero"`
	Policy     *Change[events.PolicyChanged] `json:"policy,omitzero"`
	Users      []Change[events.User]         `json:"users"`
	Operations []Change[Operation]           `json:"operations"`
	Tasks      []Change[TenantTask]          `json:"tasks"`
	Pauses     []Change[Pause]               `json:"pauses,omitempty"`
	Runs       []Change[TenantRun]           `json:"runs"`
	Effects    []Change[Effect]              `json:"effects"`
}

type Dimension string

type Duplicate struct {
	EffectID   events.EffectID  `json:"effect_id"`
	Principal  events.Principal `json:"principal"`
	State      State            `json:"state,omitzero"`
	Collected  bool             `json:"collected,omitzero"`
	Unsettled  bool             `json:"unsettled"`
	Others     int              `json:"others,omitzero"`
	Approvable bool             `json:"approvable"`
	Effect     *Effect          `json:"effect,omitzero"`
	Exposed    events.Raw       `json:"exposed,omitzero"`
}

const DuplicateEffect Code = "duplicate_effect"

type EarlierCall struct {
	EffectID  events.EffectID      `json:"effect_id"`
	Operation events.OperationName `json:"operation"`
	At        events.Instant       `json:"at"`
	State     State                `json:"state,omitzero"`
	Exposed   events.Raw           `json:"exposed,omitzero"`
}

func (EarlierCall) Describe() string { panic(0) }

type EarlierDenial struct {
	EffectID events.EffectID `json:"effect_id"`
	By       events.Actor    `json:"by"`
	At       events.Instant  `json:"at"`
	Reason   string          `json:"reason,omitzero"`
	Exposed  events.Raw      `json:"exposed,omitzero"`
}

type Effect struct {
	EffectID           events.EffectID          `json:"effect_id"`
	State              State                    `json:"state"`
	Advice             Advice                   `json:"advice,omitzero"`
	Operation          events.OperationName     `json:"operation,omitzero"`
	Version            int64                    `json:"version,omitzero"`
	Tenant             events.Tenant            `json:"tenant,omitzero"`
	Principal          events.Principal         `json:"principal,omitzero"`
	TaskID             events.TaskID            `json:"task_id,omitzero"`
	RunID              events.RunID             `json:"run_id,omitzero"`
	CausalID           events.CausalID          `json:"causal_id,omitzero"`
	Subject            string                   `json:"subject,omitzero"`
	TokenID            string                   `json:"token_id,omitzero"`
	Resource           string                   `json:"resource,omitzero"`
	BindingDigest      events.Digest            `json:"binding_digest,omitzero"`
	IntentSHA256       events.Digest            `json:"intent_sha256,omitzero"`
	IdempotencyKey     events.IdempotencyKey    `json:"idempotency_key,omitzero"`
	BusinessKey        string                   `json:"business_key,omitzero"`
	DuplicateOf        events.EffectID          `json:"duplicate_of,omitzero"`
	Tool               string                   `json:"tool,omitzero"`
	Guarded            bool                     `json:"guarded,omitzero"`
	AlreadySent        bool                     `json:"already_sent,omitzero"`
	Refusal            *events.Refusal          `json:"refusal,omitzero"`
	KeySent            string                   `json:"key_sent,omitzero"`
	Permit             *Permit                  `json:"permit,omitzero"`
	ApprovalURL        string                   `json:"approval_url,omitzero"`
	BlockedBy          *AdmitError              `json:"blocked_by,omitzero"`
	MaxCost            events.Amounts           `json:"max_cost,omitempty"`
	Require            []events.Guarantee       `json:"require,omitempty"`
	Reservation        []events.ReservationLine `json:"reservation"`
	Preview            events.Raw               `json:"preview,omitzero"`
	Previewed          *events.Previewed        `json:"previewed,omitzero"`
	Receipt            *events.Receipt          `json:"receipt,omitzero"`
	Outcome            events.Outcome           `json:"outcome,omitzero"`
	Means              events.Means             `json:"means,omitzero"`
	Reason             events.Reason            `json:"reason,omitzero"`
	Detail             string                   `json:"detail,omitzero"`
	Evidence           *events.Evidence         `json:"evidence,omitzero"`
	ProviderRef        string                   `json:"provider_ref,omitzero"`
	Result             events.Raw               `json:"result,omitzero"`
	Retryable          bool                     `json:"retryable,omitzero"`
	Resubmittable      bool                     `json:"resubmittable,omitzero"`
	StepInDoubt        bool                     `json:"step_in_doubt,omitzero"`
	Undone             bool                     `json:"undone,omitzero"`
	StepEnded          *StepEnded               `json:"step_ended,omitzero"`
	NotDone            *NotDone                 `json:"not_done,omitzero"`
	RetryAfterMS       int64                    `json:"retry_after_ms,omitzero"`
	RetryNumber        int                      `json:"retry_number,omitzero"`
	LatestAttempt      events.EffectID          `json:"latest_attempt,omitzero"`
	Request            *RequestStatus           `json:"request,omitzero"`
	HeldBy             HeldBy                   `json:"held_by,omitzero"`
	HeldUntil          events.Instant           `json:"held_until,omitzero"`
	HeldDetail         string                   `json:"held_detail,omitzero"`
	Cost               events.Amounts           `json:"cost,omitempty"`
	Charged            events.Amounts           `json:"charged,omitempty"`
	Overrun            events.Amounts           `json:"overrun,omitempty"`
	CostInvalid        bool                     `json:"cost_invalid,omitzero"`
	Late               bool                     `json:"late,omitzero"`
	AuditIncomplete    bool                     `json:"audit_incomplete,omitzero"`
	Unknown            *Unknown                 `json:"unknown,omitzero"`
	Attempts           []Attempt                `json:"attempts"`
	Acknowledged       *Acknowledged            `json:"acknowledged,omitzero"`
	Completion         *Completion              `json:"completion,omitzero"`
	Contradicted       []events.Contradicted    `json:"contradicted,omitempty"`
	ContradictionsOpen int                      `json:"contradictions_open,omitzero"`
	Corrections        []Correction             `json:"corrections,omitempty"`
	LateJob            bool                     `json:"late_job,omitzero"`
	Unapplied          *Unapplied               `json:"unapplied,omitzero"`
	AdmitError         *AdmitError              `json:"admit_error,omitzero"`
	CreatedAt          events.Instant           `json:"created_at,omitzero"`
	SentAt             events.Instant           `json:"sent_at,omitzero"`
	UpdatedAt          events.Instant           `json:"updated_at,omitzero"`
	ExpiresAt          events.Instant           `json:"expires_at,omitzero"`
	IdempotencyUntil   events.Instant           `json:"idempotency_until,omitzero"`
	Position           events.Position          `json:"position"`
	Repeat             bool                     `json:"repeat"`
}

func (*Effect) RequestError() *Error         { panic(0) }
func (*Effect) FinalOutcome() events.Outcome { panic(0) }
func (*Effect) ApprovedBy() []events.Actor   { panic(0) }
func (*Effect) AdviceOrFallback() Advice     { panic(0) }
func (*Effect) CurrentCost() events.Amounts  { panic(0) }
func (*Effect) HasCost() bool                { panic(0) }
func (*Effect) Caveat() string               { panic(0) }
func (*Effect) Next() string                 { panic(0) }
func (*Effect) IsSettleable() bool           { panic(0) }
func (*Effect) IsCorrectable() bool          { panic(0) }
func (*Effect) RefusalError() *Error         { panic(0) }

const EffectAcknowledge Verb = "effect.acknowledge"
const EffectAdmit Verb = "effect.admit"
const EffectChanges Verb = "effect.changes"
const EffectContextMismatch Code = "effect_context_mismatch"
const EffectCorrect Verb = "effect.correct"

type EffectFilter struct {
	RunID        events.RunID     `json:"run_id,omitzero"`
	Resource     string           `json:"resource,omitzero"`
	Outcome      events.Outcome   `json:"outcome,omitzero"`
	Reason       events.Reason    `json:"reason,omitzero"`
	Principal    events.Principal `json:"principal,omitzero"`
	Subject      string           `json:"subject,omitzero"`
	TokenID      string           `json:"token_id,omitzero"`
	Contradicted bool             `json:"contradicted,omitzero"`
	NotDone      bool             `json:"not_done,omitzero"`
	Dropped      bool             `json:"dropped,omitzero"`
	ApprovedBy   events.Principal `json:"approved_by,omitzero"`
	MinCost      *events.Amounts  `json:"min_cost,omitzero"`
}

func (*EffectFilter) Matches(x *Effect) bool { panic(0) }
func (*EffectFilter) SelectsNotDone() bool   { panic(0) }

const EffectGet Verb = "effect.get"
const EffectHistory Verb = "effect.history"
const EffectList Verb = "effect.list"
const EffectPrepare Verb = "effect.prepare"

type EffectReasonRequest struct {
	EffectID events.EffectID `json:"effect_id"`
	Reason   string          `json:"reason,omitzero"`
}

const EffectReconcile Verb = "effect.reconcile"
const EffectResponse Verb = "effect.response"
const EffectSettle Verb = "effect.settle"
const EffectSubmit Verb = "effect.submit"
const EffectWithdraw Verb = "effect.withdraw"

type EmptyRequest struct {
}

type EnterRequest struct {
	V          int               `json:"v"`
	LedgerID   events.LedgerID   `json:"ledger_id"`
	Dispatcher events.Dispatcher `json:"dispatcher"`
	Program    string            `json:"program"`
}

type Error struct {
	Code         Code              `json:"code"`
	Message      string            `json:"message"`
	Field        string            `json:"field,omitzero"`
	Effect       *Effect           `json:"effect,omitzero"`
	Limit        *LimitStatus      `json:"limit,omitzero"`
	RetryAfterMS int64             `json:"retry_after_ms,omitzero"`
	Request      *RequestStatus    `json:"request,omitzero"`
	Shortfall    *events.Shortfall `json:"shortfall,omitzero"`
}

func (*Error) Error() string { panic(0) }

type ErrorReply struct {
	Error *Error `json:"error"`
}

func Errorf(code Code, message string) *Error { panic(0) }

const ExecPrefix = "effects.exec."
const ExecQueue = "executors"

type ExecReply struct {
	EffectID events.EffectID `json:"effect_id"`
	Status   int64           `json:"status"`
	Result   events.Raw      `json:"result,omitzero"`
}

type ExecRequest struct {
	V              int                   `json:"v"`
	EffectID       events.EffectID       `json:"effect_id"`
	IdempotencyKey events.IdempotencyKey `json:"idempotency_key"`
	Deadline       events.Instant        `json:"deadline"`
	Payload        events.Raw            `json:"payload"`
	Context        events.Context        `json:"context"`
	Binding        events.Binding        `json:"binding"`
	Claim          string                `json:"claim,omitzero"`
}

func ExecSubject(t events.Tenant, o events.OperationName) string { panic(0) }

const ExecutorAuthority Verb = "executor.authority"
const Expired Code = "expired"
const ExposureExceeded Code = "exposure_exceeded"

type Feed struct {
	Epoch  string `json:"epoch,omitzero"`
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
	Behind uint64 `json:"behind"`
	Reason string `json:"reason,omitzero"`
}

const FeedPrefix = "effects.event."
const FeedStream = "EFFECT_FEED"

func FeedSubject(e *events.Event) string                        { panic(0) }
func FieldError(code Code, field string, message string) *Error { panic(0) }

type Finding struct {
	ID       string   `json:"id"`
	Severity Severity `json:"severity"`
	Message  string   `json:"message"`
	Remedy   string   `json:"remedy,omitzero"`
	Node     string   `json:"node,omitzero"`
}

const Forbidden Code = "forbidden"

type Gap struct {
	From        events.Instant `json:"from"`
	ConfirmedAt events.Instant `json:"confirmed_at,omitzero"`
}

type GetRequest struct {
	EffectID       events.EffectID `json:"effect_id,omitzero"`
	RunID          events.RunID    `json:"run_id,omitzero"`
	CausalID       events.CausalID `json:"causal_id,omitzero"`
	IntentSHA256   events.Digest   `json:"intent_sha256,omitzero"`
	IdempotencyKey string          `json:"idempotency_key,omitzero"`
	Wait           string          `json:"wait,omitzero"`
	TimeoutMS      int64           `json:"timeout_ms,omitzero"`
	MinPosition    string          `json:"min_position,omitzero"`
}

const GuardAllowedOperation events.OperationName = "guard-allowed"
const GuardOperation events.OperationName = "guard"

func GuardSubject(t events.Tenant, o events.OperationName, id events.EffectID) string { panic(0) }

type GuardedCall struct {
	Server          string        `json:"server"`
	Tool            string        `json:"tool"`
	Arguments       string        `json:"arguments,omitzero"`
	ArgumentsSHA256 events.Digest `json:"arguments_sha256"`
	Directory       string        `json:"directory"`
	URL             string        `json:"url,omitzero"`
	Roots           []string      `json:"roots,omitempty"`
	Session         string        `json:"session"`
}

const HTTPHeaderError = "Effectd-Error"
const HTTPPrefix = "/v1/"

type HandOver struct {
	From  events.Incarnation `json:"from"`
	To    events.Incarnation `json:"to,omitzero"`
	Taken []int64            `json:"taken,omitempty"`
}

const HeadStream = "EFFECT_HEADS"
const HeadSubject = "effects.head"
const HeaderError = "Nats-Service-Error"
const HeaderErrorCode = "Nats-Service-Error-Code"

type Heads struct {
	Signing  bool            `json:"signing"`
	Reason   string          `json:"reason,omitzero"`
	Key      string          `json:"key,omitzero"`
	Size     int64           `json:"size,omitzero"`
	Position events.Position `json:"position"`
	Time     events.Instant  `json:"time,omitzero"`
}

type Held struct {
	Operation events.OperationName `json:"operation"`
	HeldBy    HeldBy               `json:"held_by"`
	Effects   int64                `json:"effects"`
	Until     events.Instant       `json:"until,omitzero"`
	Detail    string               `json:"detail,omitzero"`
}

type HeldBy string

const HeldByConcurrency HeldBy = "concurrency"
const HeldByFailing HeldBy = "failing"
const HeldByPause HeldBy = "paused"
const HeldByRate HeldBy = "rate"
const HeldByRetryAfter HeldBy = "retry_after"
const HeldByUnreachable HeldBy = "unreachable"

type History = List[HistoryItem]

type HistoryItem struct {
	Position events.Position `json:"position"`
	Event    events.Raw      `json:"event"`
	Redacted bool            `json:"redacted,omitzero"`
}

func (HistoryItem) Open() (events.Event, error) { panic(0) }

type HistoryRequest struct {
	EffectID    events.EffectID `json:"effect_id"`
	Cursor      string          `json:"cursor,omitzero"`
	MinPosition string          `json:"min_position,omitzero"`
}

type Holding struct {
	Principal events.Principal     `json:"principal,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Records   int64                `json:"records"`
	Bytes     int64                `json:"bytes"`
	Open      int64                `json:"open"`
	Protected int64                `json:"protected"`
}

const IdempotencyWindowExpired Code = "idempotency_window_expired"
const IllegalTransition Code = "illegal_transition"

func Inbox(t events.Tenant, p events.Principal) string { panic(0) }

const InboxPrefix = "_INBOX."

type Included struct {
	Position    events.Position `json:"position"`
	SHA256      events.Digest   `json:"sha256"`
	EntrySHA256 events.Digest   `json:"entry_sha256"`
	EntryTime   events.Instant  `json:"entry_time"`
	Leaf        int64           `json:"leaf"`
	Hashes      []string        `json:"hashes"`
}

type Inclusion struct {
	V          int             `json:"v"`
	LedgerID   events.LedgerID `json:"ledger_id"`
	EffectID   events.EffectID `json:"effect_id"`
	Key        string          `json:"key"`
	Head       string          `json:"head"`
	Successors []string        `json:"successors,omitempty"`
	Complete   bool            `json:"complete,omitzero"`
	Receipt    *events.Receipt `json:"receipt,omitzero"`
	Events     []Included      `json:"events"`
	Signature  string          `json:"signature,omitzero"`
}

func (Inclusion) Digest() events.Digest { panic(0) }

const InclusionDocument = "inclusion"

type InclusionRequest struct {
	EffectID  events.EffectID `json:"effect_id"`
	Receipt   bool            `json:"receipt,omitzero"`
	TimeoutMS int64           `json:"timeout_ms,omitzero"`
	Limit     int64           `json:"limit,omitzero"`
	Offset    int64           `json:"offset,omitzero"`
	Head      string          `json:"head,omitzero"`
}

const InputSchemaViolation Code = "input_schema_violation"

type Instance struct {
	Position events.Position `json:"position"`
	Time     events.Instant  `json:"time,omitzero"`
	Digest   events.Digest   `json:"digest"`
}

type Intake struct {
	Serving        bool   `json:"serving"`
	Reason         string `json:"reason,omitzero"`
	Waiting        uint64 `json:"waiting"`
	DenialsDropped uint64 `json:"denials_dropped"`
}

const InvalidPayload Code = "invalid_payload"
const InvalidRequest Code = "invalid_request"
const LedgerConfirm Verb = "ledger.confirm-clock"
const LedgerPause Verb = "ledger.pause"
const LedgerReport Verb = "ledger.report"
const LedgerResume Verb = "ledger.resume"
const LedgerStatus Verb = "ledger.status"
const LedgerUnavailable Code = "ledger_unavailable"
const LedgerUntrusted Code = "ledger_untrusted"
const LedgerUpgrade Verb = "ledger.upgrade"
const LedgerUsage Verb = "ledger.usage"
const LimitExceeded Code = "limit_exceeded"

type LimitStatus struct {
	events.TaskLimit
	TaskID events.TaskID `json:"task_id"`
	*LimitUse
}

type LimitUse struct {
	Used      int64          `json:"used"`
	Held      int64          `json:"held"`
	Available int64          `json:"available"`
	ResetsAt  events.Instant `json:"resets_at,omitzero"`
}

type List[T any] struct {
	Items    []T             `json:"items"`
	Cursor   string          `json:"cursor,omitzero"`
	Position events.Position `json:"position"`
}

type ListRequest struct {
	State     string               `json:"state,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	TaskID    events.TaskID        `json:"task_id,omitzero"`
	Subtasks  bool                 `json:"subtasks,omitzero"`
	EffectFilter
	Search      string `json:"search,omitzero"`
	Since       string `json:"since,omitzero"`
	Until       string `json:"until,omitzero"`
	Limit       int64  `json:"limit,omitzero"`
	Cursor      string `json:"cursor,omitzero"`
	MinPosition string `json:"min_position,omitzero"`
}

type LogPage struct {
	Items []events.Raw `json:"items"`
}

const LogRead Verb = "log.read"

type LogReadRequest struct {
	From  int64 `json:"from"`
	Limit int64 `json:"limit,omitzero"`
}

const LogStream = "EFFECTS"
const LogSubject = "effects.log"

type MarkStatus struct {
	Name     string `json:"name"`
	Node     string `json:"node,omitzero"`
	Location string `json:"location,omitzero"`
	Seq      uint64 `json:"seq"`
	AgeMS    int64  `json:"age_ms"`
}

const MaxHTTPBody = 2097152
const MaxKeepMS = 3153600000000
const MaxMS int64 = 9223372036854
const MaxReportRows = 5000
const MaxWait time.Duration = 600000000000
const MethodNotAllowed Code = "method_not_allowed"

func NameOf(t events.Tenant, p events.Principal) string { panic(0) }
func NewError(code Code, message string) *Error         { panic(0) }

const NoResponse Code = "no_response"

func NoSuchEffect() *Error           { panic(0) }
func NoSuchRun() *Error              { panic(0) }
func NoSuchTask(field string) *Error { panic(0) }

const NodeAbandon NodeVerb = "abandon"
const NodeAlive NodeVerb = "alive"
const NodeAsk NodeVerb = "ask"

type NodeBeat struct {
	Node        string             `json:"node"`
	Incarnation events.Incarnation `json:"incarnation"`
	Leaving     bool               `json:"leaving,omitzero"`
	Taken       []int64            `json:"taken,omitempty"`
	Answered    []int64            `json:"answered,omitempty"`
}

const NodeBeatVerb NodeVerb = "beat"
const NodeCede NodeVerb = "cede"
const NodeClaim NodeVerb = "claim"

type NodeEffect struct {
	V            int             `json:"v"`
	LedgerID     events.LedgerID `json:"ledger_id"`
	EffectID     events.EffectID `json:"effect_id"`
	IntentSHA256 events.Digest   `json:"intent_sha256"`
}

const NodeEnter NodeVerb = "enter"
const NodeHandOver NodeVerb = "hand-over"
const NodePrefix = "effects.node."
const NodePropose NodeVerb = "propose"
const NodeResult NodeVerb = "result"

type NodeStatus struct {
	Node      string `json:"node"`
	Reporting bool   `json:"reporting"`
	Program   string `json:"program,omitzero"`
	Leader    bool   `json:"leader,omitzero"`
	Ready     bool   `json:"ready,omitzero"`
}

func NodeSubject(l events.LedgerID, v NodeVerb) string { panic(0) }

const NodeUnapplied NodeVerb = "unapplied"

type NodeVerb string

func NodeVerbs() []NodeVerb { panic(0) }

const NodeWebhook NodeVerb = "webhook"
const NotDispatching Code = "not_dispatching"

type NotDone struct {
	Reason    events.Reason  `json:"reason"`
	Since     events.Instant `json:"since"`
	Dropped   bool           `json:"dropped,omitzero"`
	Collected bool           `json:"collected,omitzero"`
}

const NotDoneFailed events.Reason = "failed"
const NotDoneKeyReleased events.Reason = "key_released"

func NotEligible(quorums []Quorum) *Error { panic(0) }
func NotInTable() *Error                  { panic(0) }

type Operation struct {
	Name           events.OperationName   `json:"name"`
	Version        int64                  `json:"version"`
	Digest         events.Digest          `json:"digest"`
	Description    string                 `json:"description,omitzero"`
	Adapter        string                 `json:"adapter"`
	Retired        bool                   `json:"retired,omitzero"`
	Input          events.Raw             `json:"input,omitzero"`
	Units          []events.Unit          `json:"units"`
	Exposes        []string               `json:"exposes,omitzero"`
	Cost           map[events.Unit]string `json:"cost,omitempty"`
	Outcomes       bool                   `json:"outcomes,omitzero"`
	Supports       map[string]bool        `json:"supports"`
	Unique         *Unique                `json:"unique,omitzero"`
	ReadOnly       bool                   `json:"read_only,omitzero"`
	ReturnResponse bool                   `json:"return_response,omitzero"`
	Refused        bool                   `json:"refused,omitzero"`
	Until          events.Instant         `json:"until,omitzero"`
	Wrapped        *Wrapped               `json:"wrapped,omitzero"`
}

const OperationList Verb = "operation.list"

type OperationListRequest struct {
	Limit  int64  `json:"limit,omitzero"`
	Cursor string `json:"cursor,omitzero"`
	Server string `json:"server,omitzero"`
}

const OperationRetired Code = "operation_retired"

type OperatorEvidence struct {
	Who       string
	Source    string
	Reference string
	Audit     map[string]string
	Cleanup   []string
}

func (OperatorEvidence) Document() events.Raw { panic(0) }

type Otherwise struct {
	Position events.Position `json:"position"`
	Logged   Verdict         `json:"logged"`
	Revision int64           `json:"revision"`
	Other    Verdict         `json:"other"`
	Effect   *Effect         `json:"effect"`
}

const OutcomeMismatch Code = "outcome_mismatch"

type PasskeyChange struct {
	User   events.Actor    `json:"user"`
	UserID string          `json:"user_id,omitzero"`
	Add    *events.Passkey `json:"add,omitzero"`
	Remove string          `json:"remove,omitzero"`
}

type Passport struct {
	V      int           `json:"v"`
	Events []HistoryItem `json:"events"`
	Proof  Inclusion     `json:"proof"`
}

type Pause struct {
	Tenant events.Tenant `json:"tenant"`
	PauseScope
	Reason       string         `json:"reason"`
	By           events.Actor   `json:"by"`
	Since        events.Instant `json:"since"`
	AfterUnknown int64          `json:"after_unknown,omitzero"`
}

type PauseReply struct {
	Pauses   []Pause         `json:"pauses"`
	Position events.Position `json:"position"`
	Repeat   bool            `json:"repeat"`
}

type PauseRequest struct {
	PauseScope
	Reason string `json:"reason,omitzero"`
}

type PauseScope struct {
	Operation events.OperationName `json:"operation,omitzero"`
	TaskID    events.TaskID        `json:"task_id,omitzero"`
	Principal events.Principal     `json:"principal,omitzero"`
}

func (PauseScope) Selector() (kind string, name string) { panic(0) }
func (PauseScope) Describe() string                     { panic(0) }

const Paused Code = "paused"
const PayloadPrefix = "effects.payload."
const PayloadShred Verb = "payload.shred"
const PayloadStream = "EFFECT_PAYLOADS"

func PayloadSubject(t events.Tenant, sha events.Digest) string { panic(0) }

type Payloads struct {
	Reason string `json:"reason,omitzero"`
	Count  int64  `json:"count"`
	Bytes  int64  `json:"bytes"`
	Max    int64  `json:"max"`
}

type Pending struct {
	EffectID      events.EffectID              `json:"effect_id"`
	Operation     events.OperationName         `json:"operation"`
	Resource      string                       `json:"resource"`
	Principal     events.Principal             `json:"principal"`
	Subject       string                       `json:"subject,omitzero"`
	Exposed       events.Raw                   `json:"exposed"`
	BusinessKey   string                       `json:"business_key,omitzero"`
	Denied        *EarlierDenial               `json:"denied,omitzero"`
	Duplicate     *Duplicate                   `json:"duplicate,omitzero"`
	Tool          string                       `json:"tool,omitzero"`
	Guarded       bool                         `json:"guarded,omitzero"`
	Directory     string                       `json:"directory,omitzero"`
	Earlier       []EarlierCall                `json:"earlier,omitempty"`
	Lifts         *events.Lifts                `json:"lifts,omitzero"`
	Limits        []LimitStatus                `json:"limits,omitempty"`
	References    []Referenced                 `json:"references,omitempty"`
	Preview       events.Raw                   `json:"preview,omitzero"`
	Previewed     *events.Previewed            `json:"previewed,omitzero"`
	Reason        string                       `json:"reason"`
	Budget        map[events.Unit]BudgetChange `json:"budget"`
	ExpiresAt     events.Instant               `json:"expires_at"`
	Statement     string                       `json:"statement"`
	DenyStatement string                       `json:"deny_statement"`
	Approvals     []events.Actor               `json:"approvals,omitempty"`
	Needed        int                          `json:"needed,omitzero"`
	Quorums       []Quorum                     `json:"quorums,omitempty"`
	Signed        bool                         `json:"signed,omitzero"`
	BlockedBy     *AdmitError                  `json:"blocked_by,omitzero"`
	PermitMS      int64                        `json:"permit_ms,omitzero"`
}

type PendingList struct {
	Pending  []Pending       `json:"pending"`
	Cursor   string          `json:"cursor,omitzero"`
	Position events.Position `json:"position"`
}

type PendingRequest struct {
	EffectID    events.EffectID `json:"effect_id,omitzero"`
	Limit       int64           `json:"limit,omitzero"`
	Cursor      string          `json:"cursor,omitzero"`
	MinPosition string          `json:"min_position,omitzero"`
}

type Permit struct {
	State     PermitState     `json:"state"`
	ID        events.PermitID `json:"id,omitzero"`
	Kind      string          `json:"kind,omitzero"`
	Approver  events.Actor    `json:"approver,omitzero"`
	ExpiresAt events.Instant  `json:"expires_at,omitzero"`
	Approvers *[]events.Actor `json:"approvers,omitzero"`
	Approvals *[]events.Actor `json:"approvals,omitzero"`
	Needed    int             `json:"needed,omitzero"`
	Quorums   *[]Quorum       `json:"quorums,omitzero"`
}

const PermitApprove Verb = "permit.approve"
const PermitConsumed PermitState = "consumed"
const PermitDeny Verb = "permit.deny"
const PermitExpired PermitState = "expired"
const PermitIssued PermitState = "issued"
const PermitPending Verb = "permit.pending"
const PermitPendingState PermitState = "pending"
const PermitRefused PermitState = "refused"
const PermitRequired Code = "permit_required"
const PermitRevoke Verb = "permit.revoke"
const PermitRevoked PermitState = "revoked"

type PermitState string

const PolicyDenied Code = "policy_denied"
const PreconditionRequired Code = "precondition_required"
const PreconditionUnsupported Code = "precondition_unsupported"

type PrepareRequest struct {
	TaskID       events.TaskID        `json:"task_id"`
	Operation    events.OperationName `json:"operation"`
	Version      int64                `json:"version,omitzero"`
	Payload      events.Raw           `json:"payload"`
	Precondition events.Raw           `json:"precondition,omitzero"`
	MaxCost      events.Amounts       `json:"max_cost,omitzero"`
	ExpiresAt    string               `json:"expires_at,omitzero"`
	ExpiresInMS  int64                `json:"expires_in_ms,omitzero"`
	Require      []events.Guarantee   `json:"require,omitempty"`
	SealedContext
}

func (*PrepareRequest) Digest() events.Digest                          { panic(0) }
func (*PrepareRequest) DigestWith(payload events.Digest) events.Digest { panic(0) }

const ProofConsistency Verb = "proof.consistency"
const ProofInclusion Verb = "proof.inclusion"

type ProposeRequest struct {
	V              int                  `json:"v"`
	LedgerID       events.LedgerID      `json:"ledger_id"`
	Users          []events.User        `json:"users,omitempty"`
	Policy         string               `json:"policy,omitzero"`
	Contract       string               `json:"contract,omitzero"`
	Retire         events.OperationName `json:"retire,omitzero"`
	Limits         *events.Limits       `json:"limits,omitzero"`
	Passkey        *PasskeyChange       `json:"passkey,omitzero"`
	Token          *TokenChange         `json:"token,omitzero"`
	Version        int64                `json:"version,omitzero"`
	Replaces       int64                `json:"replaces,omitzero"`
	ConfigRevision int64                `json:"config_revision,omitzero"`
	Config         *ConfigChange        `json:"config,omitzero"`
	Pin            *AccountPin          `json:"pin,omitzero"`
}

type Queued struct {
	Stream string `json:"stream"`
	Seq    uint64 `json:"seq"`
}

type Quorum struct {
	Policy string `json:"policy"`
	Group  string `json:"group,omitzero"`
	Needed int    `json:"needed"`
	Signed int    `json:"signed"`
}

const QuotaExceeded Code = "quota_exceeded"

func ReadWholeReport(r ReportRequest, readPage func(ReportRequest) (Report, error)) (Report, error) {
	panic(0)
}

type ReconcileRequest struct {
	EffectID   events.EffectID `json:"effect_id"`
	Method     events.Method   `json:"method,omitzero"`
	DeadlineMS int64           `json:"deadline_ms,omitzero"`
}

const ReconciliationUnsupported Code = "reconciliation_unsupported"
const RecordTooLarge Code = "record_too_large"

type Referenced struct {
	Field       string               `json:"field"`
	EffectID    events.EffectID      `json:"effect_id"`
	State       State                `json:"state"`
	Operation   events.OperationName `json:"operation,omitzero"`
	Resource    string               `json:"resource,omitzero"`
	Outcome     events.Outcome       `json:"outcome,omitzero"`
	Cost        events.Amounts       `json:"cost,omitempty"`
	ProviderRef string               `json:"provider_ref,omitzero"`
}

func RefusalError(r events.Reason) *Error { panic(0) }

type Replay struct {
	LedgerID         events.LedgerID      `json:"ledger_id"`
	StoreFingerprint events.Digest        `json:"store_fingerprint"`
	Position         events.Position      `json:"position"`
	Time             events.Instant       `json:"time,omitzero"`
	Digest           events.Digest        `json:"digest"`
	Damage           *Damage              `json:"damage,omitzero"`
	EffectRecords    int64                `json:"effect_records"`
	LiveBytes        int64                `json:"live_bytes"`
	Limits           events.Limits        `json:"limits"`
	Policy           events.PolicyChanged `json:"policy"`
	Users            []events.User        `json:"users"`
	Operations       []Operation          `json:"operations"`
	Tasks            []TenantTask         `json:"tasks"`
	Runs             []TenantRun          `json:"runs"`
	Pauses           []Pause              `json:"pauses,omitempty"`
	States           map[State]int64      `json:"states"`
	Effects          []*Effect            `json:"effects"`
}

type ReplySpec struct {
	Name string
	Type reflect.Type
}

type Report struct {
	Items      []ReportRow              `json:"items"`
	Totals     []Spending               `json:"totals"`
	Units      map[events.Unit]Currency `json:"units,omitempty"`
	Restricted []events.OperationName   `json:"restricted,omitempty"`
	Cursor     string                   `json:"cursor,omitzero"`
	Position   events.Position          `json:"position"`
}

type ReportRequest struct {
	Since       string        `json:"since,omitzero"`
	Until       string        `json:"until,omitzero"`
	By          []Dimension   `json:"by,omitempty"`
	TaskID      events.TaskID `json:"task_id,omitzero"`
	Limit       int64         `json:"limit,omitzero"`
	Cursor      string        `json:"cursor,omitzero"`
	MinPosition string        `json:"min_position,omitzero"`
	Timezone    string        `json:"timezone,omitzero"`
}

type ReportRow struct {
	Day       string               `json:"day,omitzero"`
	Month     string               `json:"month,omitzero"`
	TaskID    events.TaskID        `json:"task_id,omitzero"`
	Parent    events.TaskID        `json:"parent,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Principal events.Principal     `json:"principal,omitzero"`
	Spending
}

func (*ReportRow) Label(d Dimension) string { panic(0) }

const RequestDenied RequestState = "denied"
const RequestPrefix = "effects.requests."
const RequestQueued RequestState = "queued"

type RequestState string

type RequestStatus struct {
	State   RequestState `json:"state"`
	Code    Code         `json:"code,omitzero"`
	Field   string       `json:"field,omitzero"`
	Message string       `json:"message,omitzero"`
	Advice  Advice       `json:"advice,omitzero"`
}

func (*RequestStatus) Refusal() *Error { panic(0) }

const RequestStream = "EFFECT_REQUESTS"
const RequestTimeout Code = "request_timeout"

func RequestsSubject(t events.Tenant, p events.Principal) string { panic(0) }

type Response struct {
	EffectID  events.EffectID   `json:"effect_id"`
	Status    int64             `json:"status"`
	Headers   map[string]string `json:"headers"`
	Body      string            `json:"body"`
	Encoding  string            `json:"encoding,omitzero"`
	Truncated bool              `json:"truncated"`
}

type ResponseRequest struct {
	EffectID       events.EffectID `json:"effect_id,omitzero"`
	RunID          events.RunID    `json:"run_id,omitzero"`
	CausalID       events.CausalID `json:"causal_id,omitzero"`
	IntentSHA256   events.Digest   `json:"intent_sha256,omitzero"`
	IdempotencyKey string          `json:"idempotency_key,omitzero"`
	MinPosition    string          `json:"min_position,omitzero"`
}

func (ResponseRequest) GetRequest() GetRequest { panic(0) }

const ResponseStream = "EFFECT_RESPONSES"

type ResultRequest struct {
	NodeEffect
	Nonce           string     `json:"nonce"`
	Result          SendResult `json:"result"`
	AuditIncomplete bool       `json:"audit_incomplete,omitzero"`
}

type Retrial struct {
	Position     events.Position      `json:"position"`
	Time         events.Instant       `json:"time"`
	Damage       *Damage              `json:"damage,omitzero"`
	PolicySHA256 events.Digest        `json:"policy_sha256"`
	Judged       int64                `json:"judged"`
	Otherwise    []Otherwise          `json:"otherwise"`
	Errors       []events.PolicyError `json:"errors,omitzero"`
}

const RevisionMismatch Code = "revision_mismatch"
const Revoked Code = "revoked"

type Run struct {
	RunID           events.RunID             `json:"run_id"`
	Principal       events.Principal         `json:"principal"`
	Outcome         events.RunOutcome        `json:"outcome,omitzero"`
	Cancelled       bool                     `json:"cancelled,omitzero"`
	Effects         map[State]int64          `json:"effects"`
	Outcomes        map[events.Outcome]int64 `json:"outcomes,omitempty"`
	AuditIncomplete int64                    `json:"audit_incomplete,omitzero"`
	Accepted        int64                    `json:"accepted,omitzero"`
	Completions     map[events.Outcome]int64 `json:"completions,omitempty"`
	Contradicted    int64                    `json:"contradicted,omitzero"`
	Position        events.Position          `json:"position"`
	Repeat          bool                     `json:"repeat"`
}

const RunCancel Verb = "run.cancel"
const RunCancelled Code = "run_cancelled"
const RunFinish Verb = "run.finish"
const RunFinished Code = "run_finished"
const RunGet Verb = "run.get"

type RunRequest struct {
	RunID   events.RunID      `json:"run_id"`
	Outcome events.RunOutcome `json:"outcome,omitzero"`
	Reason  string            `json:"reason,omitzero"`
}

const RunUnresolved Code = "run_unresolved"

type SealedContext struct {
	RunID       *events.RunID    `json:"run_id,omitzero"`
	CausalID    *events.CausalID `json:"causal_id,omitzero"`
	Service     *string          `json:"service,omitzero"`
	Session     *string          `json:"session,omitzero"`
	Process     *string          `json:"process,omitzero"`
	HostBinding *string          `json:"host_binding,omitzero"`
	Subject     *string          `json:"subject,omitzero"`
}

const SelfApproval Code = "self_approval"

type SendResult struct {
	Outcome      events.Outcome  `json:"outcome"`
	Means        events.Means    `json:"means,omitzero"`
	Reason       events.Reason   `json:"reason"`
	Evidence     events.Evidence `json:"evidence"`
	Cost         events.Amounts  `json:"cost,omitempty"`
	CostInvalid  bool            `json:"cost_invalid,omitzero"`
	ProviderRef  string          `json:"provider_ref,omitzero"`
	Retry        bool            `json:"retry,omitzero"`
	RetryAfterMS int64           `json:"retry_after_ms,omitzero"`
}

const ServiceName = "effectd"

type SettleRequest struct {
	EffectID       events.EffectID  `json:"effect_id"`
	Outcome        events.Outcome   `json:"outcome"`
	Evidence       events.Raw       `json:"evidence"`
	Cost           events.Amounts   `json:"cost,omitempty"`
	ProviderRef    string           `json:"provider_ref,omitzero"`
	Statement      string           `json:"statement,omitzero"`
	Signature      string           `json:"signature,omitzero"`
	PublicKey      string           `json:"public_key,omitzero"`
	WebAuthn       *events.WebAuthn `json:"webauthn,omitzero"`
	UnchangedSince string           `json:"unchanged_since,omitzero"`
}

type Severity string

const SeverityFault Severity = "fault"
const SeverityWarning Severity = "warning"

type Spending struct {
	Unit    events.Unit `json:"unit"`
	Count   int64       `json:"count"`
	Spent   int64       `json:"spent"`
	Held    int64       `json:"held"`
	Unknown int64       `json:"unknown"`
}

func (*Spending) Add(other Spending) { panic(0) }
func StaleReview() *Error            { panic(0) }

type State string

func (State) Terminal() bool { panic(0) }

const StateAdmitted State = "admitted"
const StateDispatched State = "dispatched"
const StatePermitted State = "permitted"
const StatePrepared State = "prepared"
const StateRefused State = "refused"
const StateSettled State = "settled"
const StateUnknown State = "unknown"

type Stated struct {
	EffectID  events.EffectID `json:"effect_id"`
	Statement string          `json:"statement"`
}

func States() []State { panic(0) }

type Status struct {
	LedgerID         events.LedgerID          `json:"ledger_id"`
	Stream           string                   `json:"stream"`
	Store            events.Store             `json:"store,omitzero"`
	StoreFingerprint events.Digest            `json:"store_fingerprint"`
	Position         events.Position          `json:"position"`
	Seq              uint64                   `json:"seq"`
	Trusted          bool                     `json:"trusted"`
	Reason           string                   `json:"reason,omitzero"`
	ClockTrusted     bool                     `json:"clock_trusted"`
	Cause            Cause                    `json:"cause,omitzero"`
	Remedy           string                   `json:"remedy,omitzero"`
	Newer            bool                     `json:"newer,omitzero"`
	Dispatching      bool                     `json:"dispatching"`
	Node             string                   `json:"node"`
	Program          string                   `json:"program"`
	Format           int                      `json:"format"`
	Standby          bool                     `json:"standby,omitzero"`
	PolicyRevision   int64                    `json:"policy_revision"`
	UsersRevision    int64                    `json:"users_revision,omitzero"`
	Limits           events.Limits            `json:"limits"`
	Usage            Usage                    `json:"usage"`
	Effects          map[State]int64          `json:"effects"`
	Intake           Intake                   `json:"intake"`
	Heads            Heads                    `json:"heads"`
	Feed             Feed                     `json:"feed"`
	Nodes            []NodeStatus             `json:"nodes,omitempty"`
	Marks            []MarkStatus             `json:"marks,omitempty"`
	Units            map[events.Unit]Currency `json:"units,omitempty"`
	Pauses           []Pause                  `json:"pauses,omitempty"`
	Held             []Held                   `json:"held,omitempty"`
	Findings         []Finding                `json:"findings,omitzero"`
	Troubles         []string                 `json:"troubles,omitzero"`
	Warnings         []string                 `json:"warnings,omitzero"`
	Time             events.Instant           `json:"time"`
	ClockOffsetMS    int64                    `json:"clock_offset_ms,omitzero"`
	Gaps             []Gap                    `json:"gaps,omitempty"`
}

func (*Status) WallTime() events.Instant { panic(0) }

type StepEnded struct {
	Reason events.Reason  `json:"reason"`
	By     events.Actor   `json:"by"`
	Detail string         `json:"detail,omitzero"`
	At     events.Instant `json:"at"`
}

type SubmitRequest struct {
	PrepareRequest
	Wait      string          `json:"wait,omitzero"`
	TimeoutMS int64           `json:"timeout_ms,omitzero"`
	Retry     bool            `json:"retry,omitzero"`
	RetryOf   events.EffectID `json:"retry_of,omitzero"`
}

type Task struct {
	TaskID          events.TaskID          `json:"task_id"`
	Parent          events.TaskID          `json:"parent,omitzero"`
	Holders         []events.Actor         `json:"holders"`
	ExpiresAt       events.Instant         `json:"expires_at"`
	Closed          *TaskClosure           `json:"closed,omitzero"`
	Budgets         map[events.Unit]Budget `json:"budgets"`
	Exposure        events.Amounts         `json:"exposure,omitempty"`
	Require         []events.Guarantee     `json:"require,omitempty"`
	Revision        int64                  `json:"revision"`
	Limits          []LimitStatus          `json:"limits,omitempty"`
	InheritedLimits []LimitStatus          `json:"inherited_limits,omitempty"`
	Timezone        string                 `json:"timezone,omitzero"`
	Position        events.Position        `json:"position"`
	Repeat          bool                   `json:"repeat"`
}

const TaskAmend Verb = "task.amend"

type TaskAmendRequest struct {
	TaskID    events.TaskID       `json:"task_id"`
	Budgets   events.Amounts      `json:"budgets,omitempty"`
	Exposure  events.Amounts      `json:"exposure,omitempty"`
	Limits    *[]events.TaskLimit `json:"limits,omitzero"`
	Holders   []events.Actor      `json:"holders,omitempty"`
	ExpiresAt string              `json:"expires_at,omitzero"`
	Timezone  string              `json:"timezone,omitzero"`
	Revision  int64               `json:"revision,omitzero"`
}

type TaskCloseRequest struct {
	TaskID events.TaskID `json:"task_id"`
	Reason string        `json:"reason,omitzero"`
}

const TaskCloseVerb Verb = "task.close"
const TaskClosed Code = "task_closed"

type TaskClosure struct {
	At     events.Instant `json:"at"`
	By     events.Actor   `json:"by"`
	Reason string         `json:"reason,omitzero"`
}

const TaskExists Code = "task_exists"
const TaskGet Verb = "task.get"

type TaskGetRequest struct {
	TaskID      events.TaskID    `json:"task_id"`
	MinPosition string           `json:"min_position,omitzero"`
	Resource    string           `json:"resource,omitzero"`
	Principal   events.Principal `json:"principal,omitzero"`
}

const TaskList Verb = "task.list"

type TaskListRequest struct {
	Under       events.TaskID `json:"under,omitzero"`
	Limit       int64         `json:"limit,omitzero"`
	Cursor      events.TaskID `json:"cursor,omitzero"`
	MinPosition string        `json:"min_position,omitzero"`
}

const TaskOpen Verb = "task.open"

type TaskOpenRequest struct {
	TaskID      events.TaskID      `json:"task_id"`
	Parent      events.TaskID      `json:"parent,omitzero"`
	Budgets     events.Amounts     `json:"budgets"`
	Exposure    events.Amounts     `json:"exposure,omitempty"`
	Holders     []events.Actor     `json:"holders,omitempty"`
	ExpiresAt   string             `json:"expires_at,omitzero"`
	ExpiresInMS int64              `json:"expires_in_ms,omitzero"`
	Require     []events.Guarantee `json:"require,omitempty"`
	Limits      []events.TaskLimit `json:"limits,omitempty"`
	Timezone    string             `json:"timezone,omitzero"`
}

type TenantRun struct {
	Tenant events.Tenant `json:"tenant"`
	Run
}

type TenantTask struct {
	Tenant events.Tenant `json:"tenant"`
	Task
}

type TokenChange struct {
	Token  events.Token `json:"token"`
	UserID string       `json:"user_id,omitzero"`
	Remove bool         `json:"remove,omitzero"`
}

const TokenInvalidated Code = "token_invalidated"
const TooLate Code = "too_late"

type Unapplied struct {
	Cause events.UnappliedCause `json:"cause"`
	Since events.Instant        `json:"since"`
}

type UnappliedRequest struct {
	V           int                  `json:"v"`
	LedgerID    events.LedgerID      `json:"ledger_id"`
	Tenant      events.Tenant        `json:"tenant"`
	RunID       events.RunID         `json:"run_id"`
	CausalID    events.CausalID      `json:"causal_id"`
	Operation   events.OperationName `json:"operation"`
	Fingerprint events.Digest        `json:"fingerprint"`
}

const Unauthenticated Code = "unauthenticated"

type Unique struct {
	Key       string `json:"key"`
	WithinMS  int64  `json:"within_ms,omitzero"`
	Duplicate string `json:"duplicate"`
	Approvals int    `json:"approvals,omitzero"`
	Approvers string `json:"approvers,omitzero"`
}

type Unknown struct {
	Reason   events.Reason    `json:"reason"`
	Since    events.Instant   `json:"since"`
	Evidence *events.Evidence `json:"evidence,omitzero"`
}

const UnknownEffect Code = "unknown_effect"
const UnknownOperation Code = "unknown_operation"
const UnknownRun Code = "unknown_run"
const UnknownTask Code = "unknown_task"
const UnknownVerb Code = "unknown_verb"
const Unsupported Code = "unsupported"

type UpgradeReply struct {
	Format int `json:"format"`
}

type Usage struct {
	EffectRecords int64 `json:"effect_records"`
	LiveBytes     int64 `json:"live_bytes"`
	LogBytes      int64 `json:"log_bytes"`
}

type UsageReply struct {
	Limits      events.Limits   `json:"limits"`
	Usage       Usage           `json:"usage"`
	LiveKept    int64           `json:"live_kept"`
	LogKept     int64           `json:"log_kept"`
	LogFree     int64           `json:"log_free"`
	Items       []Holding       `json:"items"`
	Collectable []Collectable   `json:"collectable"`
	Payloads    Payloads        `json:"payloads"`
	Position    events.Position `json:"position"`
}

func UserExpired(at events.Instant) *Error                             { panic(0) }
func UserOfToken(token string) (events.Tenant, events.Principal, bool) { panic(0) }

type Verb string

func (Verb) Spec() VerbSpec { panic(0) }

type VerbSpec struct {
	Verb       Verb
	Summary    string
	Request    reflect.Type
	Required   []string
	Replies    []ReplySpec
	ExposesLog bool
	_          []int
}

func (VerbSpec) Allows(role events.Role) bool { panic(0) }
func Verbs() []Verb                           { panic(0) }

type Verdict struct {
	Decision    string   `json:"decision"`
	Determining []string `json:"determining"`
	Quorums     []Quorum `json:"quorums,omitempty"`
}

const WaitAdmitted = "admitted"

func WaitFor(ms int64) time.Duration { panic(0) }

const WaitNone = "none"
const WaitTerminal = "terminal"
const WaitTimeout Code = "wait_timeout"

type WebhookRequest struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	EffectID events.EffectID `json:"effect_id"`
	Result   SendResult      `json:"result"`
}

func (WebhookRequest) Validate() *Error { panic(0) }

type Wrapped struct {
	Server       string `json:"server"`
	Tool         string `json:"tool"`
	Instructions string `json:"instructions,omitzero"`
	Definition   string `json:"definition,omitzero"`
}
