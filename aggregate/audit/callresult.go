package audit

import (
	"maps"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// This file checks the results of calls ("Calls" in section 5 of the specification).

// sourceCaller is the source of the evidence that a producer reports.
const sourceCaller = "caller"

func (a *Audit) requireOfResult(ok bool, message string) {
	a.check(ruleTransitions, ok, OutcomeUnfounded, message)
}

// checkCallEvent checks an event against the earlier events of its call, so it also applies to a passport.
func (a *Audit) checkCallEvent(ev *events.Event, e *effectRecord) {
	if !e.isCall() {
		if proof := extractEvidence(ev.Data); proof != nil && proof.Source == sourceCaller {
			// A custom adapter can give its source any name.
			a.requireOfResult(proof.Who == "", "a producer reported the result of an effect that the node sends")
		}
		a.requireOfResult(!isOnlyForCalls(ev.Data), "an effect that the node sends has the process or the ending of a call")
		return
	}
	if isAboutStep := ev.Type == events.TypeStepEnded || ev.Type == events.TypeStepReopened; !isAboutStep || a.head.Format < 7 {
		a.noteCallEvent(e)
	}
	switch d := ev.Data.(type) {
	case events.Admitted:
		a.check(ruleAuthority, ev.Actor == e.actor(), Unauthorized, "the call was admitted by an actor other than its producer")
	case events.Dispatched:
		a.checkCallClaim(e, d)
	case events.Unknown:
		a.checkUnknownCall(e, d)
	case events.CallEnded:
		a.check(ruleAuthority, ev.Actor == e.actor() && e.Claim != nil, Unauthorized, "the end was reported by an actor other than the claim's holder")
		a.check(ruleTransitions, !e.SendEnded && e.Ending == "", IllegalTransition, "the call has already reported its end")
		a.noteEnding(e, d.Ending)
	case events.Settled:
		a.checkCallSettled(ev, e, d)
	case events.Completed:
		a.requireOfResult(d.Evidence.Source != sourceCaller, "a producer completed a job")
	case events.Contradicted:
		if d.Evidence.Source == sourceCaller && ev.Actor != e.actor() && !a.appliesDeferred(e, &d.Evidence) {
			a.requireOfResult(e.WasUnknown && d.Outcome == events.OutcomeSucceeded, "only an unknown call can be found, and only to have succeeded")
		}
	default: // the other events are the same for every effect
	}
}

func isOnlyForCalls(data events.Data) bool {
	switch d := data.(type) {
	case events.Dispatched:
		return d.Process != nil
	case events.Unknown:
		return d.Ending != ""
	default:
		return data.Type() == events.TypeCallEnded
	}
}

// noteEnding records that the producer has reported the end of a call that has no outcome.
func (a *Audit) noteEnding(e *effectRecord, ending events.Ending) {
	isKnown := slices.Contains([]events.Ending{"", events.EndingComplete, events.EndingAbandoned}, ending)
	a.check(ruleTransitions, isKnown, ReasonUnfounded, "the call's ending is neither complete nor abandoned")
	e.Ending, e.SendEnded = ending, ending != events.EndingAbandoned
	if ending == events.EndingComplete {
		e.ReportedEnd = a.now
	}
}

func (a *Audit) checkUnknownCall(e *effectRecord, d events.Unknown) {
	e.WasUnknown = true
	isFounded := false
	switch d.Reason {
	case events.ReasonReported:
		isFounded = d.Evidence != nil && d.Evidence.Source == sourceCaller && d.Evidence.Who == e.actor()
		a.noteEnding(e, d.Ending)
	case events.ReasonTimeout:
		isFounded = e.Claim != nil && a.now >= e.Claimed.Add(time.Duration(e.Claim.DeadlineMS)*time.Millisecond+aggregate.Grace)
	case events.ReasonHistoryMissing:
		isFounded = true // see checkUnknownReservation
	}
	a.check(ruleTransitions, isFounded, ReasonUnfounded, "a call becomes unknown only by its producer's report, after its deadline, or at a gap")
	a.check(ruleTransitions, d.SendEnded == e.SendEnded && d.Ending == e.Ending, ReasonUnfounded,
		`a call has "send_ended" if and only if its producer has reported its end, and has not abandoned it`)
}

func (a *Audit) checkCallSettled(ev *events.Event, e *effectRecord, d events.Settled) {
	source, require := d.Evidence.Source, a.requireOfResult
	switch {
	case e.Stage == stageAdmitted, source == sourceOperator: // as for every effect
	case source != sourceCaller:
		isService := source == string(events.MethodQuery) || source == aggregate.SourceWebhook
		require(isService && d.Reason != events.ReasonReported, "the call was settled by neither a producer, an operator nor the service")
		require(d.Outcome != events.OutcomeNoEffect, "the service's evidence cannot prove that a call had no effect")
		if d.Outcome == events.OutcomeFailed || d.Means == events.MeansAccepted {
			require(e.SendEnded, "the service's failure or job settled a call that may still be running")
			require(!e.wasSentAgain(), "the service's failure or job may be that of an earlier attempt of the call")
		}
	case d.Reason == events.ReasonReported:
		a.check(ruleAuthority, ev.Actor == e.actor() && e.Claim != nil, Unauthorized, "the result was reported by an actor other than the claim's holder")
		require(d.Outcome != events.OutcomePartial && d.Means != events.MeansAccepted, "a producer cannot report a partial result or a job")
	case isNotFound(d):
		require(e.Stage == stageUnknown && d.Reason == events.ReasonReconciled, "only an unknown call can be settled by a search")
		a.check(ruleAuthority, ev.Actor == e.actor(), Unauthorized, "only a call's own producer can report that its action was not found")
		require(e.Ending == events.EndingComplete, "the action was not found, but the call had not reported a complete end")
		require(e.ReportedEnd <= d.Evidence.At && d.Evidence.At <= a.now, "the search did not begin between the call's end and its settlement")
	default:
		isSuccess := d.Outcome == events.OutcomeSucceeded && d.Means == events.MeansCompleted
		require(isSuccess && e.Stage == stageUnknown && d.Reason == events.ReasonReconciled, "only an unknown call can be found, and only to have succeeded")
		a.check(ruleBudget, maps.Equal(d.Cost, overlay(zeroAmounts(d.Cost), e.Prepared.Binding.MaxCost)), CostMismatch,
			"a call that was found must be charged its maximum cost")
	}
}

// isNotFound reports whether a producer's settlement, which is not the report of the claim's holder, rests on a
// search that found nothing.
func isNotFound(d events.Settled) bool {
	return d.Outcome == events.OutcomeNoEffect && d.Reason != events.ReasonReported
}

// checkNotFound checks the conditions of a search that a passport does not show.
func (a *Audit) checkNotFound(e *effectRecord, d events.Settled) {
	c := a.rules.newestContract(e.Prepared.Binding.Operation)
	if c == nil || c.Reconcile == nil || !c.Reconcile.CheckIsConclusive {
		a.requireOfResult(false, "the action was not found, but the operation's current version does not call that conclusive")
		return
	}
	a.requireOfResult(d.Evidence.At >= e.ReportedEnd.Add(c.Reconcile.SettlingWindow), "the search began before the settling window had passed")
	a.requireOfResult(!a.precedesGap(e), "the action was not found, but the call is older than a gap")
}

// checkReporter checks that the producer whose evidence an event records was allowed to give it.
func (a *Audit) checkReporter(ev *events.Event, e *effectRecord) {
	proof := extractEvidence(ev.Data)
	if !e.isCall() || proof == nil || proof.Source != sourceCaller || a.appliesDeferred(e, proof) {
		return
	}
	u, _ := a.checkRole(proof.Who, e.Tenant, events.RoleProducer)
	a.check(ruleAuthority, ev.Actor == proof.Who || ev.Type == events.TypeUnknown, Unauthorized, `"who" does not match the actor that reported the result`)
	isOwner := proof.Who == e.actor() && a.isOwnedByCurrentUser(e)
	isFinding := ev.Type != events.TypeUnknown && !isOwner
	if d, isSettlement := ev.Data.(events.Settled); isSettlement {
		isFinding = d.Reason != events.ReasonReported
		if isNotFound(d) {
			a.checkNotFound(e, d)
			isFinding = false
		}
	}
	if !isFinding {
		a.check(ruleAuthority, isOwner, Unauthorized, "the result was reported by an actor other than the claim's holder")
		return
	}
	name := e.Prepared.Binding.Operation
	c := a.rules.newestContract(name)
	a.check(ruleAuthority, c != nil && c.Reconcile != nil && c.Reconcile.ByCaller, Unauthorized,
		`a producer found the action, but the operation's current version does not have "by_caller"`)
	a.check(ruleAuthority, isOwner || a.rules.mayRequest(u, name), Unauthorized, "the action was found by a producer whom the policy allows no request for the operation")
}

// mayRequest reports whether the policy can allow some request of a user for an operation.
func (r *rules) mayRequest(u events.User, name events.OperationName) bool {
	versions := r.versions[name]
	logins := []events.Auth{{Source: events.AuthNKey, Strength: "signature"}, {Source: events.AuthToken, Strength: "bearer", TokenID: "any token"}}
	return r.policy != nil && slices.ContainsFunc(versions, func(c *operation.Contract) bool {
		request := policy.Request{Tenant: u.Tenant, Principal: u.Principal, Role: u.Role, Operation: name,
			Context: policy.Context{Version: c.Version, MaxCost: events.Amounts{}, Lacks: versions.Lack, Free: versions.Free, Supports: c.GuaranteesIn(r.format)}}
		for _, unit := range c.Units {
			request.Context.MaxCost[unit] = 0
		}
		for _, action := range []string{policy.ActionCommit, policy.ActionRequestApproval} {
			for _, auth := range logins {
				request.Action, request.Context.Auth = action, auth
				if r.policy.Possible(request) {
					return true
				}
			}
		}
		return false
	})
}
