package aggregate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets an operator request a replaceable step again, with the same payload (invariant A33).

// reissue decides a [RetryByOperator] with Replace. e is the latest attempt of its step.
func (c RetryByOperator) reissue(tx *draft, user events.User, e *Effect) *wire.Error {
	reopens := tx.s.needsReopening(e, tx.in.At)
	if c.IsPayloadGone {
		reopens = tx.s.awaitsRelianceReview(e, tx.in.At)
	}
	if why := tx.s.reissueObstacle(e, tx.in.At); why != "" && !reopens {
		return cannotRetry(why)
	}
	if tx.s.awaitsAllow(e, tx.in.At) {
		return cannotRetry("part of the ledger's history is missing; the owner can run " + HowToUnblock(e.Operation()))
	}
	if e.IsCall() || reopens {
		tx.emitEffectEvent(e, c.Actor(), events.StepReopened{By: c.Actor()})
		return nil
	}
	to, refusal := c.chooseDestination(tx, e)
	if refusal != nil {
		return refusal
	}
	isWaiting := tx.s.isWaiting(e, tx.in.At)
	if isWaiting && to.isThatOf(e) {
		return c.retryUnchanged(tx, user, e, to)
	}
	if tx.requestCredential(c.Credential, to.contract) {
		return nil
	}
	if refusal := c.checkSendable(); refusal != nil {
		return refusal
	}
	tx.d.VersionKept = to.whyKept
	if refusal := pausedError(tx.s.PauseOf(to.applyTo(e))); refusal != nil && !isWaiting {
		return refusal
	}
	return c.reissueOrRollBack(tx, user, tx.recordLapse(e), to)
}

// retryUnchanged decides the reissue of a waiting attempt that would keep its version and its task.
func (c RetryByOperator) retryUnchanged(tx *draft, user events.User, e *Effect, to destination) *wire.Error {
	if tx.requestCredential(c.Credential, to.contract) {
		return nil
	}
	if tx.s.retryObstacle(e, c.Credential.SHA256, tx.in.At) != "" {
		return cannotRetry(to.describeNoChange())
	}
	return c.retry(tx, user, e)
}

// reissueOrRollBack makes the attempt after e, or changes nothing. It first ends e if that is waiting, because
// the next attempt needs its reservation and business key.
func (c RetryByOperator) reissueOrRollBack(tx *draft, user events.User, e *Effect, to destination) *wire.Error {
	rollBack, ended := tx.savepoint(), e
	if e.isBeforeClaim() {
		tx.displaced = e
		ended = tx.terminateEffectWithDetail(e, c.Actor(), events.ReasonReissued, "an operator requested the step again")
	}
	refusal := c.makeNextAttempt(tx, user, ended, to)
	if refusal == nil {
		return nil
	}
	rollBack()
	tx.d.EffectID = e.ID
	explained := *refusal
	explained.Message += "; the effect is unchanged" // without its ID, so that a bulk retry can group equal refusals
	if e.isBeforeClaim() {
		explained.Message += ", and can still be sent"
	}
	return &explained
}

// isWaiting reports whether e is open, has not been claimed, and has not lapsed.
func (s *State) isWaiting(e *Effect, at events.Instant) bool {
	return e.isBeforeClaim() && !s.HasLapsed(e, at)
}

// chooseDestination returns the task and the version of the attempt that reissues e.
func (c RetryByOperator) chooseDestination(tx *draft, e *Effect) (destination, *wire.Error) {
	to := tx.s.destinationOf(e)
	if c.TaskID != "" {
		chain := tx.s.taskWithAncestors(e.Tenant, c.TaskID)
		if len(chain) == 0 {
			return to, wire.NoSuchTask("task_id")
		}
		if !tx.s.Holds(chain[0], e.Actor()) {
			return to, wire.FieldError(wire.IllegalTransition, "task_id", "the effect's producer "+string(e.Actor())+" does not hold this task")
		}
		if refusal := tx.checkTaskOpen(chain, "task_id"); refusal != nil {
			return to, refusal
		}
		to.task, to.require = c.TaskID, requiredGuarantees(to.require, chain)
	} else if tx.s.hasExpiredTask(e, tx.in.At) {
		return to, cannotRetry("its task has expired; name another task that its producer holds, with \"task_id\" (effectd retry --replace --to-task)")
	}
	if e.Prepared.PayloadRef != "" && c.Payload == nil && tx.s.newerVersion(e) != nil {
		return to, cmp.Or(c.checkSendable(), wire.NewError(wire.LedgerUnavailable, "the protected payload cannot be read right now; nothing was written"))
	}
	to = tx.s.withNewestVersion(to, e, c.Payload)
	if why := tx.s.destinationObstacle(to, e, tx.in.At); why != "" {
		return to, cannotRetry(why)
	}
	return to, nil
}

func (s *State) hasExpiredTask(e *Effect, at events.Instant) bool {
	return s.taskEndReason(s.taskWithAncestors(e.Tenant, e.TaskID()), at) == events.ReasonExpired
}

// newerVersion returns the version that new requests get if it should take the place of e's, or nil.
func (s *State) newerVersion(e *Effect) *Operation {
	own, newest := s.contract(&e.Prepared.Binding), s.Operation(e.Operation(), 0)
	if own == nil || newest == own {
		return nil
	}
	return newest
}

// withNewestVersion moves a destination to the operation's newest version if e's request means the same
// there, and otherwise records why not. `protected` is e's protected payload. If that is nil, only the
// contracts are compared.
func (s *State) withNewestVersion(to destination, e *Effect, protected *operation.Payload) destination {
	newest := s.newerVersion(e)
	if newest == nil {
		return to
	}
	why, exposed := describeOtherTerms(to, newest.Contract, e), to.exposed
	if payload, isKnown := e.payloadWith(protected); why == "" && isKnown {
		why = s.describeOtherMeaning(newest.Contract, e, payload)
		if exposed != nil {
			exposed = events.CanonicalOf(newest.Contract.Exposed(payload))
		}
	}
	if why != "" {
		to.whyKept = fmt.Sprintf("version %d %s", newest.Contract.Version, why)
		return to
	}
	to.contract, to.exposed = newest.Contract, exposed
	return to
}

// payloadWith returns e's payload without references, which is the given one if it is protected.
func (e *Effect) payloadWith(protected *operation.Payload) (_ operation.Payload, isKnown bool) {
	if e.Prepared.PayloadRef == "" {
		payload, err := operation.ParsePayload(e.Prepared.Payload)
		return payload, err == nil
	}
	if protected == nil {
		return operation.Payload{}, false
	}
	return *protected, true
}

// describeOtherTerms explains why a version cannot take e's request, whatever its payload, or returns "".
func describeOtherTerms(from destination, to *operation.Contract, e *Effect) string {
	switch own := from.contract; {
	case to.Kind == operation.KindCaller, to.Guarded:
		return "is not sent by the node"
	case to.ReadOnly != own.ReadOnly:
		return `differs in "read_only"`
	case (to.Payload == operation.PayloadProtected) != (e.Prepared.PayloadRef != ""):
		return fmt.Sprintf("stores the payload in another way, so only the producer can move the step, by submitting its request "+
			"with --replace --version %d", to.Version)
	case len(to.Withholds(from.require)) > 0:
		return "lacks a required guarantee"
	case to.CheckPrecondition(e.Prepared.Binding.Precondition) != nil:
		return "does not accept the precondition"
	case to.ReliesOnReferences() != own.ReliesOnReferences():
		return "gives the request other references"
	}
	return ""
}

// describeOtherMeaning explains why e's payload does not request the same action under a version, or returns "".
func (s *State) describeOtherMeaning(to *operation.Contract, e *Effect, payload operation.Payload) string {
	b := &e.Prepared.Binding
	request := Prepare{Caller: Caller{e.Tenant, e.Principal}, Payload: payload}
	request.Request.CausalID = new(e.FirstCausalID())
	if request.validate(to) != nil {
		return "does not accept the payload"
	}
	references, refusal := (&draft{s: s}).resolveReferences(request, to)
	if refusal != nil || !equalReferences(references, b.References) {
		return "gives the request other references"
	}
	switch terms := request.computeTerms(to, s.keyContract(to), references); {
	case terms.refusal != nil:
		return "does not accept the payload"
	case terms.resource != b.Resource:
		return "gives the request another resource"
	case terms.key != b.BusinessKey:
		return "gives the request another business key"
	case events.DigestOf(terms.bound) != events.DigestOf(b.MaxCost):
		return "gives the request another maximum cost"
	}
	return ""
}

// destinationObstacle explains why the attempt after e cannot have the given version and task, or returns "".
func (s *State) destinationObstacle(to destination, e *Effect, at events.Instant) string {
	_, hasKey := s.currentKey(to.applyTo(e))
	switch {
	case s.Operation(e.Operation(), to.contract.Version).Retired && to.whyKept != "":
		return "its version is retired, and " + to.whyKept
	case s.Operation(e.Operation(), to.contract.Version).Retired:
		return "every version of its operation is retired"
	case len(to.contract.Withholds(to.require)) > 0:
		return "its version lacks a guarantee that the task requires"
	case !hasKey:
		return "the operation's business key cannot be computed from its request"
	case s.operatorExpiry(e, to.contract, at) <= at && s.precedesGap(e):
		return "the expiry or the precondition that its producer set has passed; if the service shows that nothing happened, " +
			"revoke the step (effectd revoke --release-key), and have the producer request a new one"
	case s.operatorExpiry(e, to.contract, at) <= at:
		return producersExpiryHasPassed
	}
	return arithmeticObstacle(to.contract, e)
}

// reissueObstacle explains why no operator can reissue e, the latest attempt of its step, under any version
// or task. It returns "" if nothing in the step rules that out.
func (s *State) reissueObstacle(e *Effect, at events.Instant) string {
	switch {
	case s.Format() < formatWithReissues:
		return "that requires log format 7"
	case e.isRevoked():
		return "an operator has revoked it"
	case e.isStopped():
		return stoppedByCorrection
	case e.hasEndedAs(events.ReasonWithdrawn):
		return "its producer has withdrawn it"
	}
	if why := s.replaceObstacleForOperator(e, at); why != "" {
		return why
	}
	producer, _ := s.User(e.Actor())
	switch {
	case s.wasDeadEnd(e):
		return "it ended before log format 7, and no business key shows whether its action was performed under another name"
	case e.IsCall() && s.precedesGap(e):
		return ""
	case e.IsCall():
		return onlyByCallingAgain
	case s.wasDeniedBeforeFormat8(e):
		return "it was denied before log format 8, when no correction or withdrawal of it was recorded, so only its producer can replace it"
	case !e.wasSubmitted():
		return onlyPrepared
	case producer.Role != events.RoleProducer, producer.Expired(at):
		return "its producer can no longer make requests"
	case s.closeReason(e, at) == events.ReasonTaskClosed:
		return "its task was closed, or was taken from its producer"
	case s.reliesOnRevised(e):
		return "it relies on an effect that has been returned, replaced, contradicted or corrected"
	}
	return s.laterStepObstacle(e, at)
}

// replaceObstacleForOperator is [State.replaceObstacle] without the obstacles that an operator can
// overrule: a gap in the history, a reliance, and a policy that had once accepted the request.
func (s *State) replaceObstacleForOperator(e *Effect, at events.Instant) string {
	attempts := s.step(e.causalRecord())
	if e.State.Terminal() && s.precedesGap(e) {
		reopened := *e
		reopened.ReopenedIn = s.head.Last
		e = &reopened
	}
	if s.canOverruleReliance(e) {
		reviewed := *e
		reviewed.ReliedOn = false
		e = &reviewed
	}
	st := s.ownStanding(e, attempts, at)
	if st.reason == events.ReasonPolicyDenied && !e.wasDeniedOutright() {
		st.reason = ""
	}
	st = s.withOtherSteps(st, e, attempts, at)
	return s.replaceObstacle(e, attempts, &st, at)
}

// awaitsAllow reports whether a gap keeps e's step from continuing until the owner allows its operation.
func (s *State) awaitsAllow(e *Effect, at events.Instant) bool {
	until := s.Recognized(s.contract(&e.Prepared.Binding).Contract)
	if s.precedesGap(e) {
		return until != Never
	}
	return until <= at
}

// wasDeadEnd reports whether nobody could continue e before log format 7, so that the remedy was a new
// step, and the ledger would not have noticed such a step.
func (s *State) wasDeadEnd(e *Effect) bool {
	hadEnded := e.PreparedIn.Less(s.head.Format7From) && e.hasEnded() && !e.OpenInFormat7
	if !hadEnded || e.Reopened || !s.lacksBusinessKey(e) {
		return false
	}
	for gap := s.head.Gap; gap != nil; gap = gap.Before {
		if e.PreparedIn.Less(gap.Position) && gap.Position.Less(s.head.Format7From) {
			return true
		}
	}
	return e.loggedReason() == events.ReasonPolicyDenied && !e.IsCall()
}

// lacksBusinessKey reports whether another step could have performed e's action without a common key.
func (s *State) lacksBusinessKey(e *Effect) bool {
	return e.BusinessKey() == "" || slices.ContainsFunc(s.rules.versions[e.Operation()], func(v *Operation) bool {
		return v.Contract.Version > e.Prepared.Binding.OperationVersion && v.Contract.Unique == nil
	})
}

// The rest of this file keeps an operator from sending a request that its producer has since made
// again under another step, perhaps with another amount (invariant A33).

// laterStepObstacle explains that another step has requested the business key of e after e, or returns "".
// e is the latest attempt of its step.
func (s *State) laterStepObstacle(e *Effect, at events.Instant) string {
	if s.Format() < formatWithReissues {
		return ""
	}
	if later := s.findLaterRequest(e, at); later != "" {
		return "effect " + string(later) + " of another step has since been requested with its business key"
	}
	return ""
}

func (s *State) findLaterRequest(e *Effect, at events.Instant) events.EffectID {
	for _, key := range []string{e.BusinessKey(), s.newestKey(e)} {
		if key == "" {
			continue
		}
		switch k := s.keyRecord(e, key); {
		case k.hasLaterTaker(e):
			return k.LastTaker.EffectID
		case k != nil && k.LastUnadmitted != nil && e.PreparedIn.Less(k.LastUnadmitted.Position):
			return k.LastUnadmitted.EffectID
		case k != nil && k.LastForbidden != nil && e.wasDeniedOutright() && e.PreparedIn.Less(k.LastForbidden.Position):
			return k.LastForbidden.EffectID // it does not count against a request that a policy has accepted
		}
		for _, r := range s.rivalsUnder(key, e, forApprover, at) {
			if r.kind == rivalWaiting && e.PreparedIn.Less(s.Effect(r.EffectID).PreparedIn) {
				return r.EffectID
			}
		}
	}
	return ""
}

// recordUnadmitted notes in the record of e's business key that e, which was refused, never took the key.
func (s *State) recordUnadmitted(e *Effect, at events.Instant) {
	wasNeverAccepted := e.wasDeniedOutright() && !s.isEndedByLaterPolicy(e, at)
	if wasNeverAccepted && s.Format() >= formatWithForbiddenRequestsInKeys {
		s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) { k.LastForbidden = laterRequest(k.LastForbidden, e) })
	}
	if s.Format() < formatWithReissues || wasNeverAccepted || e.Refused.Reason == events.ReasonDuplicate {
		return
	}
	s.updateKeyRecord(e.keyRecordID(e.BusinessKey()), func(k *businessKey) { k.LastUnadmitted = laterRequest(k.LastUnadmitted, e) })
}

// laterRequest returns the later of two requests. `known` may be nil.
func laterRequest(known *keyTaker, e *Effect) *keyTaker {
	if known == nil || known.Position.Less(e.PreparedIn) {
		return &keyTaker{EffectID: e.ID, Position: e.PreparedIn}
	}
	return known
}
