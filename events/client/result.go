package client

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A Result is the state of a step as reported by the ledger. It is always one of [Settled],
// [Waiting], [Unknown], [Refused] and [Underway]. String returns a human-readable summary.
//
// Each result has an Advice field with the ledger's advice on what to do next, and Next puts that
// advice into words. Fate tells what has become of the step as a whole.
//
//sumtype:decl
type Result interface {
	fmt.Stringer
	// Snapshot returns the effect from the ledger's last reply, or nil if no effect was created.
	Snapshot() *wire.Effect

	isResult()
}

type (
	// Settled means that the effect's outcome is proven and final. Outcome is one of the following:
	//   - "succeeded": the service performed the action.
	//   - "failed": the service declined the action.
	//   - "partial": the service performed part of the action.
	//   - "no_effect": nothing happened. If Retryable is set, you can try again by submitting the
	//     same step with [Request.Retry].
	//
	// Act on Advice rather than on Outcome, which stays as it is even if Contradicted lists later
	// evidence against it. Charged is the amount that is charged to the task now, in each unit, and
	// Cost is the amount at settlement. ProviderRef is the service's identifier for the effect, and
	// Evidence is the proof of the outcome. If Means is "accepted", the service has accepted a job
	// that it may finish later, and Completion is nil until the result of that job is known.
	Settled struct{ wire.Effect }

	// Waiting means that the effect needs human approval and has not been sent. The effect is sent
	// automatically once approved. To get the outcome, call [Client.Wait], or call [Client.Do]
	// again. Submitting the same payload under another step would create a second effect.
	Waiting struct {
		wire.Effect
		Who   string    // human-readable description of the possible approvers
		Until time.Time // when the effect expires if it is not approved
	}

	// Unknown means that the effect may have happened, but there is no proof either way. The
	// effect's budget stays reserved, and nothing is resent until an operator resolves the outcome.
	// Never repeat the action under another step or by other means, because it could then happen
	// twice. The Unknown field gives the reason and the time. While Advice is [wire.AdviceWait], the
	// node is still querying the service, and no operator is needed yet.
	Unknown struct{ wire.Effect }

	// Underway means that the context was done while the effect was still in progress. To keep
	// waiting, call [Client.Wait], or call [Client.Do] again. Neither call duplicates the effect.
	//
	// For a request from [Client.Queue] that has not been decided yet, State is "queued", and there
	// is no effect ID.
	Underway struct{ wire.Effect }

	// Refused means that the ledger rejected the request, so this call did not perform the action. If an
	// earlier request for the same step may have taken effect, Next includes a warning.
	Refused struct {
		// Code is the error code, such as "budget_exceeded". It is empty if the ledger no longer
		// stores the reason.
		Code wire.Code
		// Field is the JSON name of the field that caused the refusal, such as "payload.amount".
		// [Request.Step] is reported as "causal_id".
		Field   string
		Message string
		Next    string // human-readable advice on what to do next
		// Advice is the ledger's advice for the effect. It is empty if this request has no effect,
		// unless Request has advice.
		Advice wire.Advice
		// Fate is that of the effect's step. It is empty if this request has no effect.
		Fate wire.Fate
		// Again reports whether the run and step can be reused. If an effect exists, the payload
		// must stay the same, unless [Request.Replaces] is set. If Again is false, Next explains what
		// to check first.
		Again  bool
		Effect *wire.Effect // nil if no effect was created
		// If Code is "limit_exceeded", Limit describes the limit that was exceeded, and RetryAfter
		// is how long to wait before that limit would allow the effect. RetryAfter is zero if
		// waiting alone would not be enough.
		Limit      *wire.LimitStatus
		RetryAfter time.Duration
		// Request is the denial of the request that [Client.Queue] published for the step. Next and
		// Again follow from the denial's code. If an earlier request for the step created Effect,
		// Code is that of the denial, and otherwise "unknown_effect". If the denial has advice, the
		// step may have taken effect, and Advice is [wire.AdviceAskOperator].
		Request *wire.RequestStatus
		// Mismatch describes how the request differs from its step's, if Code is "binding_mismatch".
		Mismatch *wire.Mismatch
		// NotReplaced is the open attempt that the request was meant to replace. It can still be sent.
		NotReplaced events.EffectID
		// DueTo is [wire.CauseGap] if Code is "unknown_effect", but the log may have lost the effect.
		DueTo wire.Cause
	}
)

// stateQueued is the state of an [Underway] result whose request has not created an effect yet.
const stateQueued = wire.State(wire.RequestQueued)

func (Settled) isResult()  {}
func (Waiting) isResult()  {}
func (Unknown) isResult()  {}
func (Underway) isResult() {}
func (Refused) isResult()  {}

// Snapshot implements [Result].
func (r Settled) Snapshot() *wire.Effect { return &r.Effect }

// Snapshot implements [Result].
func (r Waiting) Snapshot() *wire.Effect { return &r.Effect }

// Snapshot implements [Result].
func (r Unknown) Snapshot() *wire.Effect { return &r.Effect }

// Snapshot implements [Result].
func (r Underway) Snapshot() *wire.Effect {
	if r.State == stateQueued {
		return nil
	}
	return &r.Effect
}

// Snapshot implements [Result].
func (r Refused) Snapshot() *wire.Effect { return r.Effect }

func (r Settled) String() string {
	text := string(r.Outcome)
	if c := r.Completion; c != nil {
		text += " (accepted), completion: " + string(c.Outcome)
	} else if r.Means == events.MeansAccepted {
		text += " (accepted, completion not confirmed)"
	}
	if r.Outcome == events.OutcomeNoEffect && r.Reason != "" && r.Reason != events.ReasonClassified {
		text += " (" + string(r.Reason) + ")"
	}
	if r.ProviderRef != "" {
		text += ", reference " + r.ProviderRef
	}
	cost := r.Charged
	for i, unit := range slices.Sorted(maps.Keys(cost)) {
		if i == 0 {
			text += ", cost"
		}
		text += fmt.Sprintf(" %s=%d", unit, cost[unit])
	}
	if len(r.Corrections) > 0 {
		text += ", corrected by an operator"
	}
	for _, c := range r.Contradicted {
		text += ", contradicted by later evidence (" + string(c.Outcome) + ")"
	}
	if r.StepInDoubt && len(r.Contradicted) == 0 {
		text += ", but the step may have taken effect"
	}
	if r.Verdict != nil && r.Verdict.Superseded != nil {
		text += "; a correction has not been applied"
	}
	return text
}

func (r Waiting) String() string {
	return fmt.Sprintf("waiting for approval from %s (expires at %s)", r.Who, r.Until.Format(time.RFC3339))
}

func (r Unknown) String() string {
	why := ""
	if r.Effect.Unknown != nil {
		why = " (" + string(r.Effect.Unknown.Reason) + ")"
	}
	return "unknown" + why + ": the action may have happened, so do not attempt it again by any other means"
}

func (r Underway) String() string { return "underway: " + string(r.State) }

func (r Refused) String() string {
	parts := []string{"refused"}
	for _, part := range []string{string(r.Code), r.Field, r.Message} {
		if part != "" {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, ": ")
}

// resultFromEffect returns the result for the current state of e.
func resultFromEffect(e *wire.Effect) Result {
	e.Advice = e.AdviceOrFallback()
	switch e.State {
	case wire.StateSettled:
		return Settled{*e}
	case wire.StateUnknown:
		return Unknown{*e}
	case wire.StateRefused:
		return newRefusedResult(refusalFromEffect(e))
	case wire.StatePrepared:
		if e.Permit != nil && e.Permit.State == wire.PermitPendingState {
			return newWaitingResult(e)
		}
	case wire.StatePermitted:
		if e.AdmitError != nil {
			return newRefusedResult(&wire.Error{Code: e.AdmitError.Code, Message: e.AdmitError.Message, Shortfall: e.AdmitError.Shortfall, Effect: e})
		}
	case wire.StateAdmitted, wire.StateDispatched:
	}
	return Underway{*e}
}

// refusalFromEffect returns an error that explains why e was refused. If the effect's record has
// been collected, the ledger does not have the reason, so the error has only a generic message.
func refusalFromEffect(e *wire.Effect) *wire.Error {
	refusal := &wire.Error{Message: "the effect was refused; the ledger no longer stores the reason"}
	if e.Reason != "" {
		refusal = e.RefusalError()
	}
	refusal.Effect = e
	return refusal
}

func newWaitingResult(e *wire.Effect) Waiting {
	return Waiting{Effect: *e, Who: describeApprovers(e), Until: e.ExpiresAt.Time()}
}

// describeApprovers returns a human-readable description of who can approve e. It falls back to a
// general description if the reply does not list the approvers.
func describeApprovers(e *wire.Effect) string {
	if e.Permit != nil && e.Permit.Approvers != nil {
		names := make([]string, len(*e.Permit.Approvers))
		for i, a := range *e.Permit.Approvers {
			names[i] = string(a)
		}
		if missing := countMissingApprovals(e.Permit); missing > 1 {
			return fmt.Sprintf("%d of %s", missing, strings.Join(names, ", "))
		}
		return strings.Join(names, " or ")
	}
	who := "an approver"
	if e.Tenant != "" {
		who += " in tenant " + string(e.Tenant)
	}
	return who + " other than the requester"
}

// countMissingApprovals returns the number of approvals that a pending permit still needs. It
// returns 0 if the reply does not list the approvals.
func countMissingApprovals(p *wire.Permit) int {
	if p.Approvals == nil {
		return 0
	}
	return p.Needed - len(*p.Approvals)
}
