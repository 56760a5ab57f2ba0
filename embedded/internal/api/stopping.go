package api

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// servedWhileStopping has the leader's verbs that a stopping node still serves. They read, record
// results, or end or restrict work. The reads that any node serves are never refused.
var servedWhileStopping = map[wire.Verb]bool{
	wire.ProofInclusion: true, wire.ProofConsistency: true, wire.ArchiveStatus: true,
	wire.EffectFinish: true, wire.EffectSettle: true, wire.EffectCorrect: true, wire.RunFinish: true,
	wire.EffectAcknowledge: true, wire.EffectDismiss: true, wire.DenialDismiss: true,
	wire.LedgerPause: true, wire.PermitRevoke: true, wire.PermitDeny: true, wire.EffectWithdraw: true,
	wire.RunCancel: true, wire.TaskCloseVerb: true, wire.PayloadShred: true,
	wire.TaskAmend:     true, // it can remove a holder
	wire.LedgerConfirm: true, // results wait for it
}

// refuseNewWork is middleware that refuses new work on a stopping node.
func (rs *requestServer) refuseNewWork(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if !rs.hasStoppedWork() || servedWhileStopping[r.Verb] || concernsEarlierWork(rs.ledger.State(), r) {
			return next(ctx, r)
		}
		if len(rs.ledger.State().Head().Nodes) > 1 && !rs.isStillLeader(ctx) {
			return nil, wire.NewError(wire.CommitUnknown, "this node is stopping, but another node may have committed the request; "+
				"retry the same request")
		}
		return nil, &wire.Error{Code: wire.LedgerUnavailable, DueTo: wire.CauseStopping,
			Message: "the node is stopping, and accepts no new work; this request changed nothing"}
	}
}

// concernsEarlierWork reports whether r is a submission that a stopping node still serves. A correction
// must stop the old request, or the next start would send that. A repeat for an effect that has been
// sent is how clients wait for its result.
func concernsEarlierWork(s *aggregate.State, r endpoint.Request) bool {
	if r.Verb != wire.EffectSubmit {
		return false
	}
	request, refusal := wire.Decode[wire.SubmitRequest](r.Body)
	if refusal != nil || request.RunID == nil || request.CausalID == nil {
		return false
	}
	if request.Replaces != "" {
		return true
	}
	if request.Retry || request.RetryOf != "" {
		return false
	}
	s = s.Reading()
	e := s.Effect(s.LatestAttempt(r.Tenant, *request.RunID, *request.CausalID))
	return e != nil && e.Claim != nil && s.MaySee(aggregate.Caller(r.Caller), e)
}

// isStillLeader reports whether the log confirms that no other node has taken over.
func (a *API) isStillLeader(ctx context.Context) bool {
	writer := a.Ledger.Writer()
	if writer == nil {
		return false
	}
	o, err := writer.Do(ctx, events.SystemActor, aggregate.ReadBarrier{})
	return err == nil && o.State.Head().Writer().Incarnation == a.Self
}
