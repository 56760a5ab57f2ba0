package projector

import (
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// addInstead tells an operator how the work of a closed step can still be done. A producer is not told, because
// an agent that was denied must not look for another way.
func addInstead(s *aggregate.State, reader aggregate.Caller, v *wire.Effect) {
	if v.Fate != wire.FateStopped || v.Verdict == nil || len(v.Verdict.Remedies) > 0 || v.Guarded || v.LatestAttempt != "" {
		return
	}
	isRevoked := v.StepEnded != nil && v.StepEnded.Reason == events.ReasonRevoked
	isClosed := isRevoked || v.Reason == events.ReasonRevoked || v.Reason == events.ReasonApprovalDenied || v.Reason == events.ReasonPolicyDenied
	if user, _ := s.User(reader.Actor()); !isClosed || user.Role != events.RoleOperator {
		return
	}
	name := "a new step (--step)"
	if v.ByCaller {
		name = "a new key"
	}
	v.Verdict.Instead = "if the work is still needed, and has not been done in another way, its producer can request it under " + name +
		", to which the policy and any approvals apply again"
}
