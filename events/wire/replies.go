package wire

import "github.com/effectd/effectd/events"

// State is the lifecycle state of an effect (specification section 5).
type State string

// These are the lifecycle states of an effect.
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

// These are the possible states of a permit.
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
	EffectID events.EffectID `json:"effect_id"`
	State    State           `json:"state"`
	// Advice tells the caller what to do next.
	Advice Advice `json:"advice,omitzero"`
	// Fate is that of the step, while State and Outcome describe this attempt.
	Fate Fate `json:"fate,omitzero"`
	// Verdict is absent if the step has a single attempt that is done, or is underway without any trouble.
	Verdict   *StepVerdict         `json:"verdict,omitzero"`
	Operation events.OperationName `json:"operation,omitzero"`
	Version   int64                `json:"version,omitzero"`
	Tenant    events.Tenant        `json:"tenant,omitzero"`
	Principal events.Principal     `json:"principal,omitzero"`
	TaskID    events.TaskID        `json:"task_id,omitzero"`
	RunID     events.RunID         `json:"run_id,omitzero"`
	CausalID  events.CausalID      `json:"causal_id,omitzero"`
	// Step is the name that the producer gave. CausalID adds a suffix for each later attempt.
	Step events.CausalID `json:"step,omitzero"`
	// Subject is the person on whose behalf the producer claims to act.
	Subject string `json:"subject,omitzero"`
	// TokenID identifies the bearer token with which the effect was requested, if there was one.
	TokenID        string                `json:"token_id,omitzero"`
	Resource       string                `json:"resource,omitzero"`
	BindingDigest  events.Digest         `json:"binding_digest,omitzero"`
	IntentSHA256   events.Digest         `json:"intent_sha256,omitzero"`
	IdempotencyKey events.IdempotencyKey `json:"idempotency_key,omitzero"`
	// BusinessKey is the normalized result of evaluating the contract's `unique.key` for this
	// effect.
	BusinessKey string `json:"business_key,omitzero"`
	// DuplicateOf is the ID of an earlier effect that has the same business key. It is set only if
	// such an effect exists and the caller is allowed to see it.
	DuplicateOf events.EffectID `json:"duplicate_of,omitzero"`
	// KeyReserved is set while the revocation of this step or of another holds the business key. ReservedBy is
	// the revoked effect, if the caller is allowed to see it.
	KeyReserved bool            `json:"key_reserved,omitzero"`
	ReservedBy  events.EffectID `json:"reserved_by,omitzero"`
	// Tool is "SERVER/TOOL" if the effect is the call of a guarded or wrapped MCP tool.
	Tool string `json:"tool,omitzero"`
	// Guarded is set if only the `effectd guard` that requested the effect can perform it.
	Guarded bool `json:"guarded,omitzero"`
	// Directory is the working directory of a guarded call. It is set only in lists.
	Directory string `json:"directory,omitzero"`
	// ShortArguments has the names and values of a guarded call's short arguments, for display. It is set
	// only in lists.
	ShortArguments string `json:"short_arguments,omitzero"`
	// Fields has those exposed fields that [ListRequest.ShowFields] names. It is set only in lists.
	Fields map[string]events.Raw `json:"fields,omitempty"`
	// Collected is set if the effect has been collected, so that most other members are absent.
	Collected bool `json:"collected,omitzero"`
	// ByCaller is set if the effect's operation has the kind "caller", so that its producer performs it.
	ByCaller bool `json:"by_caller,omitzero"`
	// Granted is set in the reply to `effect.begin` if the request's secret has the claim.
	Granted bool `json:"granted,omitzero"`
	// Deadline is when the claim of an effect with ByCaller ends. Without a result, it is then unknown.
	Deadline events.Instant `json:"deadline,omitzero"`
	// Process is the stated process that has claimed a call. It is absent before log format 7.
	Process *events.Process `json:"process,omitzero"`
	// MayBeRunning is set for a claimed call without an outcome, until its producer reports that it has ended.
	MayBeRunning bool `json:"may_be_running,omitzero"`
	// Alive is set in the reply to `effect.begin` while the function of one of the key's attempts sends signs
	// of life, or while a new leader still listens for them. The caller must wait.
	Alive bool `json:"alive,omitzero"`
	// AliveAfterMS is set with Granted. After that time, the producer sends signs of life.
	AliveAfterMS int64 `json:"alive_after_ms,omitzero"`
	// Check is set in the reply to `effect.begin` for an unknown call.
	Check *CallCheck `json:"check,omitzero"`
	// AlreadySent is true if the effect ended as a duplicate because the ledger's owner had recorded one
	// of its keys as already sent. It is also set for a call with such a key that is unknown or not done.
	AlreadySent bool `json:"already_sent,omitzero"`
	// Refusal explains why the policy or an approver refused the effect.
	Refusal *events.Refusal `json:"refusal,omitzero"`
	// KeySent is the idempotency key as it is sent to the service, if the contract reformats it.
	KeySent string  `json:"key_sent,omitzero"`
	Permit  *Permit `json:"permit,omitzero"`
	// ApprovalURL is the console's page for an effect that is waiting for approval. It contains no
	// credential. It is absent in lists, and if the node knows of no console.
	ApprovalURL string `json:"approval_url,omitzero"`
	// BlockedBy is the reason why an effect that is waiting for approval would not be admitted if it
	// were approved now.
	BlockedBy *AdmitError    `json:"blocked_by,omitzero"`
	MaxCost   events.Amounts `json:"max_cost,omitempty"`
	// Require lists the guarantees that the operation's contract must provide. They come from the
	// request, from the effect's task and from that task's ancestors.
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
	// Result is the value of the `result` expression in the contract rule that matched the
	// service's response.
	Result events.Raw `json:"result,omitzero"`
	// Retryable is set if sending the same request with `retry` would create another attempt that
	// may be sent.
	Retryable bool `json:"retryable,omitzero"`
	// Replaceable is set if a request that names this effect in `replaces` would be decided as the step's
	// next attempt.
	Replaceable bool `json:"replaceable,omitzero"`
	// NotReplaceable explains why the latest attempt is not replaceable in spite of the advice new_step
	// or retry, or why a call that did nothing is not. It is absent before log format 6.
	NotReplaceable string `json:"not_replaceable,omitzero"`
	// Replaces is the attempt that this one has replaced. It is absent for a retry.
	Replaces events.EffectID `json:"replaces,omitzero"`
	// ReplacedBy is the attempt that has replaced this one.
	ReplacedBy events.EffectID `json:"replaced_by,omitzero"`
	// Resubmittable is set if the outcome is unknown, and the effect may now be sent again with the
	// same idempotency key. The operator still needs the policy's permission.
	Resubmittable bool `json:"resubmittable,omitzero"`
	// StepInDoubt is set if what happened to the step's action may differ from this attempt's
	// outcome. The caller must not submit the action under another step.
	StepInDoubt bool `json:"step_in_doubt,omitzero"`
	// Undone is set if a return or an operator's correction has released the business key. Outcome stays as
	// it was, but the action no longer stands.
	Undone bool `json:"undone,omitzero"`
	// Returned is set once the service has reported a return, even if later evidence has cleared Undone.
	Returned *Return `json:"returned,omitzero"`
	// FromGap is set if the effect stands for a request that was sent during a gap in the ledger's history. This
	// ledger never sends it, and the request that was sent may have differed.
	FromGap *events.FromGap `json:"from_gap,omitzero"`
	// KeyReported is the outcome that a webhook may have reported for such an effect's key, before the effect existed.
	KeyReported events.Outcome `json:"key_reported,omitzero"`
	// Deferred lists the evidence that waits for an operator to settle the unknown effect. The first is a return,
	// unless FromGap is set.
	Deferred []events.EvidenceDeferred `json:"deferred,omitempty"`
	// ReliedOnBy lists up to 8 claimed effects that keep the producer from replacing this one.
	ReliedOnBy []events.EffectID `json:"relied_on_by,omitempty"`
	// StepEnded is set if a revocation, a withdrawal or a correction has ruled out a retry of the attempt.
	StepEnded *StepEnded `json:"step_ended,omitzero"`
	// NotDone is set if this is the latest attempt of a step that is not done.
	NotDone *NotDone `json:"not_done,omitzero"`
	// Attention is set in a list of the effects that need attention.
	Attention *Concern `json:"attention,omitzero"`
	// Dismissed is set if an operator has dismissed the effect.
	Dismissed *Dismissal `json:"dismissed,omitzero"`
	// RetriedBy is the operator who requested this attempt, or the ledger. It is absent if the producer did.
	RetriedBy events.Actor `json:"retried_by,omitzero"`
	// VersionKept is set in the reply to `effect.retry` with `replace`. It explains why the new attempt does
	// not have the operation's newest version.
	VersionKept string `json:"version_kept,omitzero"`
	// RetryAfterMS is the delay that the service requested before a retry.
	RetryAfterMS int64 `json:"retry_after_ms,omitzero"`
	// RetryNumber numbers the attempts of a step, so it is 2 for the first retry. It is absent for
	// the step's first attempt.
	RetryNumber int `json:"retry_number,omitzero"`
	// LatestAttempt is the effect ID of the step's most recent attempt. It is set only if the step
	// was retried or replaced after this attempt.
	LatestAttempt events.EffectID `json:"latest_attempt,omitzero"`
	// Request is set by `effect.get` by run and step if the step's newest queued request was denied, or
	// is still queued. The other members then describe the effect of an earlier request.
	Request *RequestStatus `json:"request,omitzero"`
	// HeldBy is the reason why an admitted effect has not been sent yet.
	HeldBy     HeldBy         `json:"held_by,omitzero"`
	HeldUntil  events.Instant `json:"held_until,omitzero"`  // see [Held.Until]
	HeldDetail string         `json:"held_detail,omitzero"` // see [Held.Detail]
	Cost       events.Amounts `json:"cost,omitempty"`       // the cost of the settlement
	// Charged is the cost that is charged now, after the completion, contradictions and corrections.
	Charged         events.Amounts `json:"charged,omitempty"`
	Overrun         events.Amounts `json:"overrun,omitempty"`
	CostInvalid     bool           `json:"cost_invalid,omitzero"`
	Late            bool           `json:"late,omitzero"`
	AuditIncomplete bool           `json:"audit_incomplete,omitzero"`
	Unknown         *Unknown       `json:"unknown,omitzero"`
	Attempts        []Attempt      `json:"attempts"`
	Acknowledged    *Acknowledged  `json:"acknowledged,omitzero"`
	// Completion is the final result of an asynchronous job. It applies when the service's initial
	// response confirmed only that the job had been accepted.
	Completion   *Completion           `json:"completion,omitzero"`
	Contradicted []events.Contradicted `json:"contradicted,omitempty"`
	// ContradictionsOpen is the number of contradictions that no operator has closed. They are the
	// last ones in Contradicted.
	ContradictionsOpen int          `json:"contradictions_open,omitzero"`
	Corrections        []Correction `json:"corrections,omitempty"`
	// LateJob is set while a job that was reported after the settlement has no result.
	LateJob bool `json:"late_job,omitzero"`
	// Unapplied is set while there is an open warning about evidence that could not be applied.
	Unapplied        *Unapplied      `json:"unapplied,omitzero"`
	AdmitError       *AdmitError     `json:"admit_error,omitzero"`
	CreatedAt        events.Instant  `json:"created_at,omitzero"`
	SentAt           events.Instant  `json:"sent_at,omitzero"` // the time of the claim
	UpdatedAt        events.Instant  `json:"updated_at,omitzero"`
	ExpiresAt        events.Instant  `json:"expires_at,omitzero"`
	IdempotencyUntil events.Instant  `json:"idempotency_until,omitzero"`
	Position         events.Position `json:"position"`
	Repeat           bool            `json:"repeat"`
}

// StepEnded records who ended a step that could have been retried, and why.
type StepEnded struct {
	Reason events.Reason  `json:"reason"` // "revoked", "withdrawn" or "superseded"
	By     events.Actor   `json:"by"`
	Detail string         `json:"detail,omitzero"`
	At     events.Instant `json:"at"`
	// MaxCost is the maximum cost of the correction that has superseded the request, if that is known.
	MaxCost *events.Amounts `json:"max_cost,omitzero"`
}

// Unapplied describes a warning that evidence named an effect but could not be applied to it.
type Unapplied struct {
	Cause events.UnappliedCause `json:"cause"`
	Since events.Instant        `json:"since"`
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
	// pending, the list omits approvals that are no longer valid. Approvals is nil if the permit
	// was issued by policy, or if the log uses format 1 or 2.
	Approvals *[]events.Actor `json:"approvals,omitzero"`
	// Needed is the total number of approvals required, including the ones already in Approvals.
	// When several groups must approve, Needed can decrease, because an approval from a user who
	// belongs to more than one of those groups counts toward each of them.
	Needed int `json:"needed,omitzero"`
	// Quorums lists the approval requirements of a pending effect. There is one for each applicable
	// policy, soft limit and business key that names a number or a group of approvers.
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

// Completion is the final result of an asynchronous job that the service accepted earlier. Cost is
// the amount charged on completion, in addition to the amount that was charged when the job was
// accepted. Released is the part of that earlier amount that was returned.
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

// Acknowledged records who last acknowledged an unknown outcome, a contradiction or a warning.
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
	// Shortfall is as in [Error]. A refusal that was logged before log format 5 has none.
	Shortfall *events.Shortfall `json:"shortfall,omitzero"`
}

// Budget is a task's balance in one unit. Unknown is the portion of Reserved that is held by
// effects whose outcome is `unknown`. Available is Max minus Reserved and Spent, but is never more
// than the budget available to any of the task's ancestors.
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
	// Revision starts at 1 and is incremented each time the task is amended.
	Revision int64         `json:"revision"`
	Limits   []LimitStatus `json:"limits,omitempty"`
	// InheritedLimits lists the limits of the task's ancestors, which also apply to the task.
	InheritedLimits []LimitStatus `json:"inherited_limits,omitempty"`
	// Timezone is the time zone that the task's limits use for calendar windows, such as a day or a
	// month. If it is absent, UTC is used.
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
	// AuditIncomplete is the number of effects whose result could not be written to the log at
	// first, and was saved to the spool instead.
	AuditIncomplete int64 `json:"audit_incomplete,omitzero"`
	// Accepted is the number of settled effects for which the service accepted an asynchronous job
	// that is not yet known to have finished. Completions counts the jobs that have finished, by
	// outcome.
	Accepted    int64                    `json:"accepted,omitzero"`
	Completions map[events.Outcome]int64 `json:"completions,omitempty"`
	// Contradicted is the number of settled effects whose evidence was contradicted later.
	Contradicted int64           `json:"contradicted,omitzero"`
	Position     events.Position `json:"position"`
	Repeat       bool            `json:"repeat"`
}

// List is a page of items.
type List[T any] struct {
	Items    []T             `json:"items"`
	Cursor   string          `json:"cursor,omitzero"`
	Position events.Position `json:"position"`
	// MayOmit has the reasons why a list of effects or denials may be incomplete.
	MayOmit []Omission `json:"may_omit,omitempty"`
}

// Decided is the result of approving or denying one effect in a batch. Error is set if the ledger
// refused the approval or denial. Effect is nil if the effect does not exist or the caller is not
// allowed to see it.
type Decided struct {
	*Effect
	Error *Error `json:"error,omitzero"`
}

// Decisions is the reply to a batch [ApprovalRequest]. Its items are in the same order as the
// effects in the request.
type Decisions struct {
	Items []Decided `json:"items"`
}

// A HistoryItem is one event of an effect, as stored in the log.
type HistoryItem struct {
	Position events.Position `json:"position"`
	Event    events.Raw      `json:"event"`
	// Redacted is set if the payload was removed from Event because the caller is not allowed to
	// read the log. In that case, the digest of Event does not match the digest of the event in the
	// log.
	Redacted bool `json:"redacted,omitzero"`
	// Policy explains a `prepared` event that needed an approval, an approval under a later revision,
	// and a denial by the policy. Waits explains the time after an `admitted` event. Unexplained is
	// set if the node could not determine them.
	Policy      *Ruling `json:"policy,omitzero"`
	Waits       []Wait  `json:"waits,omitempty"`
	Unexplained bool    `json:"unexplained,omitzero"`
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
	// Closed is set if a later version has closed this one to new steps and changed payloads.
	Closed bool `json:"closed,omitzero"`
	// Lacks names the safeguards of the newest version that a new step avoids by naming this one.
	Lacks []string `json:"lacks,omitempty"`
	// Exposes lists the payload fields that policy, approvers and a business key can read.
	Exposes []string `json:"exposes,omitzero"`
	// Cost contains the contract's maximum-cost expression for each unit.
	Cost     map[events.Unit]string `json:"cost,omitempty"`
	Outcomes bool                   `json:"outcomes,omitzero"` // the contract has outcome rules
	// Supports reports, for each guarantee name, whether the contract provides that guarantee.
	Supports map[string]bool `json:"supports"`
	// Unique describes the business key that applies to new effects of this version, if any.
	Unique *Unique `json:"unique,omitzero"`
	// ReadOnly is set if the owner has declared that the operation has no side effects.
	ReadOnly bool `json:"read_only,omitzero"`
	// ReturnResponse is set if the producer of an effect may read the service's response.
	ReturnResponse bool `json:"return_response,omitzero"`
	// Refused is set if the policy does not allow the calling producer to use this operation,
	// regardless of the payload.
	Refused bool `json:"refused,omitzero"`
	// Until is set if part of the ledger's history is missing. After this time, the operation stops
	// accepting new effects unless the owner explicitly allows them, because the service could then
	// repeat an effect from the missing history.
	Until events.Instant `json:"until,omitzero"`
	// Wrapped is set if the operation is a tool of a wrapped MCP server.
	Wrapped *Wrapped `json:"wrapped,omitzero"`
}

// TakesNewSteps reports whether the version is neither retired nor closed.
func (o Operation) TakesNewSteps() bool { return !o.Retired && !o.Closed }

// Wrapped describes a tool that `effectd wrap` has imported, up to version 0.10.0.
type Wrapped struct {
	Server string `json:"server"`
	Tool   string `json:"tool"`
}

// Unique describes an operation's business key, which identifies duplicate requests.
type Unique struct {
	Key string `json:"key"` // the template of the business key
	// WithinMS is how long the business key remains reserved after an effect succeeds, in
	// milliseconds. If WithinMS is absent, the key is never released.
	WithinMS  int64  `json:"within_ms,omitzero"`
	Duplicate string `json:"duplicate"` // "refuse" or "approval"
	// Approvals is the number of approvers that a duplicate needs, and Approvers is their group.
	Approvals int    `json:"approvals,omitzero"`
	Approvers string `json:"approvers,omitzero"`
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
	Exposed events.Raw `json:"exposed"` // the payload fields that the policy sees
	// Payload is the whole payload, if it is protected and the caller has not signed. The node has checked
	// it against the binding that Statement names. If it cannot be read, PayloadError has the reason, and
	// Statement is empty.
	Payload      events.Raw `json:"payload,omitzero"`
	PayloadError string     `json:"payload_error,omitzero"`
	// BusinessKey is the normalized result of evaluating the contract's `unique.key` for this
	// effect.
	BusinessKey string `json:"business_key,omitzero"`
	// Denied describes the latest denial of another effect with the same business key. Show it first,
	// and do not approve the effect unless the approver has selected it individually.
	Denied *EarlierDenial `json:"denied,omitzero"`
	// Revoked is an effect with the same business key that an operator revoked, perhaps after doing its work by hand,
	// while this step was open. Do not approve the effect unless the approver has selected it individually.
	Revoked events.EffectID `json:"revoked,omitzero"`
	// Duplicate describes the earlier effect that holds the same business key, if there is one.
	Duplicate *Duplicate `json:"duplicate,omitzero"`
	// Replaces describes the attempt that the step's current request has replaced.
	Replaces *OtherRequest `json:"replaces,omitzero"`
	// Rivals lists effects of other steps that have the same business key, and are not admitted yet. Do
	// not approve the effect unless the approver has selected it individually.
	Rivals []OtherRequest `json:"rivals,omitempty"`
	// Tool and Guarded have the same meaning as in [Effect].
	Tool    string `json:"tool,omitzero"`
	Guarded bool   `json:"guarded,omitzero"`
	// Directory is the working directory of a wrapped server. A guarded call has its own in Exposed.
	Directory string `json:"directory,omitzero"`
	// Earlier lists the requester's recent calls that this effect repeats, or may be meant to correct.
	Earlier []EarlierCall `json:"earlier,omitempty"`
	// Lifts lists the controls that would be overridden if the effect were approved. The same list
	// appears in Statement, so the approver's signature covers it.
	Lifts *events.Lifts `json:"lifts,omitzero"`
	// Limits lists the hard and soft limits that the effect would exceed if it were admitted now.
	// The usage reported for each limit does not include this effect.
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
	// ShortReason is Reason without the parts that other fields describe.
	ShortReason *string `json:"short_reason,omitzero"`

	// Approvals, Needed and Quorums have the same meaning as the corresponding fields of [Permit].
	Approvals []events.Actor `json:"approvals,omitempty"`
	Needed    int            `json:"needed,omitzero"`
	Quorums   []Quorum       `json:"quorums,omitempty"`
	// Signed is set if the caller has already approved and the effect is waiting for other
	// approvers. Such an effect is returned only when requested by ID.
	Signed bool `json:"signed,omitzero"`

	// BlockedBy is the reason why the effect would not be admitted if it were approved now.
	BlockedBy *AdmitError `json:"blocked_by,omitzero"`
	// PermitMS is the time for which the permit would be valid if the caller gave the last approval
	// now. The effect expires unless it is sent within that time.
	PermitMS int64 `json:"permit_ms,omitzero"`
}

// Shown returns as much of the payload as the approver can see.
func (p *Pending) Shown() events.Raw {
	if p.Payload != nil {
		return p.Payload
	}
	return p.Exposed
}

// An EarlierDenial is an approver's denial of an effect that has the same business key as a pending
// effect.
type EarlierDenial struct {
	EffectID events.EffectID `json:"effect_id"`
	By       events.Actor    `json:"by"`
	At       events.Instant  `json:"at"`
	// Reason and Exposed are absent if the denied effect has been garbage-collected, or if the approver
	// is not allowed to see it.
	Reason  string     `json:"reason,omitzero"`
	Exposed events.Raw `json:"exposed,omitzero"`
}

// An EarlierCall is an approved call of an MCP tool that returned an error, and whose advice is
// [AdviceCheckFirst]. For a guarded call, it is another call with the same tool and arguments.
type EarlierCall struct {
	EffectID  events.EffectID      `json:"effect_id"`
	Operation events.OperationName `json:"operation"`
	At        events.Instant       `json:"at"` // when the call entered its state
	// State is set only for a guarded call.
	State State `json:"state,omitzero"`
	// Exposed is absent for a guarded call, and if the approver is not allowed to see the effect.
	Exposed events.Raw `json:"exposed,omitzero"`
}

// Describe returns a phrase that follows "an earlier call", such as "is still running".
func (c EarlierCall) Describe() string {
	switch c.State {
	case StatePrepared:
		return "is also awaiting approval"
	case StatePermitted, StateAdmitted:
		return "is waiting to be sent"
	case StateDispatched:
		return "is still running"
	case StateUnknown:
		return "has an unknown outcome, and may have changed something"
	case StateSettled:
		return "has already run"
	}
	return "returned an error, and may have changed something"
}

// Duplicate describes the earliest effect that already holds the same business key as a pending
// effect.
type Duplicate struct {
	EffectID  events.EffectID  `json:"effect_id"`
	Principal events.Principal `json:"principal"`
	State     State            `json:"state,omitzero"` // absent if Collected is set
	Collected bool             `json:"collected,omitzero"`
	// Unsettled is set if this effect, or another effect with the same business key, does not have
	// a final outcome yet, which means that it could still take place.
	Unsettled bool `json:"unsettled"`
	Others    int  `json:"others,omitzero"` // number of other effects that hold the key
	// Revoked is set if one of these effects holds the key by its revocation, so the work may have been done by hand.
	Revoked bool `json:"revoked,omitzero"`
	// Approvable is false if the contract does not allow duplicates. In that case, approving the
	// pending effect causes it to be refused rather than sent.
	Approvable bool `json:"approvable"`
	// Effect and Exposed are absent if the earlier effect has been garbage-collected, or if the
	// approver is not allowed to see it.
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

// BudgetChange shows the budget that is available before and after an effect is admitted, taking
// into account both the effect's task and that task's ancestors. After is negative if the budget is
// insufficient.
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
	// Reason is set if the log is not trusted. It explains what is wrong and at which log position.
	Reason       string `json:"reason,omitzero"`
	ClockTrusted bool   `json:"clock_trusted"`
	// Cause identifies the reason, and Remedy is the command to run on the node's machine, if one helps.
	Cause  Cause  `json:"cause,omitzero"`
	Remedy string `json:"remedy,omitzero"`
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
	// Nodes lists the ledger's nodes, sorted by name. It is set only if the ledger uses an external
	// NATS server.
	Nodes []NodeStatus `json:"nodes,omitempty"`
	// Marks lists the records of how far the log has reached. It is set only for operators and
	// auditors.
	Marks []MarkStatus `json:"marks,omitempty"`
	// Units lists the currencies that the node's configuration declares for budget units.
	Units map[events.Unit]Currency `json:"units,omitempty"`
	// Pauses lists the active pauses in the caller's tenant, oldest first.
	Pauses []Pause `json:"pauses,omitempty"`
	// Held lists the operations that have admitted effects waiting to be sent, with the reasons.
	Held []Held `json:"held,omitempty"`
	// Ends lists the three earliest ends of each kind, in the order of their times. Those of
	// certificates and space describe the node that replied.
	Ends []End `json:"ends,omitempty"`
	// Findings lists every current problem, including those that other members report.
	Findings []Finding `json:"findings,omitzero"`
	// Troubles lists current failures that do not affect the log's integrity, each with its cause,
	// such as a full disk. The ledger recovers automatically once the cause is fixed.
	Troubles []string `json:"troubles,omitzero"`
	// Warnings lists problems that need attention before they cause a failure, such as an expiring
	// certificate.
	Warnings []string       `json:"warnings,omitzero"`
	Time     events.Instant `json:"time"` // ledger time
	// ClockOffsetMS is how far ledger time is ahead of the wall clock.
	ClockOffsetMS int64 `json:"clock_offset_ms,omitzero"`
	// Gaps lists the periods whose history is missing, newest first.
	Gaps []Gap `json:"gaps,omitempty"`
}

// A Gap is a period in which effects may have been sent that the log does not have.
type Gap struct {
	From events.Instant `json:"from"`
	// ConfirmedAt is when the owner let the ledger continue. It is absent until then.
	ConfirmedAt events.Instant `json:"confirmed_at,omitzero"`
}

// WallTime returns the time of the status on the wall clock, which the other times in replies use.
func (s *Status) WallTime() events.Instant { return s.Time - events.Instant(s.ClockOffsetMS)*1e6 }

// Usage reports how much of each of the ledger's storage limits is currently in use.
type Usage struct {
	EffectRecords int64 `json:"effect_records"`
	LiveBytes     int64 `json:"live_bytes"`
	LogBytes      int64 `json:"log_bytes"`
}

// UsageReply is the reply to ledger.usage. It reports how many records the ledger retains, who they
// belong to, and when they can be garbage-collected. Sizes are in bytes.
type UsageReply struct {
	Limits events.Limits `json:"limits"`
	Usage  Usage         `json:"usage"`
	// LiveKept is the space that is reserved in the live state for effects that have not reached a
	// terminal state. The sum of LiveKept and Usage.LiveBytes counts against Limits.LiveBytes.
	LiveKept int64 `json:"live_kept"`
	// LogKept is the log space reserved for unsettled effects. LogFree is the space that remains
	// for new effects.
	LogKept int64 `json:"log_kept"`
	LogFree int64 `json:"log_free"`
	// Items breaks down the usage of the caller's tenant by principal and operation, largest first.
	// An item that has neither a principal nor an operation is the combined usage of all other
	// tenants.
	Items []Holding `json:"items"`
	// Collectable forecasts garbage collection. Each element gives a time and the cumulative number
	// of records that can be collected by that time. Effects that have not reached a terminal state
	// are not counted.
	Collectable []Collectable   `json:"collectable"`
	Payloads    Payloads        `json:"payloads"`
	Position    events.Position `json:"position"`
}

// Holding reports the storage used by the effects that one principal has requested for one
// operation.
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

// Payloads is the status of the stream that stores protected payloads.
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

// ClockReply is the reply to ledger.confirm-clock. It reports the current ledger time and whether
// the clock is trusted.
type ClockReply struct {
	Time          events.Instant `json:"time"`
	ClockTrusted  bool           `json:"clock_trusted"`
	ClockOffsetMS int64          `json:"clock_offset_ms,omitzero"` // see [Status.ClockOffsetMS]
}
