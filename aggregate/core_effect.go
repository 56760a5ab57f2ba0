package aggregate

import (
	"cmp"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the records of an effect, of its step and of its run, and the predicates that all
// chapters share.

// Effect is the live record of one effect.
type Effect struct {
	ID        events.EffectID  `json:"id"`
	Tenant    events.Tenant    `json:"tenant"`
	Principal events.Principal `json:"principal"`
	State     wire.State       `json:"state"`
	Prepared  *events.Prepared `json:"prepared"` // never changed once it is set

	Approvals    []Approval     `json:"approvals,omitempty"` // at most one per user
	Permit       *events.Permit `json:"permit,omitzero"`
	PermitSHA256 events.Digest  `json:"permit_sha256,omitzero"`
	// AdmitError explains why the effect could not be admitted when it was approved. It is used
	// only in log format 1.
	AdmitError  *wire.AdmitError `json:"admit_error,omitzero"`
	NotAdmitted *NotAdmitted     `json:"not_admitted,omitzero"`
	Admission   *Admission       `json:"admission,omitzero"`
	Claim       *Claim           `json:"claim,omitzero"`
	Unknown     *Unknown         `json:"unknown,omitzero"`
	Attempts    []Attempt        `json:"attempts,omitempty"`
	Settled     *events.Settled  `json:"settled,omitzero"`
	Completion  *Completion      `json:"completion,omitzero"`
	Refused     *events.Refused  `json:"refused,omitzero"`
	// Spooled is set if a result was replayed from a spool without changing the effect's state.
	Spooled bool `json:"spooled,omitzero"`

	Acknowledged *wire.Acknowledged    `json:"acknowledged,omitzero"`
	Contradicted []events.Contradicted `json:"contradicted,omitempty"`

	// The fields in this group were added in log format 4.
	ContradictionsClosed int                  `json:"contradictions_closed,omitzero"` // the first ones in Contradicted
	Corrections          []Correction         `json:"corrections,omitempty"`
	Corroborated         *events.Corroborated `json:"corroborated,omitzero"`
	RunningJobs          []string             `json:"running_jobs,omitempty"`     // the references of the late jobs that contradictions reported
	LateJobFinished      bool                 `json:"late_job_finished,omitzero"` // a correction ended the job in Corroborated
	Counted              []countedCost        `json:"counted,omitempty"`
	KeyState             keyState             `json:"key_state,omitzero"`
	StepEnded            *wire.StepEnded      `json:"step_ended,omitzero"`
	HasUnapplied         bool                 `json:"has_unapplied,omitzero"` // see [Unapplied]
	ReliesOn             []reliance           `json:"relies_on,omitempty"`

	// PreparedIn is the log position of the effect's Prepared event. It is zero in log formats 1
	// and 2.
	PreparedIn events.Position `json:"prepared_in,omitzero"`
	// TaskExpiresAt is the task's expiry at the time the effect was prepared. It is set only if the
	// task had been amended by then, or if an accepted job has since been retained for longer.
	TaskExpiresAt events.Instant `json:"task_expires_at,omitzero"`
	// ExpectsResult is set if the contract records results. The ledger then reserves space for the
	// effect's result.
	ExpectsResult bool `json:"expects_result,omitzero"`
	// FoundByReference reports that webhooks identify the effect by its provider reference.
	FoundByReference bool       `json:"found_by_reference,omitzero"`
	Polling          *Polling   `json:"polling,omitzero"`
	Duplicate        *Duplicate `json:"duplicate,omitzero"`
	// UnansweredSince is the time since which the service has not answered the polls of an accepted job.
	// It is zero while the service answers, and before log format 7.
	UnansweredSince events.Instant `json:"unanswered_since,omitzero"`
	// SameCalls lists guarded calls with the same tool and arguments that were open when this one was
	// prepared. Its approver is warned of them even after they have settled.
	SameCalls []events.EffectID `json:"same_calls,omitempty"`
	// CountsAsSent is set if limits count the unknown effect like a settled one; see [State.countToolError].
	CountsAsSent bool `json:"counts_as_sent,omitzero"`
	// AlreadySent is set if the effect ended because the owner had recorded its key as already sent.
	AlreadySent bool `json:"already_sent,omitzero"`

	// The fields in this group were added in log format 6.
	AdoptedKeys     []string        `json:"adopted_keys,omitempty"` // see [State.foldAdoptedKeys]
	ReplacedBy      events.EffectID `json:"replaced_by,omitzero"`
	ReliedOn        bool            `json:"relied_on,omitzero"` // an effect that relies on this one has been claimed
	MarkedIn        uint64          `json:"marked_in,omitzero"` // the entry of the last [State.markEffect]
	Dismissed       *wire.Dismissal `json:"dismissed,omitzero"`
	EarlierDelaysMS int64           `json:"earlier_delays_ms,omitzero"` // see [State.earlierDelaysMS]
	StandsForStep   bool            `json:"stands_for_step,omitzero"`   // see [State.isLastWitness]
	IsUndecided     bool            `json:"undecided,omitzero"`         // see attention_notdone.go
	LatestDuplicate events.EffectID `json:"latest_duplicate,omitzero"`  // the last effect that ended as its duplicate
	// OpenInFormat6 is set if the effect is older than the upgrade to log format 6, but had not ended by then.
	OpenInFormat6 bool `json:"open_in_format6,omitzero"`

	// The fields in this group were added in log format 7.
	OpenInFormat7 bool            `json:"open_in_format7,omitzero"` // like OpenInFormat6
	Stop          *stop           `json:"stop,omitzero"`
	Reissued      bool            `json:"reissued,omitzero"`      // an operator's attempt has taken its place
	Reopened      bool            `json:"reopened,omitzero"`      // see [State.foldRelease]
	ReopenedIn    events.Position `json:"reopened_in,omitzero"`   // the gaps before this position do not count
	TokenRemoved  bool            `json:"token_removed,omitzero"` // for that reason, the ledger did not retry it

	// ReservedKeys are the business keys that the step's revocation has taken, since log format 9.
	ReservedKeys []string `json:"reserved_keys,omitempty"`

	// The fields in this group were added in log format 9.
	Returned      *Return                   `json:"returned,omitzero"`
	Refunded      events.Amounts            `json:"refunded,omitempty"`       // by how much all returns have lowered the cost
	Deferred      []events.EvidenceDeferred `json:"deferred,omitempty"`       // only while the effect is unknown
	MayBeReturned bool                      `json:"may_be_returned,omitzero"` // see [events.UnappliedNoReturnRule]
	ReliedOnBy    []events.EffectID         `json:"relied_on_by,omitempty"`   // the first of the effects that have set ReliedOn
	UnclearRef    string                    `json:"unclear_ref,omitzero"`     // the effect's first reference, if an unclear return has stated it
	IsConfirmed   bool                      `json:"confirmed,omitzero"`       // see [Effect.isConfirmedBy]
	WasUndone     bool                      `json:"was_undone,omitzero"`
	IsObsolete    bool                      `json:"obsolete,omitzero"`    // it ended while [State.isObsoleteNotice] was true
	AboutBytes    int64                     `json:"about_bytes,omitzero"` // what [events.About] adds to an event

	CreatedAt events.Instant  `json:"created_at"`
	UpdatedAt events.Instant  `json:"updated_at"`
	Position  events.Position `json:"position"` // position of the last event
	Size      int64           `json:"size"`     // encoded size of all events
}

// Admission records the consumption of an effect's permit.
type Admission struct {
	Position     events.Position `json:"position"`
	IntentSHA256 events.Digest   `json:"intent_sha256"`
	Intent       events.Intent   `json:"intent"`
	Receipt      events.Receipt  `json:"receipt"`
}

// Claim is one dispatcher's exclusive right to send an effect.
type Claim struct {
	events.Dispatched
	Position events.Position `json:"position"`
	At       events.Instant  `json:"at"`
}

// Unknown records why and when an effect's outcome became unknown.
type Unknown struct {
	events.Unknown
	Since events.Instant `json:"since"`
	// EndedAt is the time of a [events.CallEnded], which also sets Ending and SendEnded.
	EndedAt events.Instant `json:"ended_at,omitzero"`
}

// Attempt is one reconciliation attempt. Result is empty while it is running.
type Attempt struct {
	events.ReconcileStarted
	StartedAt events.Instant       `json:"started_at"`
	Started   events.Position      `json:"started,omitzero"` // zero in log format 1
	Result    events.AttemptResult `json:"result,omitzero"`
	// Completing is set if the attempt queries the final result of an accepted job.
	Completing bool `json:"completing,omitzero"`
	Unanswered bool `json:"unanswered,omitzero"`
	// Evidence is set if the attempt was inconclusive. It was added in log format 2.
	Evidence *events.Evidence `json:"evidence,omitzero"`
}

// Grace is how long the ledger keeps waiting for a report after the deadline has passed.
const Grace = 2 * time.Second

// TaskID returns the ID of the task to which the effect is charged.
func (e *Effect) TaskID() events.TaskID { return e.Prepared.Binding.TaskID }

// Operation returns the name of the effect's operation.
func (e *Effect) Operation() events.OperationName { return e.Prepared.Binding.Operation }

// Actor returns the effect's producer.
func (e *Effect) Actor() events.Actor { return events.ActorOf(e.Tenant, e.Principal) }

// IntentSHA256 returns the digest of the intent, or "" before admission.
func (e *Effect) IntentSHA256() events.Digest {
	if e.Admission == nil {
		return ""
	}
	return e.Admission.IntentSHA256
}

// FirstID returns the effect ID of the first attempt at this effect's step.
func (e *Effect) FirstID() events.EffectID {
	if r := e.Prepared.Binding.Retry; r != nil {
		return r.FirstEffectID
	}
	return e.ID
}

// SentID returns the value of `effect_id` in the contract's expressions. It changes only together with
// the idempotency key, so that a retry sends the same request to the service.
func (e *Effect) SentID() events.EffectID {
	if r := e.Prepared.Binding.Retry; r != nil {
		return r.SentEffectID()
	}
	return e.ID
}

// FirstCausalID returns the causal ID that the producer chose for the effect's step.
func (e *Effect) FirstCausalID() events.CausalID {
	if r := e.Prepared.Binding.Retry; r != nil {
		return r.FirstCausalID
	}
	return e.Prepared.Context.CausalID
}

// about returns the description of e's work that the events of its end repeat.
func (e *Effect) about() *events.About {
	return &events.About{Producer: e.Actor(), Step: e.FirstCausalID(), Resource: e.Prepared.Binding.Resource, BusinessKey: e.BusinessKey()}
}

// SentAt returns the earliest time at which the request could have been sent: the claim time or, if
// the log contains no claim, the start of the gap that it is from or the time at which it was prepared.
func (e *Effect) SentAt() events.Instant {
	switch {
	case e.Claim != nil:
		return e.Claim.At
	case e.IsFromGap():
		return e.Prepared.Binding.FromGap.Since
	}
	return e.CreatedAt
}

// ProviderRef returns the service's reference for the effect, or "" if there is none.
func (e *Effect) ProviderRef() string {
	switch {
	case e.Settled != nil && e.Settled.ProviderRef != "":
		return e.Settled.ProviderRef
	case e.Corroborated != nil:
		return e.corroboratedRef()
	case e.Completion != nil && e.Completion.ProviderRef != "":
		return e.Completion.ProviderRef
	}
	return cmp.Or(e.UnclearRef, e.returnedRef())
}

// SealedResult returns the effect's encrypted result, or "" if there is none. Only an effect with a
// protected payload can have an encrypted result.
func (e *Effect) SealedResult() string { return e.resultEvidence().ResultSealed }

// resultEvidence returns the evidence that contains the effect's current result. For a completed
// job, the final result takes precedence over the result that was recorded at acceptance.
func (e *Effect) resultEvidence() *events.Evidence {
	switch {
	case e.Completion != nil && hasResult(&e.Completion.Evidence):
		return &e.Completion.Evidence
	case e.Settled != nil:
		return &e.Settled.Evidence
	case e.Unknown != nil && e.Unknown.Evidence != nil:
		return e.Unknown.Evidence
	}
	return &events.Evidence{}
}

func hasResult(e *events.Evidence) bool { return len(e.Result) > 0 || e.ResultSealed != "" }

// ExpiresAt returns the time at which the effect's permit expires. If the effect does not have a
// permit, it returns the time at which the binding expires.
func (e *Effect) ExpiresAt() events.Instant {
	if e.Permit != nil {
		return e.Permit.ExpiresAt
	}
	return e.Prepared.Binding.ExpiresAt
}

// AuditIncomplete reports whether any of the effect's results had to be stored in the local spool
// before it could be written to the log.
func (e *Effect) AuditIncomplete() bool {
	return e.Spooled || e.Unknown != nil && e.Unknown.AuditIncomplete || e.Settled != nil && e.Settled.AuditIncomplete
}

// Running returns the running reconciliation attempt, or nil.
func (e *Effect) Running() *Attempt {
	if n := len(e.Attempts); n > 0 && e.Attempts[n-1].Result == "" {
		return &e.Attempts[n-1]
	}
	return nil
}

// The following predicates return false for a nil effect.

// holdsReservation reports whether the effect is admitted, dispatched or unknown.
func (e *Effect) holdsReservation() bool {
	return e != nil && (e.State == wire.StateAdmitted || e.State == wire.StateDispatched || e.State == wire.StateUnknown)
}

// isBeforeAdmission reports whether the effect is prepared or permitted.
func (e *Effect) isBeforeAdmission() bool {
	return e != nil && (e.State == wire.StatePrepared || e.State == wire.StatePermitted)
}

// isBeforeClaim reports whether the effect is open and unclaimed, and can therefore still be
// canceled without being sent.
func (e *Effect) isBeforeClaim() bool {
	return e.isBeforeAdmission() || e != nil && e.State == wire.StateAdmitted
}

// isRevocable reports whether a rule change can end the effect or its running attempt.
func (e *Effect) isRevocable() bool {
	return e.isBeforeClaim() || e != nil && e.Running() != nil
}

// sweepDueTime returns the time at which the ledger must sweep the effect, or zero if no sweep is
// needed.
func (e *Effect) sweepDueTime() events.Instant {
	if e == nil {
		return 0
	}
	switch e.State {
	case wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted:
		return e.ExpiresAt()
	case wire.StateDispatched:
		return e.Claim.At.Add(time.Duration(e.Claim.DeadlineMS)*time.Millisecond + Grace)
	case wire.StateUnknown, wire.StateSettled:
		if a := e.Running(); a != nil {
			return a.Deadline.Add(Grace)
		}
	}
	return 0
}

// A Causal record maps a (tenant, run_id, causal_id) triple to its effect. The record outlives the
// effect, and retains the effect's Outcome and State after the effect has been collected.
type Causal struct {
	Tenant        events.Tenant    `json:"tenant"`
	RunID         events.RunID     `json:"run_id"`
	CausalID      events.CausalID  `json:"causal_id"`
	EffectID      events.EffectID  `json:"effect_id"`
	Principal     events.Principal `json:"principal"`
	RequestSHA256 events.Digest    `json:"request_sha256"`
	State         wire.State       `json:"state,omitzero"`
	Outcome       events.Outcome   `json:"outcome,omitzero"`
	Completion    events.Outcome   `json:"completion,omitzero"`
	Collected     bool             `json:"collected,omitzero"`
	// Accepted and AuditIncomplete were added in log format 2.
	Accepted        bool `json:"accepted,omitzero"`
	AuditIncomplete bool `json:"audit_incomplete,omitzero"`
	// Retry is copied from the binding. Claimed and Contradicted are set only when the effect is
	// collected. All three fields were added in log format 3.
	Retry        *events.Retry `json:"retry,omitzero"`
	Claimed      bool          `json:"claimed,omitzero"`
	Contradicted bool          `json:"contradicted,omitzero"`
	// FromGap is copied from the binding, since log format 9.
	FromGap *events.FromGap `json:"from_gap,omitzero"`
	// Operation and Free are set when the effect is collected, since log format 4. Free means that the
	// effect failed and nothing is charged for it.
	Operation events.OperationName `json:"operation,omitzero"`
	Free      bool                 `json:"free,omitzero"`
	// ReleasedKey is the business key that a collected effect had released after it was sent.
	ReleasedKey string `json:"released_key,omitzero"`
	// Revised means that a collected effect had been contradicted, corrected or replaced.
	Revised bool `json:"revised,omitzero"`
	// Undone means that an operator had released the key of a collected effect, in log format 5.
	Undone bool `json:"undone,omitzero"`
	// Cleared means that a collected effect had been corrected and cost nothing, since log format 6.
	Cleared bool `json:"cleared,omitzero"`
	// SupersededPayload is the digest of the payload of a collected effect that had been replaced.
	SupersededPayload events.Digest `json:"superseded_payload,omitzero"`
	// Keys are the [State.RevocationKeys] of a collected effect that was not done, or was revoked, since log format 9.
	Keys []string `json:"keys,omitempty"`
	// RevokedWithoutKey means that a collected effect had been revoked and has no Keys, since log format 9.
	RevokedWithoutKey bool `json:"revoked_without_key,omitzero"`
	// ReferenceRow finds a collected effect whose return a webhook would report by its provider reference.
	ReferenceRow string `json:"reference_row,omitzero"`
	// Call is set for a collected effect that its producer was to perform.
	Call    *collectedCall `json:"call,omitzero"`
	changed uint64
}

// StepName returns the causal ID that the producer chose for the step.
func (c *Causal) StepName() events.CausalID {
	if c.Retry != nil {
		return c.Retry.FirstCausalID
	}
	return c.CausalID
}

// causalRecord builds the [Causal] record for an effect that has not been collected.
func (e *Effect) causalRecord() *Causal {
	c := &e.Prepared.Context
	return &Causal{Tenant: e.Tenant, RunID: c.RunID, CausalID: c.CausalID, EffectID: e.ID, Principal: e.Principal, RequestSHA256: e.Prepared.RequestSHA256,
		Retry: e.Prepared.Binding.Retry, FromGap: e.Prepared.Binding.FromGap}
}

func (e *Effect) causalKey() string {
	return causalKey(e.Tenant, e.Prepared.Context.RunID, e.Prepared.Context.CausalID)
}

// isFinished reports whether the effect is terminal and has no running attempt, scheduled poll or
// open contradiction.
func (e *Effect) isFinished() bool {
	return e.State.Terminal() && e.Running() == nil && e.Polling == nil && e.OpenContradictions() == 0
}

// Run is the record of one invocation of a program or agent, which groups the effects that the
// invocation requested.
type Run struct {
	Tenant    events.Tenant     `json:"tenant"`
	ID        events.RunID      `json:"id"`
	Principal events.Principal  `json:"principal"`
	Cancelled bool              `json:"cancelled,omitzero"`
	Outcome   events.RunOutcome `json:"outcome,omitzero"`
	Opened    events.Position   `json:"opened,omitzero"` // zero in log format 1
	Position  events.Position   `json:"position"`
	// IsShared is set for the run of an operation's calls. It belongs to no producer, and never ends.
	IsShared bool `json:"shared,omitzero"`

	hints runHints
}

// endedAt returns the time of the last change of an effect that has ended, or of its expiry.
func (e *Effect) endedAt() events.Instant {
	switch {
	case e.isBeforeAdmission():
		return e.ExpiresAt()
	case e.hasExpired():
		return min(e.UpdatedAt, e.ExpiresAt())
	}
	return e.UpdatedAt
}

// isBeingPrepared reports whether e stands for a request whose first event has not been emitted yet.
func (e *Effect) isBeingPrepared() bool { return e.CreatedAt == 0 }

// hasEnded reports whether e is refused, or has a final outcome.
func (e *Effect) hasEnded() bool { return e.State.Terminal() && !e.Accepted() }
