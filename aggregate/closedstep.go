package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ExplainClosed adds to an operator's view of e how the work of a closed step can still be done. A producer is
// not told, because an agent that was denied must not look for another way.
func (s *State) ExplainClosed(reader Caller, e *Effect, v *wire.Effect, at events.Instant) {
	if v.Fate != wire.FateStopped || v.Verdict == nil || len(v.Verdict.Remedies) > 0 || v.Guarded || v.LatestAttempt != "" {
		return
	}
	isDenied := v.Reason == events.ReasonApprovalDenied || v.Reason == events.ReasonPolicyDenied
	if !isDenied && !e.isRevoked() {
		return
	}
	if user, _ := s.User(reader.Actor()); user.Role == events.RoleOperator {
		v.Verdict.Instead = s.describeOtherWay(reader, e, at)
	}
}

func (s *State) describeOtherWay(reader Caller, e *Effect, at events.Instant) string {
	for _, r := range s.rivals(e, forAttention, at) {
		switch {
		case r.kind == rivalDenied:
		case s.MaySee(reader, s.Effect(r.EffectID)):
			return "effect " + string(r.EffectID) + " has the same business key, and may have done the work"
		default:
			return "another effect has the same business key, and may have done the work"
		}
	}
	if s.isAlreadySent(e) || s.precedesGap(e) || s.mayBeOvertakenUnseen(e, at) {
		return "the work may have been done in another way, so check the service's records before it is requested under a new name"
	}
	name := "a new step (--step)"
	if e.IsCall() {
		name = "a new key"
	}
	return "if the work is still needed, and has not been done in another way, its producer can request it under " + name +
		", to which the policy and any approvals apply again"
}
