package aggregate

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// policyRefusal returns the policies that forbid e, together with their reasons. It returns nil if
// no policy forbids the effect, or if the log format is too old to record this information.
func (t *draft) policyRefusal(e *Effect) *events.Refusal {
	if t.verdict != nil && t.d.EffectID == e.ID {
		return t.verdict.refusal
	}
	user, known := t.s.User(e.Actor())
	op := t.s.contract(&e.Prepared.Binding)
	if t.s.Format() < 3 || !known || op == nil {
		return nil
	}
	_, request := t.s.authorize(policy.ActionCommit, user, op.Contract, t.s.policyContext(e, op.Contract))
	return t.s.rules.policy.Refusal(request, e.Permit == nil || e.Permit.Authorization.Kind == events.AuthorizationApproval)
}

// refusalView returns the explanation for an effect that the policy or an approver refused, or nil
// if there is none.
func refusalView(d *events.Refused) *events.Refusal {
	if d.Reason == events.ReasonApprovalDenied {
		return &events.Refusal{Policies: []string{}, Reason: d.Detail}
	}
	return d.Refusal
}
