package aggregate

import (
	operation "github.com/effectd/effectd/aggregate/operation"
	policy "github.com/effectd/effectd/aggregate/policy"
	events "github.com/effectd/effectd/events"
	wire "github.com/effectd/effectd/events/wire"
	ulid "github.com/oklog/ulid/v2"
	iter "iter"
	time "time"
)

type Abandon struct {
	EffectID     events.EffectID
	IntentSHA256 events.Digest
	Detail       string
}

type Account struct {
	Max      int64 `json:"max"`
	Reserved int64 `json:"reserved"`
	Spent    int64 `json:"spent"`
	Unknown  int64 `json:"unknown"`
	Overrun  int64 `json:"overrun,omitzero"`
	Excess   int64 `json:"excess,omitzero"`
}

type Acknowledge struct {
	Caller
	EffectID events.EffectID
	Reason   string
}

type AddPasskey struct {
	User    events.Actor
	UserID  string
	Passkey events.Passkey
}

type AddToken struct {
	Token  events.Token
	UserID string
}

type Admission struct {
	Position     events.Position `json:"position"`
	IntentSHA256 events.Digest   `json:"intent_sha256"`
	Intent       events.Intent   `json:"intent"`
	Receipt      events.Receipt  `json:"receipt"`
}

type Admit struct {
	Caller
	Request wire.AdmitRequest
	TokenID string
}

type AmendTask struct {
	Caller
	Request   wire.TaskAmendRequest
	ExpiresAt events.Instant
	Location  *time.Location
}

type Amendments struct {
	Revision   int64                            `json:"revision"`
	ByOperator bool                             `json:"by_operator,omitzero"`
	Original   events.TaskOpened                `json:"original"`
	Granted    map[events.Actor]events.Position `json:"granted,omitempty"`
	Removed    map[events.Actor]events.Position `json:"removed,omitempty"`
}

type ApplyConfig struct {
	Revision int64
	Users    int64
	Policy   int64
	Limits   int64
}

type Approval struct {
	Approver        events.Actor  `json:"approver"`
	UserID          string        `json:"user_id"`
	PublicKey       string        `json:"public_key"`
	Passkey         bool          `json:"passkey,omitzero"`
	StatementSHA256 events.Digest `json:"statement_sha256"`
	Lifts           *events.Lifts `json:"lifts,omitzero"`
}

type Approve struct {
	Caller
	EffectID   events.EffectID
	Signed     policy.Signed
	Credential Credential
}

func ArchiveUnsupported() *wire.Error { panic(0) }

type Attempt struct {
	events.ReconcileStarted
	StartedAt  events.Instant       `json:"started_at"`
	Started    events.Position      `json:"started,omitzero"`
	Result     events.AttemptResult `json:"result,omitzero"`
	Completing bool                 `json:"completing,omitzero"`
	Unanswered bool                 `json:"unanswered,omitzero"`
	Evidence   *events.Evidence     `json:"evidence,omitzero"`
}

func AttemptName(first events.CausalID, n int) events.CausalID { panic(0) }

type AutoAttempt struct {
	EffectID   events.EffectID
	Dispatcher events.Dispatcher
}

func AutoDeadline(c *operation.Contract) time.Duration { panic(0) }

type Caller struct {
	Tenant    events.Tenant
	Principal events.Principal
}

func (Caller) Actor() events.Actor       { panic(0) }
func CanHavePasskeys(r events.Role) bool { panic(0) }

type CancelRun struct {
	Caller
	RunID  events.RunID
	Reason string
}

type Causal struct {
	Tenant          events.Tenant        `json:"tenant"`
	RunID           events.RunID         `json:"run_id"`
	CausalID        events.CausalID      `json:"causal_id"`
	EffectID        events.EffectID      `json:"effect_id"`
	Principal       events.Principal     `json:"principal"`
	RequestSHA256   events.Digest        `json:"request_sha256"`
	State           wire.State           `json:"state,omitzero"`
	Outcome         events.Outcome       `json:"outcome,omitzero"`
	Completion      events.Outcome       `json:"completion,omitzero"`
	Collected       bool                 `json:"collected,omitzero"`
	Accepted        bool                 `json:"accepted,omitzero"`
	AuditIncomplete bool                 `json:"audit_incomplete,omitzero"`
	Retry           *events.Retry        `json:"retry,omitzero"`
	Claimed         bool                 `json:"claimed,omitzero"`
	Contradicted    bool                 `json:"contradicted,omitzero"`
	Operation       events.OperationName `json:"operation,omitzero"`
	Free            bool                 `json:"free,omitzero"`
	ReleasedKey     string               `json:"released_key,omitzero"`
	Revised         bool                 `json:"revised,omitzero"`
	Undone          bool                 `json:"undone,omitzero"`
	_               int
}

type ChangeAccess struct {
	Users          []events.User
	Replaces       int64
	ConfigRevision int64
}

type ChangeKey struct {
	events.KeyChanged
}

type ChangeLimits struct {
	Limits         events.Limits
	Replaces       int64
	ConfigRevision int64
}

type ChangePolicy struct {
	Text           string
	Replaces       int64
	ConfigRevision int64
}

type ChildCaps struct {
	ExpiresAt events.Instant `json:"expires_at"`
	Effects   int64          `json:"effects"`
}

type Claim struct {
	events.Dispatched
	Position events.Position `json:"position"`
	At       events.Instant  `json:"at"`
}

type ClaimEffect struct {
	EffectID         events.EffectID
	IntentSHA256     events.Digest
	Dispatcher       events.Dispatcher
	NonceSHA256      events.Digest
	DeadlineMS       int64
	CredentialSHA256 events.Digest
}

type Clock []ClockConfirmation

func (Clock) Latest() ClockConfirmation                                              { panic(0) }
func (Clock) Offset() time.Duration                                                  { panic(0) }
func (Clock) WallTime(at events.Instant) events.Instant                              { panic(0) }
func (Clock) LedgerTime(wall events.Instant) (_ events.Instant)                      { panic(0) }
func (Clock) PastLedgerTime(stamp events.Instant, now events.Instant) events.Instant { panic(0) }

type ClockConfirmation struct {
	Position  events.Position `json:"position"`
	At        events.Instant  `json:"at"`
	OffsetMS  int64           `json:"offset_ms"`
	SkippedMS int64           `json:"skipped_ms,omitzero"`
}

type CloseTask struct {
	Caller
	TaskID events.TaskID
	Reason string
}

type Collect struct {
	Caller
	Limit int
}

type Command interface{ decide(*draft) *wire.Error }

type Completion struct {
	events.Completed
	At events.Instant `json:"at"`
}

type ConfirmClock struct {
	Offset time.Duration
}

type ConfirmPlace struct {
	Place          events.PlaceConfirmed
	HistoryMissing bool
	Since          events.Instant
}

type Correct struct {
	Caller
	EffectID       events.EffectID
	Cost           events.Amounts
	ReleaseKey     bool
	JobFinished    bool
	Evidence       events.Evidence
	Signed         *policy.Signed
	UnchangedSince events.Position
}

type Correction struct {
	events.Corrected
	At events.Instant `json:"at"`
}

type Credential struct {
	By          events.Digest
	SHA256      events.Digest
	QuerySHA256 events.Digest
}

type Decision struct {
	Events     []events.Event
	Encoded    [][]byte
	Refusal    *wire.Error
	EffectID   events.EffectID
	AttemptID  events.AttemptID
	TaskID     events.TaskID
	RunID      events.RunID
	Collected  *Causal
	Repeat     bool
	Frozen     bool
	AdmitError *wire.AdmitError
	Seal       bool
	SealAs     events.Digest
	References events.References
	Preview    *operation.Contract
	Credential *operation.Contract
	Claimed    bool
	Next       events.EffectID
	ID         ulid.ULID
}

const DefaultAttemptDeadline time.Duration = 30000000000
const DefaultEffects = 1000

type Deny struct {
	Caller
	EffectID events.EffectID
	Signed   policy.Signed
	Reason   string
}

func DigestNonce(nonce string) events.Digest { panic(0) }

type DropMark struct {
	DroppedAt events.Instant
	Since     events.Instant
}

func (DropMark) Max(o DropMark) DropMark { panic(0) }

const DroppedFor time.Duration = 604800000000000

type DroppedSteps struct {
	Tenant      events.Tenant
	Count       int64
	Requested   events.Amounts
	ByOperation map[events.OperationName]int64
	Latest      DropMark
	HasOthers   bool
}

func (*DroppedSteps) Add(n *NotDone) { panic(0) }

type Duplicate struct {
	Of           events.EffectID `json:"of"`
	SameProducer bool            `json:"same_producer,omitzero"`
}

type Effect struct {
	ID                   events.EffectID       `json:"id"`
	Tenant               events.Tenant         `json:"tenant"`
	Principal            events.Principal      `json:"principal"`
	State                wire.State            `json:"state"`
	Prepared             *events.Prepared      `json:"prepared"`
	Approvals            []Approval            `json:"approvals,omitempty"`
	Permit               *events.Permit        `json:"permit,omitzero"`
	PermitSHA256         events.Digest         `json:"permit_sha256,omitzero"`
	AdmitError           *wire.AdmitError      `json:"admit_error,omitzero"`
	NotAdmitted          *NotAdmitted          `json:"not_admitted,omitzero"`
	Admission            *Admission            `json:"admission,omitzero"`
	Claim                *Claim                `json:"claim,omitzero"`
	Unknown              *Unknown              `json:"unknown,omitzero"`
	Attempts             []Attempt             `json:"attempts,omitempty"`
	Settled              *events.Settled       `json:"settled,omitzero"`
	Completion           *Completion           `json:"completion,omitzero"`
	Refused              *events.Refused       `json:"refused,omitzero"`
	Spooled              bool                  `json:"spooled,omitzero"`
	Acknowledged         *wire.Acknowledged    `json:"acknowledged,omitzero"`
	Contradicted         []events.Contradicted `json:"contradicted,omitempty"`
	ContradictionsClosed int                   `json:"contradictions_closed,omitzero"`
	Corrections          []Correction          `json:"corrections,omitempty"`
	Corroborated         *events.Corroborated  `json:"corroborated,omitzero"`
	RunningJobs          []string              `json:"running_jobs,omitempty"`
	LateJobFinished      bool                  `json:"late_job_finished,omitzero"`
	Counted              []countedCost         `json:"counted,omitempty"`
	KeyState             keyState              `json:"key_state,omitzero"`
	StepEnded            *wire.StepEnded       `json:"step_ended,omitzero"`
	HasUnapplied         bool                  `json:"has_unapplied,omitzero"`
	ReliesOn             []reliance            `json:"relies_on,omitempty"`
	PreparedIn           events.Position       `json:"prepared_in,omitzero"`
	TaskExpiresAt        events.Instant        `json:"task_expires_at,omitzero"`
	ExpectsResult        bool                  `json:"expects_result,omitzero"`
	FoundByReference     bool                  `json:"found_by_reference,omitzero"`
	Polling              *Polling              `json:"polling,omitzero"`
	Duplicate            *Duplicate            `json:"duplicate,omitzero"`
	SameCalls            []events.EffectID     `json:"same_calls,omitempty"`
	AlreadySent          bool                  `json:"already_sent,omitzero"`
	CreatedAt            events.Instant        `json:"created_at"`
	UpdatedAt            events.Instant        `json:"updated_at"`
	Position             events.Position       `json:"position"`
	Size                 int64                 `json:"size"`
}

func (*Effect) BusinessKey() string                                        { panic(0) }
func (*Effect) Accepted() bool                                             { panic(0) }
func (*Effect) OpenContradictions() int                                    { panic(0) }
func (*Effect) TaskID() events.TaskID                                      { panic(0) }
func (*Effect) Operation() events.OperationName                            { panic(0) }
func (*Effect) Actor() events.Actor                                        { panic(0) }
func (*Effect) IntentSHA256() events.Digest                                { panic(0) }
func (*Effect) FirstID() events.EffectID                                   { panic(0) }
func (*Effect) FirstCausalID() events.CausalID                             { panic(0) }
func (*Effect) SentAt() events.Instant                                     { panic(0) }
func (*Effect) ProviderRef() string                                        { panic(0) }
func (*Effect) SealedResult() string                                       { panic(0) }
func (*Effect) ExpiresAt() events.Instant                                  { panic(0) }
func (*Effect) AuditIncomplete() bool                                      { panic(0) }
func (*Effect) Running() *Attempt                                          { panic(0) }
func (*Effect) ApprovedBy() []events.Actor                                 { panic(0) }
func (*Effect) PlainPayload() (operation.Payload, error)                   { panic(0) }
func (*Effect) WithReferences(payload operation.Payload) operation.Payload { panic(0) }
func (*Effect) OtherReferences() (all []string)                            { panic(0) }
func (*Effect) ListedCost() events.Amounts                                 { panic(0) }
func (*Effect) ChargedAt() events.Instant                                  { panic(0) }
func (*Effect) Spending() (all []wire.Spending)                            { panic(0) }
func (*Effect) MayHaveBeenSent() bool                                      { panic(0) }

type EndAttempt struct {
	EffectID   events.EffectID
	AttemptID  events.AttemptID
	NotFound   bool
	Unanswered bool
	Result     Result
}

type Ending struct {
	State           wire.State     `json:"state"`
	Outcome         events.Outcome `json:"outcome,omitzero"`
	Completion      events.Outcome `json:"completion,omitzero"`
	Accepted        bool           `json:"accepted,omitzero"`
	AuditIncomplete bool           `json:"audit_incomplete,omitzero"`
	Contradicted    bool           `json:"contradicted,omitzero"`
	Disputed        bool           `json:"disputed,omitzero"`
	Effects         int64          `json:"effects"`
}

type EnterStandby struct {
	Node        string
	Incarnation events.Incarnation
	Program     string
}

func ErrorWords(errors []events.PolicyError) string { panic(0) }

type Failing struct {
	Sends  int64          `json:"sends"`
	Since  events.Instant `json:"since"`
	Last   events.Instant `json:"last"`
	Status int64          `json:"status,omitzero"`
	Detail string         `json:"detail,omitzero"`
}

type FailingShare struct {
	Failing
	Latest              events.EffectID  `json:"latest"`
	Producer            events.Principal `json:"producer"`
	HasSeveralProducers bool             `json:"several_producers,omitzero"`
}

type FinishRun struct {
	Caller
	RunID   events.RunID
	Outcome events.RunOutcome
}

func Follows(s *State, e *events.Stored) error { panic(0) }

type ForgetMark struct {
	Mark events.MarkForgotten
}

type Gap struct {
	Position  events.Position        `json:"position"`
	From      events.Instant         `json:"from"`
	Store     events.Digest          `json:"store"`
	Confirmed bool                   `json:"confirmed,omitzero"`
	Since     events.Instant         `json:"since,omitzero"`
	Allowed   []events.OperationName `json:"allowed,omitempty"`
	OtherKeys bool                   `json:"other_keys,omitzero"`
	Before    *Gap                   `json:"before,omitzero"`
}

const Grace time.Duration = 2000000000

type Head struct {
	Format         int                                     `json:"format,omitzero"`
	Seq            uint64                                  `json:"seq"`
	SHA256         events.Digest                           `json:"sha256"`
	LedgerID       events.LedgerID                         `json:"ledger_id"`
	Fingerprint    events.Digest                           `json:"fingerprint"`
	Store          events.Store                            `json:"store,omitzero"`
	Former         []events.Digest                         `json:"former,omitzero"`
	Upgraded       events.Instant                          `json:"upgraded,omitzero"`
	Format4From    events.Position                         `json:"format4_from,omitzero"`
	CreatedIn      int                                     `json:"created_in,omitzero"`
	Format5From    events.Position                         `json:"format5_from,omitzero"`
	Gap            *Gap                                    `json:"gap,omitzero"`
	Clock          Clock                                   `json:"clock,omitempty"`
	AlreadySent    []events.OperationName                  `json:"already_sent,omitempty"`
	Archived       events.Archived                         `json:"archived,omitzero"`
	Keys           []events.KeyChanged                     `json:"keys,omitempty"`
	Time           events.Instant                          `json:"time"`
	Limits         events.Limits                           `json:"limits"`
	LimitsRevision int64                                   `json:"limits_revision,omitzero"`
	ConfigRevision int64                                   `json:"config_revision,omitzero"`
	Nodes          map[string]Life                         `json:"nodes"`
	Retractions    int64                                   `json:"retractions"`
	LiveBytes      int64                                   `json:"live_bytes"`
	Failing        map[events.OperationName]Failing        `json:"failing,omitempty"`
	FailingShares  map[string]FailingShare                 `json:"failing_shares,omitempty"`
	Unknowns       map[string]int64                        `json:"unknowns,omitempty"`
	Holds          map[events.OperationName]Hold           `json:"holds,omitempty"`
	NextByRate     map[events.OperationName]events.Instant `json:"next_by_rate,omitempty"`
	Last           events.Position                         `json:"last"`
	Events         uint64                                  `json:"events"`
}

func (Head) FailingAt(at events.Instant) map[events.OperationName]Failing           { panic(0) }
func (Head) FailingIn(t events.Tenant, o events.OperationName) (FailingShare, bool) { panic(0) }
func (Head) WithDefaultPermitTTL(limits events.Limits) events.Limits                { panic(0) }
func (Head) Pinned(store events.Digest) bool                                        { panic(0) }
func (Head) Generation() events.Instant                                             { panic(0) }
func (Head) HeadKey() (key string)                                                  { panic(0) }
func (Head) Writer() (last Life)                                                    { panic(0) }
func (Head) Succeeded(i events.Incarnation) bool                                    { panic(0) }

type Hold struct {
	Failed  []events.Position `json:"failed"`
	Since   events.Instant    `json:"since,omitzero"`
	ProbeAt events.Instant    `json:"probe_at,omitzero"`
	DelayMS int64             `json:"delay_ms,omitzero"`
	Probe   events.EffectID   `json:"probe,omitzero"`
}

func (Hold) InForce() bool                          { panic(0) }
func HowToUnblock(name events.OperationName) string { panic(0) }

type Input struct {
	At     events.Instant
	ID     ulid.ULID
	Seq    uint64
	Index  int
	Buffer *[]byte
}

func KeptResponse(c *operation.Contract, r operation.Response, truncated bool, outcome events.Outcome, in operation.Input) (operation.Response, bool) {
	panic(0)
}

type Key struct {
	Kind Kind
	ID   string
}

const KeyAbsent KeyStatus = 0
const KeyRecorded KeyStatus = 3
const KeySeen KeyStatus = 1

type KeyStatus int

const KeyTaken KeyStatus = 2

type Kind byte

const KindBusinessKey Kind = 107
const KindCausal Kind = 99
const KindCounter Kind = 109
const KindEffect Kind = 101
const KindHead Kind = 104
const KindHorizon Kind = 72
const KindLaw Kind = 108
const KindName Kind = 78
const KindNotDone Kind = 110
const KindOpen Kind = 65
const KindOpenTask Kind = 85
const KindReference Kind = 70
const KindRules Kind = 108
const KindRun Kind = 114
const KindSealed Kind = 89
const KindTally Kind = 121
const KindTask Kind = 116
const KindTotal Kind = 115
const KindUnapplied Kind = 117

func Kinds() []Kind { panic(0) }

type KnownKeys struct {
	Idempotency map[string]KeyStatus
	Business    map[string]KeyStatus
	RecordedFor map[string][]events.Tenant
	Examples    []string
}

type Life struct {
	Incarnation events.Incarnation `json:"incarnation"`
	Since       events.Instant     `json:"since"`
	Standby     bool               `json:"standby,omitzero"`
}

func (Life) Follows(other Life) bool { panic(0) }

type Limit struct {
	events.TaskLimit
	ID int64 `json:"id"`
}

type LimitScope struct {
	Resource  string
	Principal events.Principal
}

type LoseTrack struct {
	Limit int
}

const MaxAdmissionRefusals = 8
const MaxAttemptDeadline time.Duration = 600000000000
const MaxAttempts = 8
const MaxAutoAttempts int = 4
const MaxCollected = 256
const MaxEvidence = 8192
const MaxPasskeys = 16
const MaxPauses = 256
const MaxReason = 1024
const MaxRules = 2093056
const MaxTaskDepth = 16
const MaxTokens = 100

func MostEvents(c Command) int { panic(0) }

const Never events.Instant = 9223372036854775807

func New() *State { panic(0) }

type NotAdmitted struct {
	events.AdmissionRefused
	At    events.Instant `json:"at"`
	Times int            `json:"times"`
}

type NotDone struct {
	EffectID       events.EffectID       `json:"effect_id"`
	Tenant         events.Tenant         `json:"tenant"`
	Principal      events.Principal      `json:"principal"`
	UserID         string                `json:"user_id,omitzero"`
	Operation      events.OperationName  `json:"operation"`
	Version        int64                 `json:"version"`
	TaskID         events.TaskID         `json:"task_id"`
	RunID          events.RunID          `json:"run_id"`
	CausalID       events.CausalID       `json:"causal_id"`
	Resource       string                `json:"resource,omitzero"`
	Subject        string                `json:"subject,omitzero"`
	BusinessKey    string                `json:"business_key,omitzero"`
	IdempotencyKey events.IdempotencyKey `json:"idempotency_key,omitzero"`
	NewestKey      string                `json:"newest_key,omitzero"`
	FormerKeys     []string              `json:"former_keys,omitempty"`
	Requested      events.Amounts        `json:"requested,omitempty"`
	PreparedIn     events.Position       `json:"prepared_in,omitzero"`
	CreatedAt      events.Instant        `json:"created_at"`
	Reason         events.Reason         `json:"reason"`
	Since          events.Instant        `json:"since"`
	Interrupted    bool                  `json:"interrupted,omitzero"`
	DroppedAt      events.Instant        `json:"dropped_at,omitzero"`
	Revoked        bool                  `json:"revoked,omitzero"`
	_              []int
}

func (*NotDone) IsDropped(at events.Instant) bool { panic(0) }
func (*NotDone) Records() []Key                   { panic(0) }

const NotPreviewed = "the policy does not allow the producer to preview this effect"

type NotSent string

func (NotSent) Error() string { panic(0) }

type OpenLedger struct {
	LedgerID    events.LedgerID
	Writer      events.Incarnation
	Node        string
	Program     string
	Limits      events.Limits
	Fingerprint events.Digest
	Store       events.Store
	Upgrade     bool
}

type OpenTask struct {
	Caller
	Request   wire.TaskOpenRequest
	ExpiresAt events.Instant
	Location  *time.Location
}

type Operation struct {
	Contract *operation.Contract
	Retired  bool
}

func (*Operation) View() wire.Operation { panic(0) }

type Orphaned struct {
	EffectID events.EffectID
}

type Pacing struct {
	Rate      operation.Rate
	HoldAfter int64
	IsPaced   bool
}

type Pause struct {
	Caller
	Scope  wire.PauseScope
	Reason string
}

type PinAccount struct {
	Email   string
	Account events.Account
}

func PollDelay(n int) time.Duration { panic(0) }

type Polling struct {
	Next  events.Instant `json:"next"`
	Until events.Instant `json:"until"`
	Polls int            `json:"polls,omitzero"`
}

func (*Polling) After(at events.Instant, total time.Duration) events.Instant { panic(0) }

type Prepare struct {
	Caller
	Request       wire.PrepareRequest
	RequestSHA256 events.Digest
	ExpiresAt     events.Instant
	Queued        events.Instant
	Payload       operation.Payload
	Sealing       Sealing
	Reading       Reading
	Credential    Credential
	Admit         bool
	Traceparent   string
	Tracestate    string
	TokenID       string
	Retry         bool
	RetryOf       events.EffectID
	Decided       bool
	_             []int
}

func QuorumWords(all []wire.Quorum) string { panic(0) }

type ReadBarrier struct {
}

type Reading struct {
	By     events.Digest
	At     events.Instant
	Shown  events.Raw
	SHA256 events.Digest
	Failed string
}

type RecordAlreadySent struct {
	Operation       events.OperationName
	IdempotencyKeys []string
	BusinessKeys    []string
	Remove          bool
	Tenant          events.Tenant
}

func (RecordAlreadySent) Split(limits events.Limits) (parts []RecordAlreadySent) { panic(0) }

type RecordArchived struct {
	Segment events.Archived
}

type RecoverLedger struct {
	From           string
	Fingerprint    events.Digest
	HistoryMissing bool
	Since          events.Instant
}

func RefusalError(r events.Reason) *wire.Error { panic(0) }

type RefuseForRoom struct {
	Of  Command
	Why *wire.Error
}

type RegisterOperation struct {
	Contract *operation.Contract
}

type RemovePasskey struct {
	User events.Actor
	ID   string
}

type RemoveToken struct {
	User events.Actor
	ID   string
}

type Report struct {
	EffectID        events.EffectID
	IntentSHA256    events.Digest
	Nonce           string
	Result          Result
	AuditIncomplete bool
}

type ReportUnapplied struct {
	Tenant      events.Tenant
	RunID       events.RunID
	CausalID    events.CausalID
	Operation   events.OperationName
	Fingerprint events.Digest
}

type ReportWebhook struct {
	EffectID events.EffectID
	Result   Result
}

const Resident = 4096

func Restore(from Snapshot, limit int) (*State, error) { panic(0) }

type Result struct {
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

func (Result) In(format int) Result                                                     { panic(0) }
func (Result) Kept(c *operation.Contract, p operation.Payload, secrets []string) Result { panic(0) }
func (Result) Scrubbed(secrets []string) Result                                         { panic(0) }
func (Result) Sealed(c *operation.Contract, seal func(events.Raw) string) Result        { panic(0) }

type Resume struct {
	Caller
	Scope  wire.PauseScope
	Reason string
}

type RetireOperation struct {
	Name    events.OperationName
	Version int64
}

type Revoke struct {
	Caller
	EffectID events.EffectID
	Reason   string
}

type Row struct {
	ID    string
	Value []byte
}

type Run struct {
	Tenant    events.Tenant     `json:"tenant"`
	ID        events.RunID      `json:"id"`
	Principal events.Principal  `json:"principal"`
	Cancelled bool              `json:"cancelled,omitzero"`
	Outcome   events.RunOutcome `json:"outcome,omitzero"`
	Opened    events.Position   `json:"opened,omitzero"`
	Position  events.Position   `json:"position"`
	_         int
}

type Sealing struct {
	PayloadSHA256  events.Digest
	RequestSHA256  events.Digest
	Former         []events.Digest
	FormerPayloads []events.Digest
	Keys           []string
	Stored         bool
}

type Search struct {
	_ int
}

func (Search) String() string              { panic(0) }
func (Search) Matches(x *wire.Effect) bool { panic(0) }
func SearchFor(text string) Search         { panic(0) }

const SentKeysFile = "FILE lists the idempotency keys and any business keys of the actions that the service has performed, one on each line, and must reach back before the gap"

type SettleByOperator struct {
	Caller
	EffectID       events.EffectID
	Outcome        events.Outcome
	Evidence       events.Evidence
	Signed         *policy.Signed
	Cost           events.Amounts
	ProviderRef    string
	UnchangedSince events.Position
}

func Signs(r events.Role) bool { panic(0) }

type Snapshot interface {
	At() (seq uint64, sha256 events.Digest)
	Record(Key) ([]byte, error)
	Rows(kind Kind, from string, most int) ([]Row, error)
}

const SourceWebhook = "webhook"

type StartAttempt struct {
	Caller
	EffectID         events.EffectID
	Method           events.Method
	DeadlineMS       int64
	Dispatcher       events.Dispatcher
	CredentialSHA256 events.Digest
}

type State struct {
	_ []int
}

func (*State) UserWithEmail(address string) (events.User, bool)                    { panic(0) }
func (*State) PinnedAccount(u events.User) events.Account                          { panic(0) }
func (*State) Longest(in wire.State, f func(e *Effect, since events.Instant) bool) { panic(0) }
func (*State) AssumeSentKeys(c RecordAlreadySent, at events.Instant) *State        { panic(0) }
func (*State) AwaitedApprovers(e *Effect, at events.Instant) (out []events.User)   { panic(0) }
func (*State) Authority(t events.Tenant, o events.OperationName, r wire.AuthorityRequest, at events.Instant) (*wire.Authority, *wire.Error) {
	panic(0)
}
func (*State) IsAutoDue(e *Effect, at events.Instant) bool                        { panic(0) }
func (*State) DueAuto(at events.Instant) iter.Seq[events.EffectID]                { panic(0) }
func (*State) NextAuto() (events.EffectID, events.Instant)                        { panic(0) }
func (*State) BacklogReserve() (bytes int64)                                      { panic(0) }
func (*State) Held() int64                                                        { panic(0) }
func (*State) HasUncertainSendTime(e *Effect) bool                                { panic(0) }
func (*State) NextCollectable() (_ events.Instant)                                { panic(0) }
func (*State) Collectable(at events.Instant) (n int64)                            { panic(0) }
func (*State) CollectableAt(at ...events.Instant) []int64                         { panic(0) }
func (*State) Crowded() bool                                                      { panic(0) }
func (*State) ReportsOtherJob(e *Effect, r Result) bool                           { panic(0) }
func (*State) EachContradicted(f func(*Effect) bool)                              { panic(0) }
func (*State) Decide(c Command, in Input) Decision                                { panic(0) }
func (*State) EachLapsedDropped(at events.Instant, f func(*NotDone))              { panic(0) }
func (*State) DuplicateOf(c Caller, e *Effect, at events.Instant) events.EffectID { panic(0) }
func (*State) Evaluate(c Prepare) Prepare                                         { panic(0) }
func (*State) Apply(e *events.Stored)                                             { panic(0) }
func (*State) ApplyEvent(e *events.Stored, i int)                                 { panic(0) }
func (*State) Seal(seq uint64, sha events.Digest, at events.Instant)              { panic(0) }
func (*State) ExposedOnly(c Caller, e *Effect) (fields events.Raw, limited bool)  { panic(0) }
func (*State) Astray(limit int) (out []events.EffectID)                           { panic(0) }
func (*State) Recognized(c *operation.Contract) events.Instant                    { panic(0) }
func (*State) WouldRecognize(c *operation.Contract, since events.Instant, allowed []events.OperationName) events.Instant {
	panic(0)
}
func (*State) HoldOf(name events.OperationName) Hold                         { panic(0) }
func (*State) IsHeld(e *Effect) bool                                         { panic(0) }
func (*State) IsRequester(name events.Actor, at events.Instant) bool         { panic(0) }
func (*State) Owned(e *Effect) bool                                          { panic(0) }
func (*State) Holds(t *Task, name events.Actor) bool                         { panic(0) }
func (*State) Began(r *Run, c Caller) bool                                   { panic(0) }
func (*State) Whose() map[string]string                                      { panic(0) }
func (*State) Check() []error                                                { panic(0) }
func (*State) KnownKeys(o events.OperationName, at events.Instant) KnownKeys { panic(0) }
func (*State) RevealedKeys(o events.OperationName, idempotencyKeys []string) (all []RecordAlreadySent) {
	panic(0)
}
func (*State) NotDone(id events.EffectID) *NotDone                      { panic(0) }
func (*State) NotDoneAt(id events.EffectID, at events.Instant) *NotDone { panic(0) }
func (*State) IsSuperseded(n *NotDone) bool                             { panic(0) }
func (*State) IsCalledOff(n *NotDone) bool                              { panic(0) }
func (*State) TaskEndedFor(tenant events.Tenant, id events.TaskID, p events.Principal) (end TaskEnd) {
	panic(0)
}
func (*State) HasSameKeyRules(earlier *State) bool                                  { panic(0) }
func (*State) CollectedNotDoneView(n *NotDone, at events.Instant) *wire.Effect      { panic(0) }
func (*State) EachCollectedNotDone(f func(*NotDone))                                { panic(0) }
func (*State) NotDoneCoverage(c Caller, n *NotDone) policy.Coverage                 { panic(0) }
func (*State) CheckUnchanged(id events.EffectID, since events.Position) *wire.Error { panic(0) }
func (*State) PacingOf(own *operation.Contract) Pacing                              { panic(0) }
func (*State) Passkeys(u events.User) []events.Passkey                              { panic(0) }
func (*State) SigningPasskeys(u events.User) []events.Passkey                       { panic(0) }
func (*State) HolderOf(passkey string) (events.User, bool)                          { panic(0) }
func (*State) PauseOf(e *Effect) *wire.Pause                                        { panic(0) }
func (*State) AllPauses() (all []wire.Pause)                                        { panic(0) }
func (*State) Pauses(tenant events.Tenant) []wire.Pause                             { panic(0) }
func (*State) PausesSeenBy(c Caller) []wire.Pause                                   { panic(0) }
func (*State) PausedBacklog(tenant events.Tenant) (all []wire.Held)                 { panic(0) }
func (*State) Pending(c Caller, e *Effect, at events.Instant) *wire.Pending         { panic(0) }
func (*State) CanSign(c Caller, e *Effect, at events.Instant) bool                  { panic(0) }
func (*State) PermitExpiry(e *Effect, approver events.Actor, at events.Instant) events.Instant {
	panic(0)
}
func (*State) JudgeBy(e *Effect, other *policy.Policy) (logged wire.Verdict, otherwise wire.Verdict, failed []events.PolicyError) {
	panic(0)
}
func (*State) Judge(e *Effect, other *policy.Policy) (logged wire.Verdict, otherwise wire.Verdict) {
	panic(0)
}
func (*State) IgnoresQuorums() bool                        { panic(0) }
func (*State) Touched() []Key                              { panic(0) }
func (*State) ClearTouched()                               { panic(0) }
func (*State) Record(k Key) (value []byte, held bool)      { panic(0) }
func (*State) UseRecord(k Key, use func([]byte)) bool      { panic(0) }
func (*State) Leads(k Key) (all []Key)                     { panic(0) }
func (*State) Load(k Key, value []byte) error              { panic(0) }
func (*State) EachRecord(f func(Key, []byte))              { panic(0) }
func (*State) Digest() events.Digest                       { panic(0) }
func (*State) Revoked(e *Effect, at events.Instant) string { panic(0) }
func (*State) LatestAttempt(tenant events.Tenant, run events.RunID, causal events.CausalID) events.EffectID {
	panic(0)
}
func (*State) KeyOwner(c *Causal) events.EffectID                                   { panic(0) }
func (*State) Repeated(c Prepare, at events.Instant) (latest *Causal, retries bool) { panic(0) }
func (*State) User(a events.Actor) (events.User, bool)                              { panic(0) }
func (*State) Users() []events.User                                                 { panic(0) }
func (*State) AccessRevision() int64                                                { panic(0) }
func (*State) Policy() (text string, digest events.Digest, revision int64)          { panic(0) }
func (*State) Operations() []*Operation                                             { panic(0) }
func (*State) Operation(name events.OperationName, version int64) *Operation        { panic(0) }
func (*State) MayAsk(who events.User, o *Operation) bool                            { panic(0) }
func (*State) Protects(name events.OperationName) bool                              { panic(0) }
func (*State) DeclaresSecret(name string) bool                                      { panic(0) }
func (*State) RenewsSecret(name string) bool                                        { panic(0) }
func (*State) Evict(to Snapshot, limit int)                                         { panic(0) }
func (*State) Evicted() bool                                                        { panic(0) }
func (*State) InMemory(id events.EffectID) bool                                     { panic(0) }
func (*State) Any() bool                                                            { panic(0) }
func (*State) Unread() error                                                        { panic(0) }
func (*State) Reading() *State                                                      { panic(0) }
func (*State) EachSealed(refs map[string]bool, f func(*Effect))                     { panic(0) }
func (*State) Observable(who events.User, name events.OperationName, version int64, task events.TaskID) policy.Coverage {
	panic(0)
}
func (*State) Branch() *State                                    { panic(0) }
func (*State) BranchTouched() *State                             { panic(0) }
func (*State) Head() Head                                        { panic(0) }
func (*State) Format() int                                       { panic(0) }
func (*State) Seq() uint64                                       { panic(0) }
func (*State) Effect(id events.EffectID) *Effect                 { panic(0) }
func (*State) Task(tenant events.Tenant, id events.TaskID) *Task { panic(0) }
func (*State) Run(tenant events.Tenant, id events.RunID) *Run    { panic(0) }
func (*State) Causal(tenant events.Tenant, run events.RunID, causal events.CausalID) *Causal {
	panic(0)
}
func (*State) EachEffect(f func(*Effect) bool)                                       { panic(0) }
func (*State) EachTask(f func(*Task) bool)                                           { panic(0) }
func (*State) EachOpenTask(at events.Instant, f func(*Task) bool)                    { panic(0) }
func (*State) EachRun(f func(*Run) bool)                                             { panic(0) }
func (*State) TasksAfter(tenant events.Tenant, id events.TaskID, f func(*Task) bool) { panic(0) }
func (*State) Holding() int                                                          { panic(0) }
func (*State) ResultSpace() int64                                                    { panic(0) }
func (*State) Open() int                                                             { panic(0) }
func (*State) EffectCount() int                                                      { panic(0) }
func (*State) CausalOf(id events.EffectID) (_ *Causal)                               { panic(0) }
func (*State) LastClaimed() (last *Effect, isKnown bool)                             { panic(0) }
func (*State) NextDue() events.Instant                                               { panic(0) }
func (*State) Orphans() []events.EffectID                                            { panic(0) }
func (*State) Under(t *Task, id events.TaskID) bool                                  { panic(0) }
func (*State) LimitStatuses(task *Task, at events.Instant, of LimitScope) (all []wire.LimitStatus) {
	panic(0)
}
func (*State) Token(id string) (events.Token, bool)                                      { panic(0) }
func (*State) Tokens() []events.Token                                                    { panic(0) }
func (*State) Bearer(sha256 events.Digest, at events.Instant) (events.User, *wire.Error) { panic(0) }
func (*State) IsGuardedToolError(e *Effect) bool                                         { panic(0) }
func (*State) EachTotal(f func(*Total) bool)                                             { panic(0) }
func (*State) EachCount(f func(events.OperationName, wire.State, int64) bool)            { panic(0) }
func (*State) Trace(before Trace) (Trace, []Key)                                         { panic(0) }
func (*State) EachUnapplied(f func(*Unapplied) bool)                                     { panic(0) }
func (*State) CanEnforceQuorums() bool                                                   { panic(0) }
func (*State) DescribeIgnoredQuorums() string                                            { panic(0) }
func (*State) DescribeUnenforcedRules() (warnings []string)                              { panic(0) }
func (*State) View(e *Effect, at events.Instant) *wire.Effect                            { panic(0) }
func (*State) HasLapsed(e *Effect, at events.Instant) bool                               { panic(0) }
func (*State) CollectedView(c *Causal) *wire.Effect                                      { panic(0) }
func (*State) TaskView(t *Task) *wire.Task                                               { panic(0) }
func (*State) ScopeOf(c Caller) LimitScope                                               { panic(0) }
func (*State) TaskViewAt(t *Task, at events.Instant, of LimitScope) *wire.Task           { panic(0) }
func (*State) RunView(r *Run, at events.Instant) *wire.Run                               { panic(0) }
func (*State) OperationView(o *Operation) wire.Operation                                 { panic(0) }
func (*State) MaySee(c Caller, e *Effect) bool                                           { panic(0) }
func (*State) MaySeeTask(c Caller, t *Task) bool                                         { panic(0) }
func (*State) EffectsWithReference(name events.OperationName, reference string) (found []*Effect) {
	panic(0)
}

type Sweep struct {
	Limit   int
	Recheck bool
	From    events.EffectID
}

type Tally struct {
	Tenant  events.Tenant `json:"tenant"`
	RunID   events.RunID  `json:"run_id"`
	Endings []Ending      `json:"endings"`
	_       []int
}

type Task struct {
	Tenant      events.Tenant           `json:"tenant"`
	ID          events.TaskID           `json:"id"`
	Parent      events.TaskID           `json:"parent,omitzero"`
	OpenedBy    events.Actor            `json:"opened_by"`
	Holders     []events.Actor          `json:"holders"`
	ExpiresAt   events.Instant          `json:"expires_at"`
	LivesMS     int64                   `json:"lives_ms,omitzero"`
	Exposure    events.Amounts          `json:"exposure,omitempty"`
	Accounts    map[events.Unit]Account `json:"accounts"`
	Closed      *wire.TaskClosure       `json:"closed,omitzero"`
	Opened      events.Position         `json:"opened,omitzero"`
	Position    events.Position         `json:"position"`
	Depth       int                     `json:"depth"`
	Require     []events.Guarantee      `json:"require,omitempty"`
	Limits      []Limit                 `json:"limits,omitempty"`
	Zone        *events.Zone            `json:"zone,omitzero"`
	Amended     *Amendments             `json:"amended,omitzero"`
	Caps        *ChildCaps              `json:"caps,omitzero"`
	Removed     []Limit                 `json:"removed,omitempty"`
	RemovedSoft []events.TaskLimit      `json:"removed_soft,omitempty"`
	ExpirySetAt events.Instant          `json:"expiry_set_at,omitzero"`
	_           []int
}

func (*Task) Revision() int64           { panic(0) }
func (*Task) Holds(a events.Actor) bool { panic(0) }

type TaskEnd struct {
	_ int
}

func (TaskEnd) Covers(n *NotDone) bool { panic(0) }

type Tenure struct {
	UserID string          `json:"user_id"`
	Until  events.Position `json:"until"`
	At     events.Instant  `json:"at"`
}

func TokensUnsupported() *wire.Error { panic(0) }

type Total struct {
	Tenant     events.Tenant        `json:"tenant"`
	Principal  events.Principal     `json:"principal"`
	Operation  events.OperationName `json:"operation"`
	Prepared   int64                `json:"prepared,omitzero"`
	Permitted  int64                `json:"permitted,omitzero"`
	Refused    int64                `json:"refused,omitzero"`
	Admitted   int64                `json:"admitted,omitzero"`
	Dispatched int64                `json:"dispatched,omitzero"`
	Unknown    int64                `json:"unknown,omitzero"`
	Settled    int64                `json:"settled,omitzero"`
	Protected  int64                `json:"protected,omitzero"`
	Bytes      int64                `json:"bytes"`
}

func (*Total) In(s wire.State) int64 { panic(0) }
func (*Total) Open() int64           { panic(0) }
func (*Total) Records() int64        { panic(0) }

type Trace [16]byte

type Unapplied struct {
	Tenant    events.Tenant        `json:"tenant"`
	Operation events.OperationName `json:"operation"`
	EffectID  events.EffectID      `json:"effect_id"`
	RunID     events.RunID         `json:"run_id"`
	CausalID  events.CausalID      `json:"causal_id"`
	wire.Unapplied
	Open   bool            `json:"open,omitzero"`
	Raised events.Position `json:"raised"`
	Seen   []events.Digest `json:"seen"`
}

func UnblockCommand(name events.OperationName) string { panic(0) }

const UnitEffects events.Unit = "effects"

type Unknown struct {
	events.Unknown
	Since events.Instant `json:"since"`
}

type Withdraw struct {
	Caller
	EffectID events.EffectID
	Reason   string
}

type countedCost struct {
	Task   events.TaskID  `json:"task"`
	Limit  int64          `json:"limit"`
	Until  events.Instant `json:"until"`
	Amount int64          `json:"amount"`
}

type draft struct {
	_ []int
}

type keyState string

type reliance struct {
	CausalID events.CausalID `json:"causal_id"`
	EffectID events.EffectID `json:"effect_id"`
	RunID    events.RunID    `json:"run_id"`
}
