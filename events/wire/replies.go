package wire

import "github.com/effectd/effectd/events"

// State is where an effect stands (SPEC 5).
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

// States lists every state, in the order of an effect's life.
func States() []State {
	return []State{StatePrepared, StatePermitted, StateRefused, StateAdmitted, StateDispatched, StateUnknown, StateSettled}
}

// Terminal reports whether nothing follows the state.
func (s State) Terminal() bool { return s == StateRefused || s == StateSettled }

// PermitState is where the one-use authority of an effect stands.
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

// Effect is the reply about one effect.
type Effect struct {
	EffectID         events.EffectID          `json:"effect_id"`
	State            State                    `json:"state"`
	Operation        events.OperationName     `json:"operation,omitzero"`
	Version          int64                    `json:"version,omitzero"`
	Tenant           events.Tenant            `json:"tenant,omitzero"`
	Principal        events.Principal         `json:"principal,omitzero"`
	TaskID           events.TaskID            `json:"task_id,omitzero"`
	RunID            events.RunID             `json:"run_id,omitzero"`
	CausalID         events.CausalID          `json:"causal_id,omitzero"`
	Subject          string                   `json:"subject,omitzero"` // on whose behalf, in the producer's words
	Resource         string                   `json:"resource,omitzero"`
	BindingDigest    events.Digest            `json:"binding_digest,omitzero"`
	IntentSHA256     events.Digest            `json:"intent_sha256,omitzero"`
	IdempotencyKey   events.IdempotencyKey    `json:"idempotency_key,omitzero"`
	KeySent          string                   `json:"key_sent,omitzero"` // as the service gets it, where the contract gives it another form
	Permit           *Permit                  `json:"permit,omitzero"`
	MaxCost          events.Amounts           `json:"max_cost,omitempty"`
	Require          []events.Guarantee       `json:"require,omitempty"` // what the request and its tasks wanted of the contract
	Reservation      []events.ReservationLine `json:"reservation"`
	Preview          events.Raw               `json:"preview,omitzero"`   // what the service showed before commitment
	Previewed        *events.Previewed        `json:"previewed,omitzero"` // how it was read, or why it was not
	Receipt          *events.Receipt          `json:"receipt,omitzero"`
	Outcome          events.Outcome           `json:"outcome,omitzero"`
	Means            events.Means             `json:"means,omitzero"`
	Reason           events.Reason            `json:"reason,omitzero"`
	Detail           string                   `json:"detail,omitzero"` // of a refused one: why, in the words of who ended it
	Evidence         *events.Evidence         `json:"evidence,omitzero"`
	ProviderRef      string                   `json:"provider_ref,omitzero"`
	Result           events.Raw               `json:"result,omitzero"`         // the value of the matched rule's result expression
	Retryable        bool                     `json:"retryable,omitzero"`      // a submit with retry creates the next attempt
	RetryAfterMS     int64                    `json:"retry_after_ms,omitzero"` // the delay that the service requested
	RetryNumber      int                      `json:"retry_number,omitzero"`   // 2, 3, …; absent in a step's first attempt
	LatestAttempt    events.EffectID          `json:"latest_attempt,omitzero"` // if the step has a later attempt
	HeldBy           HeldBy                   `json:"held_by,omitzero"`        // why an admitted effect waits
	HeldUntil        events.Instant           `json:"held_until,omitzero"`     // as in [Held]
	HeldDetail       string                   `json:"held_detail,omitzero"`    // as in [Held]
	Cost             events.Amounts           `json:"cost,omitempty"`
	Overrun          events.Amounts           `json:"overrun,omitempty"`
	CostInvalid      bool                     `json:"cost_invalid,omitzero"`
	Late             bool                     `json:"late,omitzero"`
	AuditIncomplete  bool                     `json:"audit_incomplete,omitzero"`
	Unknown          *Unknown                 `json:"unknown,omitzero"`
	Attempts         []Attempt                `json:"attempts"`
	Acknowledged     *Acknowledged            `json:"acknowledged,omitzero"`
	Completion       *Completion              `json:"completion,omitzero"` // of what was only accepted
	Contradicted     []events.Contradicted    `json:"contradicted,omitempty"`
	AdmitError       *AdmitError              `json:"admit_error,omitzero"`
	CreatedAt        events.Instant           `json:"created_at,omitzero"`
	UpdatedAt        events.Instant           `json:"updated_at,omitzero"`
	ExpiresAt        events.Instant           `json:"expires_at,omitzero"`
	IdempotencyUntil events.Instant           `json:"idempotency_until,omitzero"`
	Position         events.Position          `json:"position"`
	Repeat           bool                     `json:"repeat"`
}

// Permit is the state of the authority of an effect.
type Permit struct {
	State     PermitState     `json:"state"`
	ID        events.PermitID `json:"id,omitzero"`
	Kind      string          `json:"kind,omitzero"`
	Approver  events.Actor    `json:"approver,omitzero"`
	ExpiresAt events.Instant  `json:"expires_at,omitzero"`
	// Approvers are who may approve it, while it waits; 16 at most. Nil: nobody is named. The
	// pointer keeps a Permit comparable.
	Approvers *[]events.Actor `json:"approvers,omitzero"`
}

// Unknown says why nothing is proven and since when.
type Unknown struct {
	Reason   events.Reason    `json:"reason"`
	Since    events.Instant   `json:"since"`
	Evidence *events.Evidence `json:"evidence,omitzero"`
}

// Attempt is one reconciliation attempt; no Result while it runs. Evidence is what an
// attempt saw that proved nothing.
type Attempt struct {
	AttemptID  events.AttemptID     `json:"attempt_id"`
	Method     events.Method        `json:"method"`
	Result     events.AttemptResult `json:"result,omitzero"`
	Deadline   events.Instant       `json:"deadline"`
	Evidence   *events.Evidence     `json:"evidence,omitzero"`
	Unanswered bool                 `json:"unanswered,omitzero"` // the service did not answer the question; it does not count
}

// Completion is what became of a job that the service had accepted. Cost is what it
// cost beyond what was charged when it was accepted.
type Completion struct {
	Outcome     events.Outcome  `json:"outcome"`
	Reason      events.Reason   `json:"reason"`
	Evidence    events.Evidence `json:"evidence"`
	Cost        events.Amounts  `json:"cost"`
	CostInvalid bool            `json:"cost_invalid,omitzero"`
	ProviderRef string          `json:"provider_ref,omitzero"`
	At          events.Instant  `json:"at"`
}

// Acknowledged says who accepted the risk of an unknown outcome.
type Acknowledged struct {
	By     events.Actor   `json:"by"`
	Reason string         `json:"reason"`
	At     events.Instant `json:"at"`
}

// AdmitError says why a permitted effect was not admitted, and since when.
type AdmitError struct {
	At      events.Instant `json:"at,omitzero"`
	Code    Code           `json:"code"`
	Message string         `json:"message"`
}

// Budget is the account of one unit in one task. Reserved includes what unknown
// effects hold; Unknown is that part. Available is max − reserved − spent, or
// what the ancestors leave if that is less.
type Budget struct {
	Max       int64 `json:"max"`
	Reserved  int64 `json:"reserved"`
	Spent     int64 `json:"spent"`
	Unknown   int64 `json:"unknown"`
	Available int64 `json:"available"`
}

// Task is the reply about one task.
type Task struct {
	TaskID    events.TaskID          `json:"task_id"`
	Parent    events.TaskID          `json:"parent,omitzero"`
	Holders   []events.Actor         `json:"holders"`
	ExpiresAt events.Instant         `json:"expires_at"`
	Closed    *TaskClosure           `json:"closed,omitzero"`
	Budgets   map[events.Unit]Budget `json:"budgets"`
	Exposure  events.Amounts         `json:"exposure,omitempty"`
	Require   []events.Guarantee     `json:"require,omitempty"` // of every contract that is used in it, or below
	Position  events.Position        `json:"position"`
	Repeat    bool                   `json:"repeat"`
}

// TaskClosure says when and why a task was closed.
type TaskClosure struct {
	At     events.Instant `json:"at"`
	By     events.Actor   `json:"by"`
	Reason string         `json:"reason,omitzero"`
}

// Run is the reply about one run.
type Run struct {
	RunID     events.RunID      `json:"run_id"`
	Principal events.Principal  `json:"principal"`
	Outcome   events.RunOutcome `json:"outcome,omitzero"`
	Cancelled bool              `json:"cancelled,omitzero"`
	Effects   map[State]int64   `json:"effects"`
	// Outcomes counts settled effects by what was proven of them.
	Outcomes map[events.Outcome]int64 `json:"outcomes,omitempty"`
	// AuditIncomplete counts effects whose result has waited outside of the log.
	AuditIncomplete int64 `json:"audit_incomplete,omitzero"`
	// Accepted counts settled effects whose job was accepted and is not known to be over;
	// Completions those that are, by what became of them.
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

// Decided is what became of one of several effects: the effect as it stands, with Error where the
// decision was refused. Without an effect the caller has none of that id.
type Decided struct {
	*Effect
	Error *Error `json:"error,omitzero"`
}

// Decisions answers [ApprovalRequest] about several effects, in their order.
type Decisions struct {
	Items []Decided `json:"items"`
}

// HistoryItem is one event of an effect, as the log holds it.
type HistoryItem struct {
	Position events.Position `json:"position"`
	Event    events.Raw      `json:"event"`
	// Redacted: who asks does not read the log, so the payload is left out. The event in the
	// log has another digest.
	Redacted bool `json:"redacted,omitzero"`
}

// History is the events of one effect, oldest first.
type History = List[HistoryItem]

// Operation is the reply about one registered contract version.
type Operation struct {
	Name        events.OperationName `json:"name"`
	Version     int64                `json:"version"`
	Digest      events.Digest        `json:"digest"`
	Description string               `json:"description,omitzero"`
	Adapter     string               `json:"adapter"`
	Retired     bool                 `json:"retired,omitzero"`
	Input       events.Raw           `json:"input,omitzero"`
	Units       []events.Unit        `json:"units"`
	// Cost is what an effect costs at most, as the contract says it: an expression for each unit.
	Cost     map[events.Unit]string `json:"cost,omitempty"`
	Outcomes bool                   `json:"outcomes,omitzero"` // it says what answers of the service prove
	Supports map[string]bool        `json:"supports"`          // every guarantee, by its name
	// Refused: policy refuses the producer who asks every effect of it, whatever the payload.
	Refused bool `json:"refused,omitzero"`
	// Until is when it takes no new effects any more unless its owner allows them: a part of
	// the ledger's history is missing, and later the service may do again what was done there.
	Until events.Instant `json:"until,omitzero"`
}

// Pending is one effect that waits for approval, with both statements ready to
// sign for the approver who asked.
type Pending struct {
	EffectID      events.EffectID              `json:"effect_id"`
	Operation     events.OperationName         `json:"operation"`
	Resource      string                       `json:"resource"`
	Principal     events.Principal             `json:"principal"`            // who asks
	Subject       string                       `json:"subject,omitzero"`     // on whose behalf, in the words of who asks
	Exposed       events.Raw                   `json:"exposed"`              // the payload fields that approvers see
	References    []Referenced                 `json:"references,omitempty"` // effects that the payload names
	Preview       events.Raw                   `json:"preview,omitzero"`
	Previewed     *events.Previewed            `json:"previewed,omitzero"`
	Reason        string                       `json:"reason"` // why it waits
	Budget        map[events.Unit]BudgetChange `json:"budget"`
	ExpiresAt     events.Instant               `json:"expires_at"`
	Statement     string                       `json:"statement"`
	DenyStatement string                       `json:"deny_statement"`
}

// Referenced is an effect that a payload field names, as it is now.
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

// BudgetChange is what the effect's task and its ancestors leave before its
// admission, and after it; negative when it is not enough.
type BudgetChange struct {
	Before int64 `json:"before"`
	After  int64 `json:"after"`
}

// PendingList is the reply of permit.pending.
type PendingList struct {
	Pending  []Pending       `json:"pending"`
	Cursor   string          `json:"cursor,omitzero"`
	Position events.Position `json:"position"`
}

// Status is the reply of ledger.status.
type Status struct {
	LedgerID         events.LedgerID `json:"ledger_id"`
	Stream           string          `json:"stream"`
	Store            events.Store    `json:"store,omitzero"` // how the log is kept; absent in format 1
	StoreFingerprint events.Digest   `json:"store_fingerprint"`
	Position         events.Position `json:"position"`
	Seq              uint64          `json:"seq"`
	Trusted          bool            `json:"trusted"`
	Reason           string          `json:"reason,omitzero"` // why it is not trusted, and at which position
	ClockTrusted     bool            `json:"clock_trusted"`
	Newer            bool            `json:"newer,omitzero"` // it is no damage: a later version of the program has written the log
	Dispatching      bool            `json:"dispatching"`
	Node             string          `json:"node"`
	Program          string          `json:"program"`
	Format           int             `json:"format"`           // of the entries that the log is written in
	Standby          bool            `json:"standby,omitzero"` // another node writes
	PolicyRevision   int64           `json:"policy_revision"`
	UsersRevision    int64           `json:"users_revision,omitzero"`
	Limits           events.Limits   `json:"limits"`
	Usage            Usage           `json:"usage"`
	Effects          map[State]int64 `json:"effects"`
	Intake           Intake          `json:"intake"`
	Heads            Heads           `json:"heads"`
	Feed             Feed            `json:"feed"`
	// Nodes lists the nodes of a ledger on an external server, sorted by name.
	Nodes []NodeStatus `json:"nodes,omitempty"`
	// Held lists the operations whose admitted effects wait, with the reasons.
	Held []Held `json:"held,omitempty"`
	// Troubles are what does not work at present though the ledger is trusted, such as on a
	// full disk: each with its cause. It goes on by itself once that is gone.
	Troubles []string `json:"troubles,omitzero"`
	// Warnings are what needs somebody before it stops something, such as a certificate near its end.
	Warnings []string       `json:"warnings,omitzero"`
	Time     events.Instant `json:"time"`
}

// Usage is what counts against the limits.
type Usage struct {
	EffectRecords int64 `json:"effect_records"`
	LiveBytes     int64 `json:"live_bytes"`
	LogBytes      int64 `json:"log_bytes"`
}

// UsageReply says what the ledger holds, for whom, and until when. Sizes are in bytes.
type UsageReply struct {
	Limits events.Limits `json:"limits"`
	Usage  Usage         `json:"usage"`
	// LiveKept is what the live state keeps free for effects that are not over: with
	// usage.live_bytes it counts against limits.live_bytes.
	LiveKept int64 `json:"live_kept"`
	// LogKept is what the log keeps free for what is not settled, LogFree what is left
	// for new effects.
	LogKept int64 `json:"log_kept"`
	LogFree int64 `json:"log_free"`
	// Items are the records of the caller's tenant, the largest first; one without
	// principal and operation is of all other tenants.
	Items []Holding `json:"items"`
	// Collectable says how many records nothing can refer to any more by then; more
	// with every line. Those of effects that are not over are in none.
	Collectable []Collectable   `json:"collectable"`
	Payloads    Payloads        `json:"payloads"`
	Position    events.Position `json:"position"`
}

// Holding is what the effects of one principal and operation take.
type Holding struct {
	Principal events.Principal     `json:"principal,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Records   int64                `json:"records"`
	Bytes     int64                `json:"bytes"`
	Open      int64                `json:"open"`      // neither settled nor refused
	Protected int64                `json:"protected"` // with a payload outside of the log
}

// Collectable counts records whose horizon has passed by an instant.
type Collectable struct {
	By      events.Instant `json:"by"`
	Records int64          `json:"records"`
}

// Payloads is how the stream of protected payloads stands.
type Payloads struct {
	Reason string `json:"reason,omitzero"` // why none are served
	Count  int64  `json:"count"`
	Bytes  int64  `json:"bytes"`
	Max    int64  `json:"max"`
}

// UpgradeReply says in which format the log goes on.
type UpgradeReply struct {
	Format int `json:"format"`
}

// ClockReply says what ledger time is.
type ClockReply struct {
	Time         events.Instant `json:"time"`
	ClockTrusted bool           `json:"clock_trusted"`
}
