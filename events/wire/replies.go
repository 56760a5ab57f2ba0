package wire

import "github.com/effectd/effectd/events"

// State is the lifecycle state of an effect (SPEC 5).
type State string

// The states.
const (
	StatePrepared   State = "prepared"
	StatePermitted  State = "permitted"
	StateRefused    State = "refused"
	StateAdmitted   State = "admitted"
	StateDispatched State = "dispatched"
	StateUnknown    State = "unknown"
	StateSettled    State = "settled"
)

// States returns all states in lifecycle order.
func States() []State {
	return []State{StatePrepared, StatePermitted, StateRefused, StateAdmitted, StateDispatched, StateUnknown, StateSettled}
}

// Terminal reports whether s is a final state.
func (s State) Terminal() bool { return s == StateRefused || s == StateSettled }

// PermitState is the state of an effect's permit.
type PermitState string

// The permit states.
const (
	PermitPendingState PermitState = "pending"
	PermitIssued       PermitState = "issued"
	PermitConsumed     PermitState = "consumed"
	PermitRevoked      PermitState = "revoked"
	PermitExpired      PermitState = "expired"
	PermitRefused      PermitState = "refused"
)

// Effect is the reply that describes one effect.
type Effect struct {
	EffectID  events.EffectID      `json:"effect_id"`
	State     State                `json:"state"`
	Operation events.OperationName `json:"operation,omitzero"`
	Version   int64                `json:"version,omitzero"`
	Tenant    events.Tenant        `json:"tenant,omitzero"`
	Principal events.Principal     `json:"principal,omitzero"`
	TaskID    events.TaskID        `json:"task_id,omitzero"`
	RunID     events.RunID         `json:"run_id,omitzero"`
	CausalID  events.CausalID      `json:"causal_id,omitzero"`
	// Subject is the person on whose behalf the producer claims to act.
	Subject        string                `json:"subject,omitzero"`
	Resource       string                `json:"resource,omitzero"`
	BindingDigest  events.Digest         `json:"binding_digest,omitzero"`
	IntentSHA256   events.Digest         `json:"intent_sha256,omitzero"`
	IdempotencyKey events.IdempotencyKey `json:"idempotency_key,omitzero"`
	// BusinessKey is the normalized value of the contract's unique.key.
	BusinessKey string `json:"business_key,omitzero"`
	// DuplicateOf is the earlier effect with the same business key, if there is one and the caller
	// may see it.
	DuplicateOf events.EffectID `json:"duplicate_of,omitzero"`
	// Refusal explains why the policy or an approver refused the effect.
	Refusal *events.Refusal `json:"refusal,omitzero"`
	// KeySent is the idempotency key as it is sent to the service, if the contract reformats it.
	KeySent string         `json:"key_sent,omitzero"`
	Permit  *Permit        `json:"permit,omitzero"`
	MaxCost events.Amounts `json:"max_cost,omitempty"`
	// Require lists the guarantees that the request and its tasks require.
	Require     []events.Guarantee       `json:"require,omitempty"`
	Reservation []events.ReservationLine `json:"reservation"`
	// Preview is the service's preview of the effect.
	Preview events.Raw `json:"preview,omitzero"`
	// Previewed describes how the preview was obtained, or why it failed.
	Previewed *events.Previewed `json:"previewed,omitzero"`
	Receipt   *events.Receipt   `json:"receipt,omitzero"`
	Outcome   events.Outcome    `json:"outcome,omitzero"`
	Means     events.Means      `json:"means,omitzero"`
	Reason    events.Reason     `json:"reason,omitzero"`
	// Detail is the explanation that a user gave for denying, revoking or withdrawing the effect.
	Detail      string           `json:"detail,omitzero"`
	Evidence    *events.Evidence `json:"evidence,omitzero"`
	ProviderRef string           `json:"provider_ref,omitzero"`
	// Result is the value of the matched rule's result expression.
	Result events.Raw `json:"result,omitzero"`
	// Retryable is set if resubmitting the step with `retry` would create another attempt.
	Retryable bool `json:"retryable,omitzero"`
	// RetryAfterMS is the delay that the service requested before a retry.
	RetryAfterMS int64 `json:"retry_after_ms,omitzero"`
	// RetryNumber is 2 for the first retry. It is absent in a step's first attempt.
	RetryNumber int `json:"retry_number,omitzero"`
	// LatestAttempt is set if the step has a later attempt.
	LatestAttempt events.EffectID `json:"latest_attempt,omitzero"`
	// HeldBy is the reason why an admitted effect has not been sent yet.
	HeldBy          HeldBy         `json:"held_by,omitzero"`
	HeldUntil       events.Instant `json:"held_until,omitzero"`  // as in [Held]
	HeldDetail      string         `json:"held_detail,omitzero"` // as in [Held]
	Cost            events.Amounts `json:"cost,omitempty"`
	Overrun         events.Amounts `json:"overrun,omitempty"`
	CostInvalid     bool           `json:"cost_invalid,omitzero"`
	Late            bool           `json:"late,omitzero"`
	AuditIncomplete bool           `json:"audit_incomplete,omitzero"`
	Unknown         *Unknown       `json:"unknown,omitzero"`
	Attempts        []Attempt      `json:"attempts"`
	Acknowledged    *Acknowledged  `json:"acknowledged,omitzero"`
	// Completion is the final result of a job that the service had initially only accepted.
	Completion       *Completion           `json:"completion,omitzero"`
	Contradicted     []events.Contradicted `json:"contradicted,omitempty"`
	AdmitError       *AdmitError           `json:"admit_error,omitzero"`
	CreatedAt        events.Instant        `json:"created_at,omitzero"`
	UpdatedAt        events.Instant        `json:"updated_at,omitzero"`
	ExpiresAt        events.Instant        `json:"expires_at,omitzero"`
	IdempotencyUntil events.Instant        `json:"idempotency_until,omitzero"`
	Position         events.Position       `json:"position"`
	Repeat           bool                  `json:"repeat"`
}

// Permit describes the permit of an effect.
type Permit struct {
	State     PermitState     `json:"state"`
	ID        events.PermitID `json:"id,omitzero"`
	Kind      string          `json:"kind,omitzero"`
	Approver  events.Actor    `json:"approver,omitzero"`
	ExpiresAt events.Instant  `json:"expires_at,omitzero"`
	// Approvers lists up to 16 users who may approve a pending effect, or is nil if no users are
	// listed. The field is a pointer so that Permit remains comparable.
	Approvers *[]events.Actor `json:"approvers,omitzero"`
	// Approvals lists the users who have signed an approval, oldest first. While the permit is
	// pending, approvals that are no longer valid are omitted. The field is nil for a permit issued
	// by policy, and in log formats before 3.
	Approvals *[]events.Actor `json:"approvals,omitzero"`
	// Needed is the total number of approvals required, including those in Approvals. If several
	// groups must approve, Needed decreases when a user who belongs to more than one of those
	// groups signs.
	Needed int `json:"needed,omitzero"`
	// Quorums lists the policies with @approvals or @approvers that apply to a pending effect.
	Quorums *[]Quorum `json:"quorums,omitzero"`
}

// Unknown describes why an effect's outcome is unknown, and when it became unknown.
type Unknown struct {
	Reason   events.Reason    `json:"reason"`
	Since    events.Instant   `json:"since"`
	Evidence *events.Evidence `json:"evidence,omitzero"`
}

// An Attempt is one reconciliation attempt. Result is empty while the attempt is running. Evidence
// contains the observations from an inconclusive attempt.
type Attempt struct {
	AttemptID events.AttemptID     `json:"attempt_id"`
	Method    events.Method        `json:"method"`
	Result    events.AttemptResult `json:"result,omitzero"`
	Deadline  events.Instant       `json:"deadline"`
	Evidence  *events.Evidence     `json:"evidence,omitzero"`
	// Unanswered is set if the service did not process the query. Such an attempt does not count
	// toward the attempt limit.
	Unanswered bool `json:"unanswered,omitzero"`
}

// Completion is the final result of a job that the service had accepted. Cost is any additional
// amount beyond what was charged when the job was accepted.
type Completion struct {
	Outcome     events.Outcome  `json:"outcome"`
	Reason      events.Reason   `json:"reason"`
	Evidence    events.Evidence `json:"evidence"`
	Cost        events.Amounts  `json:"cost"`
	CostInvalid bool            `json:"cost_invalid,omitzero"`
	ProviderRef string          `json:"provider_ref,omitzero"`
	At          events.Instant  `json:"at"`
}

// Acknowledged records who accepted the risk of an unknown outcome.
type Acknowledged struct {
	By     events.Actor   `json:"by"`
	Reason string         `json:"reason"`
	At     events.Instant `json:"at"`
}

// AdmitError describes why a permitted effect could not be admitted, and when admission first
// failed for that reason.
type AdmitError struct {
	At      events.Instant `json:"at,omitzero"`
	Code    Code           `json:"code"`
	Message string         `json:"message"`
}

// Budget is a task's balance in one unit. Unknown is the part of Reserved that is held by effects
// with unknown outcomes. Available is max − reserved − spent, capped by the available budget of the
// task's ancestors.
type Budget struct {
	Max       int64 `json:"max"`
	Reserved  int64 `json:"reserved"`
	Spent     int64 `json:"spent"`
	Unknown   int64 `json:"unknown"`
	Available int64 `json:"available"`
}

// Task is the reply that describes one task.
type Task struct {
	TaskID    events.TaskID          `json:"task_id"`
	Parent    events.TaskID          `json:"parent,omitzero"`
	Holders   []events.Actor         `json:"holders"`
	ExpiresAt events.Instant         `json:"expires_at"`
	Closed    *TaskClosure           `json:"closed,omitzero"`
	Budgets   map[events.Unit]Budget `json:"budgets"`
	Exposure  events.Amounts         `json:"exposure,omitempty"`
	// Require lists the guarantees that every contract used in the task or its descendants must
	// provide.
	Require []events.Guarantee `json:"require,omitempty"`
	// Revision is 1 plus the number of amendments.
	Revision int64         `json:"revision"`
	Limits   []LimitStatus `json:"limits,omitempty"`
	// InheritedLimits lists the limits of the task's ancestors, which also apply to the task.
	InheritedLimits []LimitStatus `json:"inherited_limits,omitempty"`
	// Timezone is the time zone of the task's calendar windows. If it is absent, UTC is used.
	Timezone string          `json:"timezone,omitzero"`
	Position events.Position `json:"position"`
	Repeat   bool            `json:"repeat"`
}

// TaskClosure records when, why and by whom a task was closed.
type TaskClosure struct {
	At     events.Instant `json:"at"`
	By     events.Actor   `json:"by"`
	Reason string         `json:"reason,omitzero"`
}

// Run is the reply that describes one run.
type Run struct {
	RunID     events.RunID      `json:"run_id"`
	Principal events.Principal  `json:"principal"`
	Outcome   events.RunOutcome `json:"outcome,omitzero"`
	Cancelled bool              `json:"cancelled,omitzero"`
	Effects   map[State]int64   `json:"effects"`
	// Outcomes counts the settled effects by outcome.
	Outcomes map[events.Outcome]int64 `json:"outcomes,omitempty"`
	// AuditIncomplete counts the effects whose result was spooled.
	AuditIncomplete int64 `json:"audit_incomplete,omitzero"`
	// Accepted counts the settled effects whose job was accepted but is not known to have finished.
	// Completions counts the finished jobs by outcome.
	Accepted    int64                    `json:"accepted,omitzero"`
	Completions map[events.Outcome]int64 `json:"completions,omitempty"`
	Position    events.Position          `json:"position"`
	Repeat      bool                     `json:"repeat"`
}

// List is a page of items.
type List[T any] struct {
	Items    []T             `json:"items"`
	Cursor   string          `json:"cursor,omitzero"`
	Position events.Position `json:"position"`
}

// Decided is the result for one effect in a batch. Error is set if the decision was refused. Effect
// is nil if no effect with that ID is visible to the caller.
type Decided struct {
	*Effect
	Error *Error `json:"error,omitzero"`
}

// Decisions is the reply to a batch [ApprovalRequest], in request order.
type Decisions struct {
	Items []Decided `json:"items"`
}

// A HistoryItem is one event of an effect, as stored in the log.
type HistoryItem struct {
	Position events.Position `json:"position"`
	Event    events.Raw      `json:"event"`
	// Redacted is set if the payload was removed because the caller may not read the log. The
	// digest of Event then differs from the logged event's digest.
	Redacted bool `json:"redacted,omitzero"`
}

// History lists the events of one effect, oldest first.
type History = List[HistoryItem]

// Operation is the reply that describes one registered contract version.
type Operation struct {
	Name        events.OperationName `json:"name"`
	Version     int64                `json:"version"`
	Digest      events.Digest        `json:"digest"`
	Description string               `json:"description,omitzero"`
	Adapter     string               `json:"adapter"`
	Retired     bool                 `json:"retired,omitzero"`
	Input       events.Raw           `json:"input,omitzero"`
	Units       []events.Unit        `json:"units"`
	// Cost contains the contract's maximum-cost expression for each unit.
	Cost     map[events.Unit]string `json:"cost,omitempty"`
	Outcomes bool                   `json:"outcomes,omitzero"` // the contract has outcome rules
	// Supports maps the name of each guarantee to whether the contract provides it.
	Supports map[string]bool `json:"supports"`
	// Unique is the contract's declaration of a business key.
	Unique *Unique `json:"unique,omitzero"`
	// ReadOnly is set if the owner has declared that the operation has no side effects.
	ReadOnly bool `json:"read_only,omitzero"`
	// ReturnResponse is set if the producer of an effect may read the service's response.
	ReturnResponse bool `json:"return_response,omitzero"`
	// Refused is set if policy denies this operation to the calling producer, whatever the payload.
	Refused bool `json:"refused,omitzero"`
	// Until is the time after which the operation stops accepting new effects, unless the owner
	// explicitly allows them. The field is set if part of the ledger's history is missing, because
	// the service could then repeat an effect from the missing part.
	Until events.Instant `json:"until,omitzero"`
}

// Unique describes an operation's business key, which identifies duplicate requests.
type Unique struct {
	Key string `json:"key"` // the template of the business key
	// WithinMS is how long a successful effect holds the key. If WithinMS is absent, the key is
	// never released.
	WithinMS  int64  `json:"within_ms,omitzero"`
	Duplicate string `json:"duplicate"` // "refuse" or "approval"
}

// Pending describes an effect that awaits approval. It includes the approval and denial statements
// for the calling approver to sign.
type Pending struct {
	EffectID  events.EffectID      `json:"effect_id"`
	Operation events.OperationName `json:"operation"`
	Resource  string               `json:"resource"`
	Principal events.Principal     `json:"principal"` // the requester
	// Subject is the person on whose behalf the requester claims to act.
	Subject string     `json:"subject,omitzero"`
	Exposed events.Raw `json:"exposed"` // the payload fields that approvers see
	// BusinessKey is the normalized value of the contract's unique.key.
	BusinessKey string `json:"business_key,omitzero"`
	// Duplicate describes the earlier effect that holds the same business key, if there is one.
	Duplicate *Duplicate `json:"duplicate,omitzero"`
	// Lifts lists the controls that an approval would override. Statement contains the same list.
	Lifts *events.Lifts `json:"lifts,omitzero"`
	// Limits lists the hard and soft limits that the effect would exceed now. Their usage does not
	// include this effect.
	Limits []LimitStatus `json:"limits,omitempty"`
	// References lists the effects that the payload refers to.
	References    []Referenced                 `json:"references,omitempty"`
	Preview       events.Raw                   `json:"preview,omitzero"`
	Previewed     *events.Previewed            `json:"previewed,omitzero"`
	Reason        string                       `json:"reason"` // why the effect needs approval
	Budget        map[events.Unit]BudgetChange `json:"budget"`
	ExpiresAt     events.Instant               `json:"expires_at"`
	Statement     string                       `json:"statement"`
	DenyStatement string                       `json:"deny_statement"`

	// Approvals, Needed and Quorums are as in [Permit].
	Approvals []events.Actor `json:"approvals,omitempty"`
	Needed    int            `json:"needed,omitzero"`
	Quorums   []Quorum       `json:"quorums,omitempty"`
	// Signed is set if the caller has already approved and the effect is waiting for other
	// approvers. Such an effect is returned only when requested by ID.
	Signed bool `json:"signed,omitzero"`
}

// Duplicate describes the first effect that holds the business key of a pending effect.
type Duplicate struct {
	EffectID  events.EffectID  `json:"effect_id"`
	Principal events.Principal `json:"principal"`
	State     State            `json:"state,omitzero"` // absent if Collected is set
	Collected bool             `json:"collected,omitzero"`
	// Unsettled is set if this effect, or another effect with the same key, has no final outcome
	// yet and so may still happen.
	Unsettled bool `json:"unsettled"`
	Others    int  `json:"others,omitzero"` // number of other effects that hold the key
	// Approvable is false if the contract refuses duplicates. In that case, an approval terminates
	// the pending effect instead of sending it.
	Approvable bool `json:"approvable"`
	// Effect and Exposed are absent if the effect was collected or the approver may not observe it.
	Effect  *Effect    `json:"effect,omitzero"`
	Exposed events.Raw `json:"exposed,omitzero"`
}

// Referenced is the current state of an effect that a payload field refers to.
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

// BudgetChange is the budget available in the effect's task and its ancestors before and after
// admission. After is negative if the budget is insufficient.
type BudgetChange struct {
	Before int64 `json:"before"`
	After  int64 `json:"after"`
}

// PendingList is the reply to permit.pending.
type PendingList struct {
	Pending  []Pending       `json:"pending"`
	Cursor   string          `json:"cursor,omitzero"`
	Position events.Position `json:"position"`
}

// Status is the reply to ledger.status.
type Status struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	Stream   string          `json:"stream"`
	// Store describes how the log is stored. It is absent in log format 1.
	Store            events.Store    `json:"store,omitzero"`
	StoreFingerprint events.Digest   `json:"store_fingerprint"`
	Position         events.Position `json:"position"`
	Seq              uint64          `json:"seq"`
	Trusted          bool            `json:"trusted"`
	// Reason explains why the log is distrusted, and at which position.
	Reason       string `json:"reason,omitzero"`
	ClockTrusted bool   `json:"clock_trusted"`
	// Newer is set if the log is intact, but was written by a newer version of effectd.
	Newer          bool            `json:"newer,omitzero"`
	Dispatching    bool            `json:"dispatching"`
	Node           string          `json:"node"`
	Program        string          `json:"program"`
	Format         int             `json:"format"`           // the current log format
	Standby        bool            `json:"standby,omitzero"` // another node is the leader
	PolicyRevision int64           `json:"policy_revision"`
	UsersRevision  int64           `json:"users_revision,omitzero"`
	Limits         events.Limits   `json:"limits"`
	Usage          Usage           `json:"usage"`
	Effects        map[State]int64 `json:"effects"`
	Intake         Intake          `json:"intake"`
	Heads          Heads           `json:"heads"`
	Feed           Feed            `json:"feed"`
	// Nodes lists the nodes of a ledger on an external server, sorted by name.
	Nodes []NodeStatus `json:"nodes,omitempty"`
	// Pauses lists the active pauses in the caller's tenant, oldest first.
	Pauses []Pause `json:"pauses,omitempty"`
	// Held lists the operations that have admitted effects waiting to be sent, with the reasons.
	Held []Held `json:"held,omitempty"`
	// Troubles lists current failures that do not affect the log's integrity, each with its cause,
	// such as a full disk. The ledger recovers automatically once the cause is fixed.
	Troubles []string `json:"troubles,omitzero"`
	// Warnings lists problems that need attention before they cause a failure, such as an expiring
	// certificate.
	Warnings []string       `json:"warnings,omitzero"`
	Time     events.Instant `json:"time"`
}

// Usage is the current consumption of the ledger's limits.
type Usage struct {
	EffectRecords int64 `json:"effect_records"`
	LiveBytes     int64 `json:"live_bytes"`
	LogBytes      int64 `json:"log_bytes"`
}

// UsageReply reports the retained records, their owners and their retention times. Sizes are in
// bytes.
type UsageReply struct {
	Limits events.Limits `json:"limits"`
	Usage  Usage         `json:"usage"`
	// LiveKept is the space reserved in the live state for non-terminal effects. Together with
	// usage.live_bytes, it counts against limits.live_bytes.
	LiveKept int64 `json:"live_kept"`
	// LogKept is the log space reserved for unsettled effects. LogFree is the space that remains
	// for new effects.
	LogKept int64 `json:"log_kept"`
	LogFree int64 `json:"log_free"`
	// Items lists the usage in the caller's tenant, largest first. The item with no principal or
	// operation is the total for all other tenants.
	Items []Holding `json:"items"`
	// Collectable lists, for a series of times, the cumulative number of records that can be
	// garbage-collected by then. Non-terminal effects are excluded.
	Collectable []Collectable   `json:"collectable"`
	Payloads    Payloads        `json:"payloads"`
	Position    events.Position `json:"position"`
}

// Holding is the storage used by the effects of one principal and operation.
type Holding struct {
	Principal events.Principal     `json:"principal,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Records   int64                `json:"records"`
	Bytes     int64                `json:"bytes"`
	// Open is the number of effects that are neither settled nor refused.
	Open int64 `json:"open"`
	// Protected is the number of effects whose payload is stored outside the log.
	Protected int64 `json:"protected"`
}

// Collectable is the number of records that can be garbage-collected by a given time.
type Collectable struct {
	By      events.Instant `json:"by"`
	Records int64          `json:"records"`
}

// Payloads is the status of the stream of protected payloads.
type Payloads struct {
	Reason string `json:"reason,omitzero"` // why the stream is unavailable
	Count  int64  `json:"count"`
	Bytes  int64  `json:"bytes"`
	Max    int64  `json:"max"`
}

// UpgradeReply reports the log format after an upgrade.
type UpgradeReply struct {
	Format int `json:"format"`
}

// ClockReply reports the ledger time.
type ClockReply struct {
	Time         events.Instant `json:"time"`
	ClockTrusted bool           `json:"clock_trusted"`
}
