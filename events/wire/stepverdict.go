package wire

import "github.com/effectd/effectd/events"

// A Fate is the present state of a step as a whole, whichever of its attempts is shown.
type Fate string

// Values of [Fate].
const (
	FateDone     Fate = "done"     // the action has happened
	FateAccepted Fate = "accepted" // the service has accepted a job, which can still fail
	FateUnderway Fate = "underway" // the latest attempt is waiting or in flight
	FateUnknown  Fate = "unknown"  // the action may have happened, or has happened in part
	// FateNotDone means that the action did not happen, and nobody decided against it.
	FateNotDone Fate = "not_done"
	// FateSuperseded means that the action does not stand, and a correction has stopped the request.
	FateSuperseded Fate = "superseded"
	FateUndone     Fate = "undone" // an operator has recorded that the action was undone
	// FateStopped means that the action did not happen, because it was denied, revoked, withdrawn,
	// canceled or a duplicate.
	FateStopped Fate = "stopped"
)

// A StepVerdict describes a step, who can do what next, and why other commands would be refused
// (specification section 6). The ledger computes it, and interfaces only put it into words.
type StepVerdict struct {
	Fate     Fate            `json:"fate"`
	Attempts int             `json:"attempts"`
	Latest   events.EffectID `json:"latest"` // the latest attempt, to which the remedies apply
	// Attention is set if the step needs attention.
	Attention AttentionCause `json:"attention,omitzero"`
	// Superseded is set while a correction has stopped the step's request without replacing it.
	Superseded *Superseded `json:"superseded,omitzero"`
	// Remedies lists the commands that continue or close the step. The recommended one comes first.
	Remedies  []Remedy   `json:"remedies,omitempty"`
	Obstacles []Obstacle `json:"obstacles,omitempty"`
	// Instead tells an operator, in `effect.get`, how the work of a closed step can still be done.
	Instead string `json:"instead,omitzero"`
	// Query is set if the latest attempt is unknown, and its operation has a query that can find it.
	Query *QueryOutlook `json:"query,omitzero"`
}

// A QueryOutlook tells why queries have not settled an unknown effect, and when another one can.
type QueryOutlook struct {
	// Why explains the result of the last query. It is absent before the first.
	Why string `json:"why,omitzero"`
	// Running is set while a reconciliation attempt is running, and Automatic if the node will make a query.
	Running   bool `json:"running,omitzero"`
	Automatic bool `json:"automatic,omitzero"`
	// At is the time of that automatic query, or else the end of the wait for a late action.
	At events.Instant `json:"at,omitzero"`
	// Node must restart before a query can prove that the action did not happen.
	Node string `json:"node,omitzero"`
}

// Superseded has the maximum costs of a request, and of the correction that has stopped it. Either is
// absent if it is not known, or belongs to another request than the attempt that is shown.
type Superseded struct {
	Requested events.Amounts `json:"requested,omitempty"`
	Corrected events.Amounts `json:"corrected,omitempty"`
}

// A Remedy is a request that the step's state allows. The policy can still deny it to a particular user.
type Remedy struct {
	Who  events.Role `json:"who"`
	Verb Verb        `json:"verb"`
	// EffectID is set if the remedy applies to an earlier attempt than the latest.
	EffectID events.EffectID `json:"effect_id,omitzero"`
	// Retry, Replace, ReleaseKey, JobFinished and Method are the request's arguments.
	Retry       bool          `json:"retry,omitzero"`
	Replace     bool          `json:"replace,omitzero"`
	ReleaseKey  bool          `json:"release_key,omitzero"`
	JobFinished bool          `json:"job_finished,omitzero"`
	Method      events.Method `json:"method,omitzero"`
	// Reopens is set if [EffectRetry] makes no attempt, and only lets the producer replace the step.
	Reopens bool `json:"reopens,omitzero"`
	// NeedsCost is set if a settlement must state the cost; see [Effect.CheckOmittedCost].
	NeedsCost bool `json:"needs_cost,omitzero"`
	// Version is the newer version of the operation that the next attempt would take. For a protected
	// payload, it is known only afterward whether that version accepts it.
	Version int64 `json:"version,omitzero"`
	// After lists the conditions that must be met first.
	After []Prerequisite `json:"after,omitempty"`
	// Pause is the scope to resume, for [LedgerResume] or [AfterResume].
	Pause *PauseScope `json:"pause,omitzero"`
	// Permanent is set if the step can never be continued afterward.
	Permanent bool `json:"permanent,omitzero"`
	// Risks lists the facts that the user must be told first.
	Risks []Risk `json:"risks,omitempty"`
}

// A Prerequisite is a condition outside the step that a [Remedy] needs.
type Prerequisite string

// Values of [Prerequisite].
const (
	AfterResume Prerequisite = "resume" // an operator lifts a pause
	AfterPolicy Prerequisite = "policy" // the owner's policy allows the request again
	AfterRoom   Prerequisite = "room"   // the task's budgets and limits have room for it
	AfterTask   Prerequisite = "task"   // the request names another task, because its own has expired
	AfterAllow  Prerequisite = "allow"  // the owner allows the operation after a gap in the history
	AfterRepair Prerequisite = "repair" // the cause of the failed sends has been fixed
	AfterProof  Prerequisite = "proof"  // the service's records show that nothing was done or charged
	AfterWait   Prerequisite = "wait"   // the answer to a query may have changed; see [QueryOutlook]
	// AfterCorrection means that the request must have another payload than the one that was superseded.
	AfterCorrection Prerequisite = "correction"
)

// A Risk is a fact that can make a [Remedy] the wrong choice, or less complete than expected.
type Risk string

// Values of [Risk].
const (
	// RiskFinalAnswer means that the producer was given a final answer, and may have done the work in
	// another way.
	RiskFinalAnswer Risk = "final_answer"
	// RiskNoBusinessKey means that the ledger would not have noticed another step for the same work.
	RiskNoBusinessKey Risk = "no_business_key"
	// RiskGap means that missing history may hold a correction, a revocation or the action under another name.
	RiskGap Risk = "gap"
	// RiskTokenRemoved means that the token with which the step was requested has been removed.
	RiskTokenRemoved Risk = "token_removed"
	// RiskAcknowledged means that an operator accepted the unknown outcome, and may have done the work in another way.
	RiskAcknowledged Risk = "acknowledged"
	// RiskOverwrite means that the request is an unconditional write, which may overwrite a newer one.
	RiskOverwrite Risk = "overwrite"
	// RiskNewApproval means that the next attempt waits for new approvals.
	RiskNewApproval Risk = "new_approval"
	// RiskOlderVersion means that the next attempt keeps its version, although a newer one exists.
	RiskOlderVersion Risk = "older_version"
	// RiskReliedOn means that an effect which relies on the step has been sent, and may have been a refund.
	RiskReliedOn Risk = "relied_on"
)

// An Obstacle explains why the step's state rules out an operator's request.
type Obstacle struct {
	Verb    Verb   `json:"verb"`
	Replace bool   `json:"replace,omitzero"`
	Why     string `json:"why"` // a clause that can follow "because"
	// UnlessTask is set if a request that names another task may be accepted.
	UnlessTask bool `json:"unless_task,omitzero"`
}

// Remedy returns the first remedy with the given verb and value of `replace`, or nil. v may be nil.
func (v *StepVerdict) Remedy(verb Verb, replace bool) *Remedy {
	if v == nil {
		return nil
	}
	for i := range v.Remedies {
		if r := &v.Remedies[i]; r.Verb == verb && r.Replace == replace {
			return r
		}
	}
	return nil
}

// Obstacle is like [StepVerdict.Remedy] for the obstacles.
func (v *StepVerdict) Obstacle(verb Verb, replace bool) *Obstacle {
	if v == nil {
		return nil
	}
	for i := range v.Obstacles {
		if o := &v.Obstacles[i]; o.Verb == verb && o.Replace == replace {
			return o
		}
	}
	return nil
}

// WhyNotReplace explains why `effect.retry` with `replace` would be refused, or returns "". A waiting attempt
// that would not change is then decided as without `replace`. v may be nil.
func (v *StepVerdict) WhyNotReplace() string {
	o := v.Obstacle(EffectRetry, true)
	if o == nil {
		return ""
	}
	if o.UnlessTask && v.Obstacle(EffectRetry, false) == nil {
		return ""
	}
	return o.Why
}
