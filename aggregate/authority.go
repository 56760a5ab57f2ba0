package aggregate

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Authority reports whether the effect that an executor is working on is still authorized. If the
// request does not contain the claim's nonce, the effect is reported as nonexistent.
func (s *State) Authority(t events.Tenant, o events.OperationName, r wire.AuthorityRequest, at events.Instant) (*wire.Authority, *wire.Error) {
	e := s.Effect(r.EffectID)
	if e == nil || e.Claim == nil || e.Tenant != t || e.Operation() != o || DigestNonce(r.Claim) != e.Claim.NonceSHA256 {
		return nil, wire.NoSuchEffect()
	}
	chain, run := s.taskWithAncestors(t, e.TaskID()), s.Run(t, e.Prepared.Context.RunID)
	a := &wire.Authority{EffectID: e.ID, Deadline: e.Claim.deadline(), Position: s.head.Last,
		Claim: e.State == wire.StateDispatched && at < e.Claim.deadline(),
		Task:  len(chain) > 0 && s.taskEndReason(chain, at) == "",
		Run:   run != nil && !run.Cancelled && run.Outcome == ""}
	a.Reason = s.closeReason(e, at)
	switch {
	case !a.Claim:
		a.Reason = events.ReasonExpired
	case a.Reason != "":
	case !a.Run:
		a.Reason = events.ReasonRunFinished
	case s.isForbidden(e, at):
		a.Reason = events.ReasonPolicyDenied
	}
	a.Stands = a.Reason == ""
	return a, nil
}
