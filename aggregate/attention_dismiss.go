package aggregate

import (
	"cmp"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets an operator give up work that needs attention, and decides which news ends that
// dismissal.

// Dismiss records that an operator gives up an effect that needs attention. It changes nothing else, so
// the step's producer can still continue it.
type Dismiss struct {
	Caller
	EffectID events.EffectID
	Reason   string
	// UnchangedSince is the position at which the operator reviewed the effect, or zero.
	UnchangedSince events.Position
}

// DismissDenials records that an operator gives up denied queued requests; see [events.DenialsDismissed].
// With a cause that concerns keys, it gives up those instead; see [events.KeysDismissed].
type DismissDenials struct {
	Caller
	Cause     wire.AttentionCause
	Operation events.OperationName
	Through   events.Instant
	Reason    string
}

func (c Dismiss) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator)
	refusal = cmp.Or(refusal, checkReason(c.Reason))
	if refusal != nil {
		return refusal
	}
	about, refusal := c.find(tx, user)
	if refusal != nil || tx.d.Repeat {
		return refusal
	}
	if why := tx.s.dismissalObstacle(c.EffectID, tx.in.At); why != "" {
		return wire.NewError(wire.IllegalTransition, "the effect cannot be dismissed, because "+why)
	}
	if refusal := tx.s.CheckUnchanged(c.EffectID, c.UnchangedSince); refusal != nil {
		return refusal
	}
	concern := tx.s.ConcernAt(c.EffectID, Wait{}, tx.in.At)
	if concern == nil {
		return wire.NewError(wire.IllegalTransition, "the effect does not need attention")
	}
	about.effect = tx.recordLapse(about.effect)
	tx.emit(about, events.Dismissed{Cause: string(concern.Cause), Reason: c.Reason})
	return nil
}

// find returns the envelope for the live or collected effect, if the operator may dismiss it.
func (c Dismiss) find(tx *draft, user events.User) (eventEnvelope, *wire.Error) {
	about := eventEnvelope{actor: c.Actor()}
	n := findRecord(tx.s, tx.s.notDone, KindNotDone, string(c.EffectID))
	if n == nil {
		e, refusal := tx.findOverseenEffect(user, c.EffectID, policy.ActionDismiss)
		about.effect, tx.d.Repeat = e, refusal == nil && e.Dismissed != nil && !tx.s.hasAlarm(e)
		return about, refusal
	}
	about.collected, about.operation = tx.s.Causal(n.Tenant, n.RunID, n.CausalID), n.Operation
	if about.collected == nil || tx.s.NotDoneCoverage(c.Caller, n) != policy.CoversAll {
		return about, wire.NoSuchEffect()
	}
	tx.d.EffectID, tx.d.Collected, tx.d.Repeat = n.EffectID, about.collected, n.Dismissed && tx.s.openWarning(n.EffectID) == nil
	return about, tx.s.checkMayDismissAny(user, tx.s.Operation(n.Operation, n.Version).Contract)
}

// dismissalObstacle explains why an effect that needs attention cannot be dismissed, or returns "".
func (s *State) dismissalObstacle(id events.EffectID, at events.Instant) string {
	switch e := s.Effect(id); {
	case s.openWarning(id) != nil, e.OpenContradictions() > 0:
		return "there is new evidence about it; correct or acknowledge it instead"
	case e == nil, e.State.Terminal(), e.State == wire.StatePermitted, s.HasLapsed(e, at):
		return ""
	case e.State == wire.StateUnknown && e.Acknowledged != nil && e.isStopped():
		return ""
	case e.State == wire.StateUnknown:
		return "it may have happened; settle or acknowledge it instead"
	case e.State == wire.StateDispatched:
		return "it is being sent"
	}
	return "the node can still send it; revoke it to give it up"
}

// endsDismissal reports whether an event is news that an earlier dismissal did not cover.
func endsDismissal(old *Effect, data events.Data) bool {
	switch data.(type) {
	case events.Admitted, events.Unknown, events.Completed, events.Contradicted, events.Corrected, events.StepReopened, events.EvidenceDeferred:
		return true
	case events.Settled:
		return old.State == wire.StateUnknown
	case events.Returned:
		return !old.isUndone()
	default:
		return false
	}
}

func (c DismissDenials) decide(tx *draft) *wire.Error {
	user, refusal := tx.requireUser(c.Caller, events.RoleOperator)
	refusal = cmp.Or(refusal, checkReason(c.Reason))
	if refusal != nil {
		return refusal
	}
	contract := &operation.Contract{} // only a policy for every operation applies
	if versions := tx.s.rules.versions[c.Operation]; len(versions) > 0 {
		contract = versions[len(versions)-1].Contract
	} else if c.Operation != "" {
		return wire.FieldError(wire.UnknownOperation, "operation", "no such operation is registered")
	}
	if tx.s.Observable(user, contract.Name, contract.Version, "") == policy.CoversNone {
		return wire.NewError(wire.PolicyDenied, "the owner's policy does not allow you to observe this operation")
	}
	if refusal := tx.s.checkMayDismissAny(user, contract); refusal != nil {
		return refusal
	}
	if c.Through > tx.in.At {
		return wire.FieldError(wire.InvalidRequest, "through", "must not be later than the current ledger time")
	}
	if c.Cause.ConcernsKeys() {
		return c.dismissKeys(tx)
	}
	tx.d.Repeat = c.Through <= tx.s.DenialsDismissedThrough(c.Tenant, c.Operation)
	if !tx.d.Repeat {
		tx.emit(eventEnvelope{tenant: c.Tenant, actor: c.Actor(), operation: c.Operation}, events.DenialsDismissed{Reason: c.Reason, Through: c.Through})
	}
	return nil
}

// DenialsDismissedThrough returns the time of the newest denial that an operator has given up, or zero.
func (s *State) DenialsDismissedThrough(tenant events.Tenant, o events.OperationName) events.Instant {
	return s.head.DenialsDismissed[tenantOperationKey(tenant, o)]
}

// checkMayDismissAny evaluates the policy for a request that the state does not have. A `forbid` that reads
// the payload or the cost cannot be evaluated, and therefore applies.
func (s *State) checkMayDismissAny(user events.User, contract *operation.Contract) *wire.Error {
	versions := s.versions(contract.Name)
	return s.checkNotForbidden(policy.ActionDismiss, user, contract, policy.Context{Version: contract.Version, Lacks: versions.Lack, Free: versions.Free})
}

// checkNotForbidden refuses an action that needs no `permit`, if a `forbid` applies.
func (s *State) checkNotForbidden(action string, user events.User, contract *operation.Contract, seen policy.Context) *wire.Error {
	if decision, _ := s.authorize(action, user, contract, seen); !decision.Allow && len(decision.Determining) > 0 {
		return wire.NewError(wire.PolicyDenied, "the action \""+action+"\" is forbidden by "+formatPolicyNames(decision.Determining))
	}
	return nil
}
