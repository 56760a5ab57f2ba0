package audit

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/events"
)

// A stage is a state in an effect's lifecycle, as defined in section 5 of the specification.
type stage int

const (
	stagePrepared stage = iota
	stagePermitted
	stageAdmitted
	stageDispatched
	stageUnknown
	stageSettled
	stageRefused
	stageUnchanged // used for transitions that do not change the stage
)

var stageNames = [...]string{"prepared", "permitted", "admitted", "dispatched", "unknown", "settled", "refused", "unchanged"}

func (s stage) String() string { return stageNames[s] }

// effectRecord is the audit's record of one effect, kept until the effect is collected.
type effectRecord struct {
	ID     events.EffectID `json:"id"`
	Tenant events.Tenant   `json:"tenant"`
	// Owner is the producer's user generation, which distinguishes different users who have had the
	// same name.
	Owner    int                      `json:"owner"`
	Stage    stage                    `json:"stage"`
	Prepared events.Prepared          `json:"prepared,omitzero"`
	Since    events.Instant           `json:"since"` // time at which the effect was prepared
	Permit   *events.Permit           `json:"permit,omitzero"`
	Lines    []events.ReservationLine `json:"lines,omitempty"`
	// CountsAt determines the window in which the effect's cost counts against limits. It is the time
	// of the reservation or, if the effect was settled in log format 4 or later, of its latest send.
	CountsAt events.Instant `json:"counts_at,omitzero"`
	Counted  []countedCost  `json:"counted,omitempty"`
	// IsToolError is true if a guarded call without a cost became unknown by its tool's error.
	IsToolError bool `json:"is_tool_error,omitzero"`

	At events.Position `json:"at"` // position of the prepared event
	// TaskExpires is the expiry time that the task had when the effect was prepared.
	TaskExpires events.Instant `json:"task_expires,omitzero"`

	// ReliesOn lists the referenced effects whose revision stops this effect.
	ReliesOn []referencedEffect `json:"relies_on,omitempty"`

	Approvals []approval `json:"approvals,omitempty"`

	Admitted  bool               `json:"admitted,omitzero"`
	Intent    events.Digest      `json:"intent,omitzero"`
	Receipt   events.Receipt     `json:"receipt,omitzero"` // the admission receipt, including its ID
	Claim     *events.Dispatched `json:"claim,omitzero"`
	Claimed   events.Instant     `json:"claimed,omitzero"`
	ClaimedIn events.Position    `json:"claimed_in,omitzero"`

	Running events.AttemptID `json:"running,omitzero"` // the reconciliation attempt in progress
	// Conclusive identifies a reconciliation attempt that has determined the effect's outcome. It
	// is cleared once that outcome has been recorded.
	Conclusive events.AttemptID `json:"conclusive,omitzero"`
	// Concluded is the rule and status in that attempt's evidence.
	Concluded matchedRule `json:"concluded,omitzero"`
	// Attempts is the number of reconciliation attempts that count toward the attempt limit. It is
	// reset when the effect is settled.
	Attempts  int               `json:"attempts,omitzero"`
	Auto      int               `json:"auto,omitzero"` // number of automatic attempts
	Settled   *events.Settled   `json:"settled,omitzero"`
	Completed *events.Completed `json:"completed,omitzero"`
	Charged   events.Amounts    `json:"charged"` // the cost that is charged now
	// Acked is true if the effect was acknowledged while it was unknown.
	Acked bool `json:"acked,omitzero"`
	// Corroborated is the provider reference from a corroborated event.
	Corroborated string `json:"corroborated,omitzero"`
	// HasLateJob is true if that event is a job's acceptance after an operator's settlement.
	HasLateJob bool `json:"has_late_job,omitzero"`
	// ResultRefs are the provider references, which may be empty, of the contradictions that can be the
	// result of such a job.
	ResultRefs []string `json:"result_refs,omitempty"`
	// LateJobFinished is true if a correction has stated that this job has finished.
	LateJobFinished bool `json:"late_job_finished,omitzero"`
	// RunningJobs has the references of the jobs that contradictions have reported, and that have no result.
	RunningJobs []string `json:"running_jobs,omitempty"`
	// AcceptedRefs and FinalRefs are the references in the service's contradictions.
	AcceptedRefs []string `json:"accepted_refs,omitempty"`
	FinalRefs    []string `json:"final_refs,omitempty"`
	// HoldsForJob is true while the effect holds its business key because one of these jobs has no result.
	HoldsForJob bool `json:"holds_for_job,omitzero"`
	// ProvenRefs are the provider references of the contradictions that proved a success.
	ProvenRefs []string `json:"proven_refs,omitempty"`
	// Alarm is true while the effect has an open contradiction.
	Alarm       bool `json:"alarm,omitzero"`
	Corrections int  `json:"corrections,omitzero"`
	// CorrectedCost has the latest amount that a correction has set in each unit.
	CorrectedCost events.Amounts `json:"corrected_cost,omitempty"`
	Raised        bool           `json:"raised,omitzero"` // a correction has raised the cost
	// OtherSuccess is true if the service has reported a success under another reference, and
	// Unapplied if evidence could not be applied.
	OtherSuccess bool `json:"other_success,omitzero"`
	Unapplied    bool `json:"unapplied,omitzero"`
	// InDoubt is true if later evidence or a correction has put the effect's outcome in doubt.
	InDoubt bool `json:"in_doubt,omitzero"`
	// StepEnded is the reason of the latest `step-ended` event, and StoppedBy the digest of its correction.
	StepEnded events.Reason `json:"step_ended_as,omitzero"`
	StoppedBy events.Digest `json:"stopped_by,omitzero"`
	// IsStopWithdrawn is set if the producer has withdrawn that correction.
	IsStopWithdrawn bool `json:"stop_withdrawn,omitzero"`
	// DeniedLater is true if the effect ended as policy_denied after a policy had accepted it.
	DeniedLater bool `json:"denied_later,omitzero"`
	// Reopened is true if the effect was undone since log format 7, and ZeroedEarlier if a correction had
	// set its cost to zero before that.
	Reopened      bool `json:"reopened,omitzero"`
	ZeroedEarlier bool `json:"zeroed_earlier,omitzero"`
	// Astray is true if the effect was open when a gap in the ledger's history occurred, and has
	// not been marked as unknown yet.
	Astray bool `json:"astray,omitzero"`
	// Lost is true if the effect was marked as unknown because of a gap in the ledger's history.
	Lost bool `json:"lost,omitzero"`
	// Incomplete is true if one of the effect's results had to be spooled before it was written to
	// the log.
	Incomplete bool `json:"incomplete,omitzero"`

	Format int `json:"format"` // log format when the effect was prepared
	// Gaps is the number of gaps that the ledger's history had when the effect was prepared or reopened.
	Gaps    int           `json:"gaps,omitzero"`
	Refused events.Reason `json:"refused,omitzero"`
	// Resubmitted is the start of the latest resubmission that may have reached the service, or zero.
	Resubmitted events.Instant `json:"resubmitted,omitzero"`
	// Overtaken is set if the effect was settled while a resubmission was on its way.
	Overtaken bool `json:"overtaken,omitzero"`
	// method and start of the latest reconciliation attempt
	Method  events.Method  `json:"method,omitzero"`
	Started events.Instant `json:"started,omitzero"`
	Retried bool           `json:"retried,omitzero"` // true if the step has a later attempt

	Retries  int  `json:"retries,omitzero"`   // number of earlier attempts with the same request
	ReliedOn bool `json:"relied_on,omitzero"` // an effect that relies on this one has been claimed
	// EndedIn is the entry that refused the effect or gave it a final outcome.
	EndedIn       uint64   `json:"ended_in,omitzero"`
	EndedInFormat int      `json:"ended_in_format,omitzero"`
	AdoptedKeys   []string `json:"adopted_keys,omitempty"` // see [Audit.moveAdoptedKeys]

	// ReservedKeys are the business keys that the step's revocation has taken.
	ReservedKeys []string `json:"reserved_keys,omitempty"`

	// ReturnedRef and Fee are the reference and the cost of the latest return.
	ReturnedRef string         `json:"returned_ref,omitzero"`
	Fee         events.Amounts `json:"fee,omitempty"`
	// ReturnedIn is the position of the first return. UnclearRef is the first reference, if an unclear return has stated it.
	ReturnedIn events.Position `json:"returned_in,omitzero"`
	UnclearRef string          `json:"unclear_ref,omitzero"`
	// DisputedCost has the highest costs that contradictions other than returns have stated.
	DisputedCost events.Amounts `json:"disputed_cost,omitempty"`
	UnclearFee   events.Amounts `json:"unclear_fee,omitempty"` // the same for returns, below the maximum cost
	// Lowered is the net amount by which corrections and returns have lowered the charge.
	Lowered  events.Amounts            `json:"lowered,omitempty"`
	Deferred []events.EvidenceDeferred `json:"deferred,omitempty"`
	// MayBeReturned is set if the effect's version had no rule for evidence that may be a return.
	MayBeReturned bool `json:"may_be_returned,omitzero"`
	// DisputedRefs has the reference, which may be empty, of each contradiction. Like ReturnableUntil, it is set
	// only if the effect's version has a rule for a return.
	DisputedRefs    []string       `json:"disputed_refs,omitempty"`
	ReturnableUntil events.Instant `json:"returnable_until,omitzero"` // a success is not collected until then

	// FollowsOperator is set for the ledger's attempts after an operator's.
	FollowsOperator bool `json:"follows_operator,omitzero"`
	// LedgerRetries counts the ledger's attempts, up to this one, since a user last requested one.
	// UserLifetimeNS is the lifetime of that user's attempt.
	LedgerRetries  int   `json:"ledger_retries,omitzero"`
	UserLifetimeNS int64 `json:"user_lifetime_ns,omitzero"`
	// NotBefore is the end of the attempt's delay.
	NotBefore events.Instant `json:"not_before,omitzero"`

	// The fields from LastEvent to Collected are set only for a call.
	LastEvent  events.Instant  `json:"last_event,omitzero"`   // not counting those about its step
	UsedNonces []events.Digest `json:"used_nonces,omitempty"` // of the step's earlier claims
	WasUnknown bool            `json:"was_unknown,omitzero"`
	SendEnded  bool            `json:"send_ended,omitzero"`
	Ending     events.Ending   `json:"ending,omitzero"`
	// ReportedEnd is when the producer reported that the call had ended without an outcome, since log format 7.
	ReportedEnd events.Instant `json:"reported_end,omitzero"`
	Collected   bool           `json:"collected,omitzero"` // see [Audit.keepIfReplaceable]

	// The fields from KeyVersion to HasTwin are set only if the effect has a business key.
	KeyVersion  int64       `json:"key_version,omitzero"` // the version whose `unique` gave the key
	Key         keyPhase    `json:"key,omitzero"`
	KeyOverride keyOverride `json:"key_override,omitzero"`
	// HasTwin is true if an equal effect was waiting for approval when this one was prepared.
	HasTwin bool `json:"has_twin,omitzero"`

	// LateSuccess is true if later evidence contradicted the recorded outcome by reporting a
	// success.
	LateSuccess bool `json:"late_success,omitzero"`

	// end of the polling period; zero if no polls remain
	PollUntil events.Instant `json:"poll_until,omitzero"`
	// LastPoll is the time at which the job was last polled. Before the first poll, it is the time
	// at which the job was accepted.
	LastPoll events.Instant `json:"last_poll,omitzero"`
	Polls    int            `json:"polls,omitzero"`
	Polling  bool           `json:"polling,omitzero"` // true if the current attempt is a poll

	// Seen is the status under which the effect is currently included in its run's counts.
	Seen  countedStatus `json:"seen,omitzero"`
	Light bool          `json:"light,omitzero"` // stored in compact form; see [Audit.compact]

	fields map[string]any // exposed payload fields, cached until the permit is checked

	permitSums permitDigests // digests of Permit; not persisted, and recomputed if empty

	Refusal  events.AdmissionRefused `json:"refusal,omitzero"` // the latest admission refusal
	Refusals int                     `json:"refusals,omitzero"`
}

// exposedFields returns the payload fields that the policy sees.
func (e *effectRecord) exposedFields(c *contract) map[string]any {
	if e.fields == nil {
		e.fields = c.ExposedOf(&e.Prepared)
	}
	return e.fields
}

// isFinished reports whether the effect is finished, so that only a late event could still change
// it.
func (e *effectRecord) isFinished() bool {
	return e.Stage == stageSettled || e.Stage == stageRefused && !e.Admitted
}

// hasEnded reports whether the effect is refused, or has a final outcome.
func (e *effectRecord) hasEnded() bool { return e.isFinished() && !e.isAccepted() }

func (e *effectRecord) actor() events.Actor {
	return events.ActorOf(e.Tenant, e.Prepared.Context.Principal)
}

// transitions maps each event type to the stages in which that event is allowed, and to the stage
// that the effect is in afterwards.
var transitions = map[events.Type]struct {
	from []stage
	to   stage
	once Code // reported if the event occurs twice
}{
	events.TypePermitted:        {[]stage{stagePrepared}, stagePermitted, DuplicatePermit},
	events.TypeApproved:         {[]stage{stagePrepared}, stagePrepared, ""},
	events.TypeRefused:          {[]stage{stagePrepared, stagePermitted}, stageRefused, ""},
	events.TypeAdmitted:         {[]stage{stagePermitted}, stageAdmitted, DuplicateAdmission},
	events.TypeDispatched:       {[]stage{stageAdmitted}, stageDispatched, DuplicateClaim},
	events.TypeUnknown:          {[]stage{stageDispatched}, stageUnknown, ""},
	events.TypeSettled:          {[]stage{stageAdmitted, stageDispatched, stageUnknown}, stageSettled, DuplicateSettle},
	events.TypeReconcileStarted: {[]stage{stageUnknown, stageSettled}, stageUnchanged, ""},
	events.TypeReconcileEnded:   {[]stage{stageUnknown, stageSettled}, stageUnchanged, ""},
	events.TypeContradicted:     {[]stage{stageSettled}, stageSettled, ""},
	events.TypeAdmissionRefused: {[]stage{stagePermitted}, stagePermitted, ""},
	events.TypeCompleted:        {[]stage{stageSettled}, stageSettled, ""},
	events.TypeSpooled:          {[]stage{stageUnknown, stageSettled}, stageUnchanged, ""},
	events.TypeCorrected:        {[]stage{stageSettled}, stageSettled, ""},
	events.TypeReturned:         {[]stage{stageSettled}, stageSettled, ""},
	events.TypeEvidenceDeferred: {[]stage{stageDispatched, stageUnknown}, stageUnchanged, ""},
	events.TypeCorroborated:     {[]stage{stageSettled}, stageSettled, ""},
	events.TypeRetained:         {[]stage{stageSettled}, stageSettled, ""},
	events.TypeStepEnded:        {[]stage{stageDispatched, stageUnknown, stageSettled, stageRefused}, stageUnchanged, ""},
	events.TypeCallEnded:        {[]stage{stageUnknown}, stageUnknown, ""},
	events.TypeStepReopened:     {[]stage{stageSettled, stageRefused}, stageUnchanged, ""},
	events.TypeDismissed:        {[]stage{stagePermitted, stageUnknown, stageSettled, stageRefused}, stageUnchanged, ""},
}

// advance moves the effect to the stage that follows an event of type t.
func (e *effectRecord) advance(t events.Type) {
	if to := transitions[t].to; to != stageUnchanged {
		e.Stage = to
	}
}

// hasEvent reports whether an event of type t has already been recorded for the effect. It applies
// only to permit, admission, claim and settlement events.
func (e *effectRecord) hasEvent(t events.Type) bool {
	switch t {
	case events.TypePermitted:
		return e.Permit != nil
	case events.TypeAdmitted:
		return e.Admitted
	case events.TypeDispatched:
		return e.Claim != nil
	case events.TypeSettled:
		return e.Settled != nil
	}
	return false
}

// checkEffectEvent checks an event that belongs to an existing effect, and then moves the effect to
// its next stage.
func (a *Audit) checkEffectEvent(ev *events.Event, s *eventDigests) {
	e := a.effects.get(string(ev.EffectID))
	if d, ok := ev.Data.(events.StepEnded); ok && e == nil && a.head.Format >= 5 {
		a.checkCollectedStepEnded(ev, d)
		return
	}
	if !a.checkExists(ev, e) {
		return
	}
	wasAction := a.isAction(e)
	defer func() { a.countAction(e.Prepared.Binding.Operation, wasAction, a.isAction(e)) }()
	a.checkCommonFields(ev, e)
	a.checkTransition(ev, e)
	a.countSendResult(ev, e)
	a.countHeldSendResult(ev, e)
	a.checkCallEvent(ev, e)
	a.checkReporter(ev, e)
	a.checkResult(e, extractEvidence(ev.Data))
	switch d := ev.Data.(type) {
	case events.Permitted:
		a.checkPermitted(ev, e, d)
		e.permitSums = s.permitDigests
	case events.Approved:
		a.checkPartialApproval(ev, e, d)
	case events.Refused:
		a.checkRefused(ev, e, d)
		e.Refused = d.Reason
	case events.Admitted:
		a.checkAdmitted(ev, e, d, s)
	case events.Dispatched:
		a.checkDispatched(ev, e, d)
		a.checkClaimedLimits(e)
		a.markReliedOn(e)
	case events.Unknown:
		a.checkUnknownReservation(e, d)
		a.checkUnknownRead(e, d)
		a.noteToolError(e, d)
		e.Incomplete = d.AuditIncomplete
		a.checkCleanupEvidence(d.Evidence)
		a.books.updateAccounts(e.Tenant, e.Lines, func(c *account, n int64) { c.Unknown += n })
	case events.Settled:
		a.checkOwnResult(e, d.Outcome, d.ProviderRef, &d.Evidence)
		a.checkSettled(ev, e, d)
	case events.ReconcileStarted:
		a.checkAttemptStarted(ev, e, d)
	case events.ReconcileEnded:
		a.checkAttemptEnded(e, d)
	case events.AdmissionRefused:
		a.checkAdmissionRefused(e, d)
	case events.Completed:
		a.checkOwnResult(e, d.Outcome, d.ProviderRef, &d.Evidence)
		a.checkCompleted(ev, e, d)
	case events.Spooled:
		a.requireFormat2("a spooled result that does not change the outcome")
		a.check(ruleTransitions, !e.Incomplete, IllegalTransition, "the effect is already marked as having a spooled result")
		e.Incomplete = true
	case events.Contradicted:
		a.checkContradicted(ev, e, d)
		a.markRevised(e)
	case events.Corroborated:
		a.checkCorroborated(e, d)
	case events.Corrected:
		confirms := e.isConfirmedBy(d)
		a.checkCorrected(ev, e, d)
		if !confirms {
			a.markRevised(e)
		}
	case events.Returned:
		a.checkReturned(e, d)
		a.markRevised(e)
	case events.EvidenceDeferred:
		a.checkDeferred(e, d)
	case events.Retained:
		a.checkRetained(e, d)
	case events.StepEnded:
		a.checkStepEnded(ev, e, d)
	case events.StepReopened:
		a.checkStepReopened(ev, e, d)
	default:
		// The remaining events either do not belong to a single effect or need only the transition
		// check above.
	}
	a.checkAbout(ev, e, a.head.Format >= 9)
	a.noteReturnable(ev, e)
	a.auditBusinessKey(ev, e)
	a.noteDoubt(e)
	if e.advance(ev.Type); e.isFinished() {
		delete(a.rules.commits, e.ID)
	}
	if e.EndedIn == 0 && e.hasEnded() {
		e.EndedIn, e.EndedInFormat = a.at.Seq, a.head.Format
	}
	if r := a.lookupRun(e); r != nil {
		r.updateCounts(e)
		a.runs.markChanged(runKey(e.Tenant, e.Prepared.Context.RunID), r)
	}
	a.effects.markChanged(string(e.ID), e)
	if e.Admitted {
		a.checkBalances(e)
	}
}

// checkTransition checks that an event is allowed in the effect's stage and is not a duplicate.
func (a *Audit) checkTransition(ev *events.Event, e *effectRecord) {
	a.check(ruleTransitions, !e.Astray || isUnknownDueToGap(ev), IllegalTransition, "the effect was not marked as unknown, even "+
		"though another copy of the ledger may have sent it")
	rule, happened := transitions[ev.Type], e.hasEvent(ev.Type)
	if rule.once != "" {
		a.checkLazy(ruleUnique, !happened, rule.once,
			func() string { return fmt.Sprintf("the effect has a duplicate %s event", ev.Type) })
	}
	if !happened || rule.once == "" {
		a.checkLazy(ruleTransitions, slices.Contains(rule.from, e.Stage) || isUnknownDueToGap(ev), IllegalTransition,
			func() string {
				return fmt.Sprintf("the %s event is not allowed for an effect that is %s", ev.Type, e.Stage)
			})
	}
}

// checkExists checks that the event's effect has been prepared. If the event is a claim or a
// result, it also checks that the effect has been admitted.
func (a *Audit) checkExists(ev *events.Event, e *effectRecord) bool {
	result := ev.Type == events.TypeSettled || ev.Type == events.TypeUnknown || ev.Type == events.TypeDispatched
	if result {
		a.checkLazy(rulePairs, e != nil && (e.Admitted || e.Lost) || isUnknownDueToGap(ev), ResultNoIntent,
			func() string {
				return fmt.Sprintf("the %s event belongs to an effect that was never admitted", ev.Type)
			})
	}
	return a.check(ruleTransitions, e != nil, IllegalTransition, "the effect was never prepared, or has been garbage-collected")
}

// checkStepFields is like [Audit.checkCommonFields] for the fields that outlive the effect's record.
func (a *Audit) checkStepFields(ev *events.Event, e *effectRecord) {
	c := &e.Prepared.Context
	a.check(rulePairs, ev.Operation == e.Prepared.Binding.Operation, OperationMismatch, "the event's operation does not match the effect's operation")
	a.check(rulePairs, ev.Tenant == e.Tenant && ev.RunID == c.RunID && ev.CausalID == c.CausalID, EnvelopeMismatch,
		"the event's tenant, run or causal ID does not match the effect")
}

// checkCommonFields checks that the fields in an event's envelope match the effect that the event
// belongs to.
func (a *Audit) checkCommonFields(ev *events.Event, e *effectRecord) {
	a.checkStepFields(ev, e)
	a.check(rulePairs, ev.TaskID == e.Prepared.Binding.TaskID, EnvelopeMismatch, "the event's task does not match the effect")
	if ev.Type != events.TypeAdmitted {
		a.check(rulePairs, ev.IntentSHA256 == e.Intent, IntentMismatch, "the event's \"intent_sha256\" does not match the "+
			"digest that was recorded when the effect was admitted")
	}
}

// lapseReason returns the reason why an unclaimed effect has lost its authorization, for example
// because it has expired. It returns "" if the effect is still authorized. It does not evaluate the
// policy.
func (a *Audit) lapseReason(e *effectRecord) events.Reason {
	b := &e.Prepared.Binding
	expires := b.ExpiresAt
	if e.Permit != nil {
		expires = e.Permit.ExpiresAt
	}
	if a.now >= expires {
		return events.ReasonExpired
	}
	return a.authorizationEndReason(e)
}

// authorizationEndReason returns the reason why the effect's task, operation, run or references no
// longer authorize the effect, or "" if they all still do. It ignores the effect's own expiry.
func (a *Audit) authorizationEndReason(e *effectRecord) events.Reason {
	b := &e.Prepared.Binding
	_, tasks := a.books.taskWithAncestors(e.Tenant, b.TaskID)
	held := false
	if len(tasks) > 0 {
		_, held = tasks[0].Holders[e.actor()]
		held = held && !a.wasHolderRemovedAfter(tasks[0], e.actor(), e.At)
	}
	c := a.rules.lookupContract(b)
	r := a.lookupRun(e)
	switch {
	case !held:
		return events.ReasonTaskClosed
	case taskEndReason(tasks, a.now) != "":
		return taskEndReason(tasks, a.now)
	case c != nil && c.retired:
		return events.ReasonOperationRetired
	case r != nil && r.Cancelled:
		return events.ReasonRunCancelled
	case a.reliesOnRevised(e):
		return events.ReasonConditionUnmet
	}
	return ""
}

// isApprovalRevoked reports whether the effect's approval has become invalid, either because the
// approver or their passkey has been removed, or because too few valid approvals remain. Before log
// format 4 it returns false for a claimed effect, so a resubmission did not need valid approvals.
func (a *Audit) isApprovalRevoked(e *effectRecord) bool {
	if a.rules.format < 2 || e.Permit == nil || e.Claim != nil && a.rules.format < 4 || e.Permit.Authorization.Kind != events.AuthorizationApproval {
		return false
	}
	u, known := a.rules.users[e.Permit.Authorization.Approver]
	return !known || u.Role != events.RoleApprover || u.Expired(a.now) || !a.rules.hasSigningKey(u, e.Permit.PublicKey, e.Permit.WebAuthn != nil) ||
		a.describeUnmetQuorum(e, u, e.Permit.Authorization.Lifts) != ""
}

// isDenied reports whether the logged policy no longer allows the effect, or the effect's producer
// has been removed.
func (a *Audit) isDenied(e *effectRecord) bool {
	if !a.isOwnedByCurrentUser(e) || a.rules.users[e.actor()].Expired(a.now) || a.isApprovalRevoked(e) {
		return true
	}
	if a.rules.canCommit(e) {
		return false
	}
	byApproval := e.Permit == nil || e.Permit.Authorization.Kind == events.AuthorizationApproval
	return !(byApproval && a.rules.allows("request_approval", e.actor(), e))
}
