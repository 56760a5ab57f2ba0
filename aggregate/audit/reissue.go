package audit

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
)

// This file checks the rules under "With `replace`" in section 5 of the specification.

// checkReissue checks that an operator may request the step of `previous` again as e, and completes the link
// that e must have.
func (a *Audit) checkReissue(e, previous *effectRecord, want *events.Retry) {
	require := a.requireOfAttempt
	require(e.link().By != "" && !e.isLedgerRetry(), "only an operator can reissue a step")
	require(!previous.isCall(), "a call cannot be reissued")
	a.checkReissuable(previous)
	require(a.authorizationEndReason(previous) != events.ReasonTaskClosed, "the previous attempt's task was closed, or was taken from its producer")
	a.checkSameRequest(e, previous)
	p, before := &e.Prepared, &previous.Prepared
	require(p.RequestSHA256 == before.RequestSHA256 && p.PayloadRef == before.PayloadRef, otherRequest)
	require(!slices.ContainsFunc(before.Require, func(g events.Guarantee) bool { return !slices.Contains(p.Require, g) }),
		"the reissued request lacks a guarantee that the previous attempt required")
	if p.Binding.OperationDigest != before.Binding.OperationDigest {
		a.checkNewVersion(e, previous)
	} else {
		require(bytes.Equal(p.Exposed, before.Exposed), "the reissued request has other exposed fields under the same version")
		require(previous.endReason() != events.ReasonReissued || p.Binding.TaskID != before.Binding.TaskID,
			"a waiting attempt was reissued with its own version and task")
	}
	want.Reissues = true
	a.followReplaceable(e, previous, want)
}

// checkNewVersion checks that the reissue e has the newest version, under which its request means the same.
func (a *Audit) checkNewVersion(e, previous *effectRecord) {
	b, before, require := &e.Prepared.Binding, &previous.Prepared.Binding, a.requireOfAttempt
	c, own := a.rules.lookupContract(b), a.rules.lookupContract(before)
	if !require(c != nil && own != nil && c == a.rules.newestContract(before.Operation), "the reissue has neither its step's version nor the newest one") {
		return
	}
	require(!e.isCall() && !c.Guarded && c.ReadOnly == own.ReadOnly, "the reissue's version is not sent in the same way")
	require(b.Resource == before.Resource && b.BusinessKey == before.BusinessKey && c.ReliesOnReferences() == own.ReliesOnReferences(),
		"the reissue's version gives the request another resource, business key or other references")
}

// checkStepReopened checks that an operator may free the key of the call e, or let a producer replace e.
func (a *Audit) checkStepReopened(ev *events.Event, e *effectRecord, d events.StepReopened) {
	isOldCall, isReliedOn := e.isCall() && a.precedesGap(e), a.canOverruleReliance(e)
	needsOperator := isOldCall || isReliedOn
	a.check(ruleTransitions, needsOperator && !e.Retried, IllegalTransition, "only the latest attempt of a call that is older than a gap in the "+
		"history, or of a step that an effect relies on, can be reopened")
	a.check(ruleAuthority, d.By == ev.Actor, Unauthorized, `"by" does not match the actor that reopened the step`)
	a.checkOverseer(ev.Actor, e, policy.ActionRetry)
	if isReliedOn { // the producer makes the next request, so it may have withdrawn or corrected this one
		obstacle := cmp.Or(a.endingObstacleForOperator(e), a.historyObstacle(e), a.overruledObstacle(e))
		a.requireOfAttempt(obstacle == "", "the step cannot be reopened, because "+obstacle)
		e.ReliedOn = false
	} else {
		a.checkReissuable(e)
	}
	e.Gaps = a.head.Gaps
}

// canOverruleReliance reports whether an operator may continue e's step, although a claimed effect relies on it.
func (a *Audit) canOverruleReliance(e *effectRecord) bool {
	return a.head.Format >= 9 && e.ReliedOn && !e.isCall() && e.endReason() != events.ReasonReissued
}

// checkReissuable checks that nothing in the log keeps an operator from continuing the step of the ended attempt e.
func (a *Audit) checkReissuable(e *effectRecord) {
	obstacle := cmp.Or(a.reissueObstacle(e), a.historyObstacle(e), a.overruledObstacle(e))
	if !a.canOverruleReliance(e) {
		obstacle = cmp.Or(obstacle, e.relianceObstacle())
	}
	a.requireOfAttempt(obstacle == "", "the step cannot be reissued, because "+obstacle)
	isDeniedOutright := e.endReason() == events.ReasonPolicyDenied && !e.DeniedLater && !e.isCall()
	a.requireOfAttempt(!isDeniedOutright || e.EndedInFormat >= 8, "the step cannot be reissued, because it was denied before log format 8")
}

// reissueObstacle explains why the way in which e ended rules out a reissue, or returns "".
func (a *Audit) reissueObstacle(e *effectRecord) string {
	if e.hasEndedAs(events.ReasonWithdrawn) || e.hasEndedAs(events.ReasonSuperseded) {
		return "its producer has withdrawn or corrected it"
	}
	return a.endingObstacleForOperator(e)
}

// endingObstacleForOperator is [Audit.endingObstacle] without a denial by a policy that had accepted e.
func (a *Audit) endingObstacleForOperator(e *effectRecord) string {
	if e.DeniedLater && !a.isClosed(e) {
		return e.outcomeObstacle()
	}
	return a.endingObstacle(e)
}

// overruledObstacle explains why an operator cannot overrule a gap or a later policy for e, or returns "".
func (a *Audit) overruledObstacle(e *effectRecord) string {
	if c := a.rules.lookupContract(&e.Prepared.Binding); c != nil && a.precedesGap(e) && a.before.state.Recognized(c.Contract) != aggregate.Never {
		return "it is older than a gap in the ledger's history, and the owner has not allowed its operation"
	}
	wasDenied := e.endReason() == events.ReasonPolicyDenied && !e.isCall()
	wasDeadEnd := wasDenied || e.Gaps < a.head.GapsBeforeFormat7
	if wasDeadEnd && e.EndedInFormat < 7 && !e.Reopened && a.lacksBusinessKey(e) {
		return "its action may have been performed under another name before log format 7"
	}
	return ""
}

// noteDenial records whether the policy that has just ended e had accepted it before.
func (a *Audit) noteDenial(e *effectRecord) {
	producer := a.rules.users[e.actor()]
	hasProducer := a.isOwnedByCurrentUser(e) && producer.Role == events.RoleProducer && !producer.Expired(a.now)
	wasWaiting := a.head.Format >= 7 && hasProducer && a.acceptingRevision(e) < a.rules.revision
	e.DeniedLater = e.Permit != nil || wasWaiting
}

// acceptingRevision returns the policy revision of e, or of the attempt whose request e repeats.
func (a *Audit) acceptingRevision(e *effectRecord) int64 {
	if link := e.link(); link.Previous != "" && !link.Replaces {
		if previous := a.effects.get(string(link.Previous)); previous != nil {
			return previous.Prepared.Binding.PolicyRevision
		}
	}
	return e.Prepared.Binding.PolicyRevision
}

// reissuesWaitingAttempt reports whether the current entry has ended an attempt to make room for e.
func (a *Audit) reissuesWaitingAttempt(e *effectRecord) bool {
	if !e.link().Reissues {
		return false
	}
	previous := a.effects.get(string(e.link().Previous))
	return previous != nil && previous.endReason() == events.ReasonReissued && previous.EndedIn == a.at.Seq
}
