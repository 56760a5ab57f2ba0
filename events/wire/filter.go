package wire

import (
	"maps"
	"slices"

	"github.com/effectd/effectd/events"
)

// EffectFilter contains the criteria for listing effects that cannot be looked up in an index. An
// empty field matches every effect.
type EffectFilter struct {
	RunID    events.RunID `json:"run_id,omitzero"`
	Resource string       `json:"resource,omitzero"`
	// Outcome selects effects by their final outcome, which is that of the job once it has completed.
	Outcome events.Outcome `json:"outcome,omitzero"`
	// Reason selects effects by the reason why they were refused, settled or marked `unknown`.
	Reason    events.Reason    `json:"reason,omitzero"`
	Principal events.Principal `json:"principal,omitzero"`
	Subject   string           `json:"subject,omitzero"` // on whose behalf the effect was requested
	// TokenID selects the effects that were requested with one bearer token.
	TokenID string `json:"token_id,omitzero"`
	// Contradicted selects the effects that have an open contradiction.
	Contradicted bool `json:"contradicted,omitzero"`
	// NotDone selects the latest attempt of each step that is not done, even if the effect has been
	// collected. Dropped selects only those that count as dropped. With either, MinCost compares the
	// amount that was requested.
	NotDone bool `json:"not_done,omitzero"`
	Dropped bool `json:"dropped,omitzero"`
	// Attention selects the effects that need attention, and Cause those with one cause.
	Attention bool           `json:"attention,omitzero"`
	Cause     AttentionCause `json:"cause,omitzero"`
	// Absent, if set, implies Attention, and selects only the effects with that value of [Concern.Absent].
	Absent *bool `json:"absent,omitzero"`
	// ForRetry widens Attention and Cause to the effects that do not need attention yet, but that only a retry
	// would send. An admitted effect with outdated secrets then also matches "credential_changed".
	ForRetry bool `json:"for_retry,omitzero"`
	// ForReplace makes [Concern.NoRetry] describe `effect.retry` with `replace`. It also selects the paused effects
	// of an older version, with the cause "paused".
	ForReplace bool `json:"for_replace,omitzero"`
	// ApprovedBy selects the effects for which one user has signed an approval.
	ApprovedBy events.Principal `json:"approved_by,omitzero"`
	// MinCost selects the effects that cost at least these amounts, in every listed unit. An effect
	// that is not settled is compared by its maximum cost. The field is a pointer so that
	// EffectFilter remains comparable.
	MinCost *events.Amounts `json:"min_cost,omitzero"`
}

func (f *EffectFilter) check() *Error {
	if f.Outcome != "" {
		if refusal := CheckOneOf("outcome", f.Outcome, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect); refusal != nil {
			return refusal
		}
	}
	if f.MinCost != nil {
		for _, u := range slices.Sorted(maps.Keys(*f.MinCost)) {
			if refusal := firstError(CheckToken("min_cost", u), CheckAmount("min_cost."+string(u), (*f.MinCost)[u])); refusal != nil {
				return refusal
			}
		}
	}
	return firstError(CheckOptionalID("run_id", f.RunID), CheckOptionalToken("reason", f.Reason), CheckOptionalToken("principal", f.Principal), CheckOptionalID("subject", f.Subject),
		CheckOptionalID("token_id", f.TokenID), CheckOptionalToken("approved_by", f.ApprovedBy))
}

// Matches reports whether x passes the filter.
func (f *EffectFilter) Matches(x *Effect) bool {
	return (f.RunID == "" || x.RunID == f.RunID) && (f.Resource == "" || x.Resource == f.Resource) && (f.Outcome == "" || x.FinalOutcome() == f.Outcome) &&
		(f.Reason == "" || x.Reason == f.Reason || x.Unknown != nil && x.Unknown.Reason == f.Reason) &&
		(f.Principal == "" || x.Principal == f.Principal) && (f.Subject == "" || x.Subject == f.Subject) &&
		(f.TokenID == "" || x.TokenID == f.TokenID) && (!f.Contradicted || x.ContradictionsOpen > 0) &&
		(f.ApprovedBy == "" || slices.Contains(x.ApprovedBy(), events.ActorOf(x.Tenant, f.ApprovedBy))) &&
		(f.MinCost == nil || isAtLeast(f.comparedCost(x), *f.MinCost)) && f.matchesNotDone(x.NotDone) && f.matchesAbsent(x.Attention)
}

func (f *EffectFilter) matchesAbsent(c *Concern) bool {
	return f.Absent == nil || c != nil && c.Absent == *f.Absent
}

// SelectsNotDone reports whether the filter selects only steps that are not done.
func (f *EffectFilter) SelectsNotDone() bool { return f.NotDone || f.Dropped }

func (f *EffectFilter) matchesNotDone(n *NotDone) bool {
	if n == nil {
		return !f.SelectsNotDone()
	}
	return n.Dropped || !f.Dropped
}

// comparedCost returns the amounts of x that MinCost is compared with.
func (f *EffectFilter) comparedCost(x *Effect) events.Amounts {
	if x.State == StateSettled && !f.SelectsNotDone() && x.Attention == nil {
		return x.Charged
	}
	return x.MaxCost
}

// FinalOutcome returns the outcome of the effect's job if that has completed, and otherwise the outcome
// with which the effect was settled.
func (e *Effect) FinalOutcome() events.Outcome {
	if e.Completion != nil && e.Completion.Outcome != "" {
		return e.Completion.Outcome
	}
	return e.Outcome
}

// ApprovedBy returns the users who have signed an approval of the effect, oldest first, in every log
// format.
func (e *Effect) ApprovedBy() []events.Actor {
	switch p := e.Permit; {
	case p != nil && p.Approvals != nil:
		return *p.Approvals
	case p != nil && p.Approver != "":
		return []events.Actor{p.Approver}
	}
	return nil
}

// isAtLeast reports whether a cost reaches the amount in each unit.
func isAtLeast(cost, least events.Amounts) bool {
	for u, n := range least {
		if cost[u] < n {
			return false
		}
	}
	return true
}
