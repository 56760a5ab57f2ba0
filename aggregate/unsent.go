package aggregate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// # Effects that end unsent
//
// Until an effect is claimed, nothing has been sent, so the ledger can end it with certainty. Its
// producer can withdraw it, an operator can revoke it, it can expire, or it can lose its authority.
// [draft.terminateEffect] refuses such an effect or, if it was admitted, settles it as no_effect,
// which releases its reservation.
//
// For example, an operator revokes a refund that waits in a backlog, and it is never sent. Had a
// dispatcher claimed it first, the reply would be `too_late`, but the step would still be closed.
//
// A step is closed if nobody can send its request again. A sweep is the command that records
// expiries and, after a change to the rules, rechecks the open effects. sending.go decides whether
// an effect has lost its authority, and this file explains why.
//
// A revoked step gets no further attempt and no resubmission, whichever attempt was named (A34).
// The policy's denial closes only a step without a business key (A33). A claimed effect keeps its
// reservation until it is settled, whatever expires (A6).
//
// unsent_sweep.go has the sweep, which also ends overdue claims and reconciliation attempts. See
// "Revoking a step" in specification section 5.
//
// Replay: Apply reaches only the functions that read how an effect ended, such as
// [Effect.isRevoked] and [Effect.hasExpired], and the rules for a policy's denial, such as
// [State.survivesPolicyDenial]. An edit there can change how existing logs are replayed.
// [Withdraw], [Revoke], [State.isClosed], the sweep and the explanations only serve new commands.
// aggregate/audit rechecks the reason for each ending in its permit.go and stepended.go, and which
// steps are closed in its replace.go, which need the same change.

// decide withdraws one of the caller's own effects, provided that it has not been claimed yet.
func (c Withdraw) decide(tx *draft) *wire.Error {
	if _, refusal := tx.requireUser(c.Caller, events.RoleProducer); refusal != nil {
		return refusal
	}
	e, refusal := tx.findOwnEffect(c.Caller, c.EffectID)
	if refusal != nil {
		return refusal
	}
	return tx.withdraw(e, c.Actor(), c.Reason)
}

// withdraw cancels an effect that has not been claimed yet. Once an effect has been claimed,
// it is too late to cancel it, but a step that could be retried can still be ended.
func (tx *draft) withdraw(e *Effect, actor events.Actor, why string) *wire.Error {
	const reason = events.ReasonWithdrawn
	if refusal := checkReason(why); refusal != nil {
		return refusal
	}
	attempts := tx.s.step(e.causalRecord())
	if latest := tx.s.Effect(attempts.latest().EffectID); latest != nil && tx.standsForItsStep(latest, attempts, actor) {
		e, tx.d.EffectID = latest, latest.ID
	}
	e = tx.recordLapse(e)
	switch {
	case e.ReplacedBy != "":
		return wire.NewError(wire.TooLate, "the effect has been replaced, so nothing was stopped; the step's latest attempt is effect "+
			string(attempts.latest().EffectID))
	case e.isStopped():
		return tx.withdrawCorrections(e, attempts, actor, why)
	case e.MayHaveBeenSent() && !e.State.Terminal() && tx.s.keepsTrying(e):
		if e.StepEnded == nil {
			tx.emitEffectEvent(e, actor, events.StepEnded{By: actor, Detail: why, Reason: reason})
		}
		return wire.NewError(wire.TooLate, "it is too late to stop this attempt, because it may have been sent; nothing was undone, but the step will not be retried")
	case e.State == wire.StateRefused && e.Refused.Reason == reason,
		e.State == wire.StateSettled && e.Settled.Reason == reason,
		e.StepEnded != nil && e.StepEnded.Reason == reason:
		tx.d.Repeat = true
		return nil
	case e.isBeforeClaim():
		tx.terminateEffectWithDetail(e, actor, reason, why)
		return nil
	}
	message := "it is too late to stop the effect, because it has already been claimed for sending or has ended; nothing was undone"
	switch latest := attempts.latest().EffectID; {
	case latest != e.ID:
		message += ", and the step's latest attempt is effect " + string(latest)
	case !e.hasEnded() && !e.IsCall() && !tx.s.isGuarded(e) && e.StepEnded == nil:
		message += "; if the attempt comes to nothing, an operator can request it again unless you withdraw it then"
	case tx.s.isOnlyReissuable(e, attempts, tx.in.At):
		tx.emitEffectEvent(e, actor, events.StepEnded{By: actor, Detail: why, Reason: reason})
		message += ", but no operator can request it again"
	case !tx.s.canHaveNextAttempt(attempts, e, tx.in.At):
	default:
		tx.emitEffectEvent(e, actor, events.StepEnded{By: actor, Detail: why, Reason: reason})
		return nil
	}
	return wire.NewError(wire.TooLate, message)
}

// isOnlyReissuable reports whether an operator could send the request of e again, although it is not retryable.
func (s *State) isOnlyReissuable(e *Effect, attempts step, at events.Instant) bool {
	switch {
	case e.IsCall(), s.canHaveNextAttempt(attempts, e, at):
		return false
	case e.wasDeniedOutright() && s.survivesPolicyDenial(e): // an obstacle may not last
		return e.StepEnded == nil
	}
	return s.reissueObstacle(e, at) == ""
}

// standsForItsStep reports whether withdrawing any attempt of a step acts on the latest. A step is usually
// named by its first attempt, and its producer may not know of the others.
func (tx *draft) standsForItsStep(latest *Effect, attempts step, by events.Actor) bool {
	if latest.Actor() != by { // producers share the steps of calls
		return false
	}
	return latest.StepEnded != nil || latest.retriedBy() != "" || tx.s.keepsTrying(latest) ||
		tx.s.canHaveNextAttempt(attempts, latest, tx.in.At)
}

// hasExpired reports whether the log records that e expired before it was claimed.
func (e *Effect) hasExpired() bool {
	if e.Refused != nil {
		return e.Refused.Reason == events.ReasonExpired
	}
	return e.Settled != nil && e.Settled.Reason == events.ReasonExpired
}

// neverClaimed begins the evidence of an effect that ends between its admission and its claim.
const neverClaimed = "never claimed, so never sent"

// terminateEffect terminates an effect that has not been claimed. If the effect has not been
// admitted yet, it is refused. Otherwise, it is settled as `no_effect`, which releases its
// reservation.
func (tx *draft) terminateEffect(e *Effect, actor events.Actor, reason events.Reason) *Effect {
	cause := ""
	if !tx.isEvaluating(e) {
		cause = tx.s.explainEnd(e, reason, tx.in.At)
	}
	return tx.terminateEffectWithDetail(e, actor, reason, cause)
}

// terminateEffectWithDetail is like [draft.terminateEffect], and also records the actor's
// explanation.
func (tx *draft) terminateEffectWithDetail(e *Effect, actor events.Actor, reason events.Reason, why string) *Effect {
	if e.State != wire.StateAdmitted {
		refused := events.Refused{Reason: reason, Detail: why, By: nonSystemActor(actor)}
		if failed := tx.denialErrors(e, reason); len(failed) > 0 {
			refused.Errors = &failed
		}
		if reason == events.ReasonPolicyDenied {
			refused.Refusal = tx.policyRefusal(e)
		}
		if refused.Refusal != nil {
			refused.Detail = "" // the policies are the explanation, and both might not fit
		}
		return tx.emitEffectEvent(e, actor, trimPolicyErrors(refused))
	}
	detail := neverClaimed
	if why != "" {
		detail += ": " + why
	}
	return tx.emitEffectEvent(e, actor, events.Settled{Outcome: events.OutcomeNoEffect, Reason: reason,
		Evidence: events.Evidence{Source: "ledger", At: tx.in.At, Detail: detail}, Cost: events.Amounts{}})
}

// nonSystemActor returns the given actor, or "" if the actor is the ledger itself.
func nonSystemActor(a events.Actor) events.Actor {
	if a == events.SystemActor {
		return ""
	}
	return a
}

// The next functions close a step permanently (invariant A34).

// decide revokes a step in the caller's tenant.
func (c Revoke) decide(tx *draft) *wire.Error {
	if _, refusal := tx.requireUser(c.Caller, events.RoleOperator); refusal != nil {
		return refusal
	}
	named := c.findAttempt(tx.s)
	if named == nil || named.Tenant != c.Tenant {
		return wire.NoSuchEffect()
	}
	if refusal := checkReason(c.Reason); refusal != nil {
		return refusal
	}
	attempts := tx.s.step(named)
	refusal := c.close(tx, attempts)
	c.decideKey(tx, attempts, !tx.d.Repeat)
	return refusal
}

// close closes a step, even if that is too late for its latest attempt.
func (c Revoke) close(tx *draft, attempts step) *wire.Error {
	tx.d.EffectID = attempts.latest().EffectID
	e := tx.s.Effect(tx.d.EffectID)
	if e == nil {
		return c.closeCollected(tx, attempts)
	}
	e = tx.recordLapse(e)
	switch {
	case e.isBeforeClaim():
		tx.terminateEffectWithDetail(e, c.Actor(), events.ReasonRevoked, c.Reason)
		return nil
	case e.isRevoked():
		tx.d.Repeat = true
	default:
		e = tx.emitEffectEvent(e, c.Actor(), c.event())
	}
	if !tx.s.hasComeToNothing(e, attempts) {
		return tooLateToRevoke()
	}
	return nil
}

func (c Revoke) event() events.StepEnded {
	return events.StepEnded{By: c.Actor(), Detail: c.Reason, Reason: events.ReasonRevoked}
}

func tooLateToRevoke() *wire.Error {
	return wire.NewError(wire.TooLate, "it is too late to stop the effect, because it has been claimed for sending, and its action has happened "+
		"or may have; nothing was undone, but the step gets no further attempt")
}

// findAttempt returns the record of the live or collected attempt that c names, or nil.
func (c Revoke) findAttempt(s *State) *Causal {
	if known := s.findAttempt(c.EffectID); known != nil {
		return known
	}
	if known := s.Causal(c.Tenant, c.RunID, c.CausalID); known != nil && known.EffectID == c.EffectID {
		return known
	}
	return nil
}

// closeCollected revokes a step whose latest attempt has been collected. Without a [NotDone] record, nobody
// can continue such a step, and nothing reports it.
func (c Revoke) closeCollected(tx *draft, attempts step) *wire.Error {
	latest := attempts.latest()
	n := findRecord(tx.s, tx.s.notDone, KindNotDone, string(latest.EffectID))
	didNothing := tx.s.hasCollectedComeToNothing(attempts)
	isOpen := n != nil && !n.Revoked
	isClosable := didNothing || tx.s.stoppedCollected(latest) != nil
	tx.d.Collected = latest
	if isOpen && isClosable {
		tx.emit(eventEnvelope{actor: c.Actor(), collected: latest, operation: n.Operation}, c.event())
	} else {
		tx.d.Repeat = true
	}
	if !didNothing {
		return tooLateToRevoke()
	}
	return nil
}

// isRevoked reports whether an operator has revoked e, before or after it ended.
func (e *Effect) isRevoked() bool { return e.hasEndedAs(events.ReasonRevoked) }

// hasEndedAs reports whether e, or its step, has the given reason in the log.
func (e *Effect) hasEndedAs(r events.Reason) bool {
	if e.StepEnded != nil && e.StepEnded.Reason == r {
		return true
	}
	return e.loggedReason() == r
}

// loggedReason returns why e was refused or settled, or "".
func (e *Effect) loggedReason() events.Reason {
	switch {
	case e.Refused != nil:
		return e.Refused.Reason
	case e.Settled != nil:
		return e.Settled.Reason
	}
	return ""
}

// The next functions decide which denials close a step, and which leave it open for a later policy
// (invariant A33).

// isClosed reports whether e has ended in a way after which nobody can send its request.
func (s *State) isClosed(e *Effect) bool {
	if e.wasDeniedOutright() && !s.survivesPolicyDenial(e) {
		return true
	}
	return e.isRevoked() || e.hasEndedAs(events.ReasonApprovalDenied) || e.hasEndedAs(events.ReasonDuplicate)
}

// wasDeniedOutright reports whether the policy denied e without ever having accepted it.
func (e *Effect) wasDeniedOutright() bool {
	return e.loggedReason() == events.ReasonPolicyDenied && e.Permit == nil && !e.IsUndecided
}

// survivesPolicyDenial reports whether e's step can have another attempt after the policy has denied it. That
// attempt passes the policy again, and the business key shows whether another step has done the work.
func (s *State) survivesPolicyDenial(e *Effect) bool {
	return s.Format() >= formatWithSurvivingDenials && !s.lacksBusinessKey(e)
}

// wasDeniedBeforeFormat8 reports whether e was denied outright, and its key has no record of that. If the record
// has a later denial, [State.laterStepObstacle] applies instead.
func (s *State) wasDeniedBeforeFormat8(e *Effect) bool {
	if !e.wasDeniedOutright() {
		return false
	}
	k := s.keyRecord(e, e.BusinessKey())
	return k == nil || k.LastForbidden == nil || k.LastForbidden.Position.Less(e.PreparedIn)
}

// isDeniedOnlyByPolicy reports whether e's step is replaceable in spite of the advice `stop`. A call needs no
// business key for that, because a program cannot choose another key.
func (s *State) isDeniedOnlyByPolicy(e *Effect, st *standing, at events.Instant) bool {
	switch {
	case st.advice() != wire.AdviceStop, st.reason != events.ReasonPolicyDenied, st.undone != "":
		return false
	case !e.IsCall() && !s.survivesPolicyDenial(e):
		return false
	}
	return !s.hasRival(e, forAdvice, at) && !s.mayBeOvertakenUnseen(e, at)
}

// denialObstacle explains why the step of e cannot continue after the policy has denied it, or returns "" if
// the cause is a different one.
func (s *State) denialObstacle(e *Effect, st *standing) string {
	switch {
	case e.IsCall(), st.reason != events.ReasonPolicyDenied, !e.wasDeniedOutright():
		return ""
	case s.lacksBusinessKey(e):
		return "it was denied by the policy, and has no business key"
	case s.Format() < formatWithSurvivingDenials:
		return "it was denied by the policy, and a replacement by its producer requires log format 8 (effectd ledger upgrade)"
	}
	return "another effect with its business key may have performed its action, or was denied by an approver"
}

// The rest of this file explains why an effect that the ledger had accepted is no longer
// authorized. The text is for every reader of the effect, so it names only the effect's own
// producer, approvers and groups, and the policies that a refusal of the same request would name.

// explainEnd returns the cause of ending an accepted effect for the given reason, or "" if the reason
// needs no explanation.
func (s *State) explainEnd(e *Effect, reason events.Reason, at events.Instant) string {
	switch {
	case reason == events.ReasonPolicyDenied:
		return s.explainDenial(e, at)
	case reason == events.ReasonLimitExceeded:
		return "it was admitted before the clock was confirmed, and one of its limits is now exceeded"
	case reason == events.ReasonExpired && s.tokenEnd(e) <= min(at, e.ExpiresAt()):
		return "the token with which it was requested has expired"
	case reason == events.ReasonExpired && e.Permit != nil:
		// A permit expires with its approver.
		if u, _ := s.User(e.Permit.Authorization.Approver); u.Expired(at) && u.ExpiresAt == e.Permit.ExpiresAt {
			return "its approver " + string(e.Permit.Authorization.Approver) + " has expired"
		}
	}
	return ""
}

// explainDenial returns the cause for which [State.sendRefusal] returns policy_denied.
func (s *State) explainDenial(e *Effect, at events.Instant) string {
	producer := "its producer " + string(e.Actor())
	switch u, known := s.User(e.Actor()); {
	case !known:
		return producer + " was removed"
	case !s.Owned(e):
		return producer + " was replaced by another user with the same name"
	case u.Expired(at):
		return producer + " has expired"
	case s.isForbidden(e, at) && u.Role != events.RoleProducer:
		return producer + " no longer has the producer role"
	case s.isForbidden(e, at):
		return s.explainForbidden(e, u)
	}
	return s.explainRevokedApproval(e, at)
}

// explainForbidden explains why the policy no longer allows an effect of a valid producer.
func (s *State) explainForbidden(e *Effect, producer events.User) string {
	op := s.contract(&e.Prepared.Binding)
	if op == nil {
		return ""
	}
	revision := fmt.Sprintf("policy revision %d", s.rules.revision)
	if approval, _ := s.authorize(policy.ActionRequestApproval, producer, op.Contract, s.policyContext(e, op.Contract)); approval.Allow {
		return revision + " requires an approval, which the effect does not have"
	}
	refusal := s.forbiddingPolicies(e)
	if refusal == nil {
		return revision + " no longer permits the effect for " + string(e.Actor())
	}
	text := revision + " forbids the effect (" + strings.Join(refusal.Policies, ", ") + ")"
	if refusal.Reason != "" {
		text += ": " + refusal.Reason
	}
	return text
}

// maxNamedApprovers limits an explanation, so that it fits in the space that is reserved for it.
const maxNamedApprovers = 3

// explainRevokedApproval names the approvers whose approvals of a permitted effect no longer count.
func (s *State) explainRevokedApproval(e *Effect, at events.Instant) string {
	if e.Permit == nil {
		return ""
	}
	auth, b := &e.Permit.Authorization, s.ballot(e, at)
	counted := slices.DeleteFunc(slices.Clone(e.Approvals), func(a Approval) bool { return !slices.Contains(auth.Approvals, a.StatementSHA256) })
	var causes []string
	for _, a := range append(counted, Approval{Approver: auth.Approver, PublicKey: e.Permit.PublicKey, Passkey: e.Permit.WebAuthn != nil}) {
		if cause := s.explainLostApproval(a, b, at); cause != "" {
			causes = append(causes, "its approver "+string(a.Approver)+" "+cause)
		}
	}
	if more := len(causes) - maxNamedApprovers; more > 0 {
		causes = append(causes[:maxNamedApprovers], fmt.Sprintf("%d more of its approvals no longer count", more))
	}
	if len(causes) == 0 {
		// The rules ask for more than they did, or an approver has left one of several groups.
		names := e.ApprovedBy()
		return "the approvals of " + joinActors(names[:min(len(names), maxNamedApprovers)], len(names)) +
			" no longer meet the required number and groups of approvers"
	}
	return strings.Join(causes, ", and ")
}

// explainLostApproval returns what happened to an approver, or "" if the approval still counts.
func (s *State) explainLostApproval(a Approval, b ballot, at events.Instant) string {
	switch u, known := s.User(a.Approver); {
	case !known:
		return "was removed"
	case u.Role != events.RoleApprover:
		return "no longer has the approver role"
	case u.Expired(at):
		return "has expired"
	case !s.rules.hasSigningKey(u, a.PublicKey, a.Passkey):
		return "no longer has the key or passkey that signed the approval"
	case !b.isEligible(u):
		return "is no longer in a group that may approve the effect"
	}
	return ""
}

// joinActors lists the first names out of a total.
func joinActors(names []events.Actor, total int) string {
	parts := make([]string, len(names))
	for i, name := range names {
		parts[i] = string(name)
	}
	if total > len(names) {
		parts = append(parts, fmt.Sprintf("%d more", total-len(names)))
	}
	return strings.Join(parts, " and ")
}
