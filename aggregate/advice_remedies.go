package aggregate

import (
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lists the remedies of a verdict. Each is offered under the same conditions that its command checks.

// addRemedies gives v its remedies, the recommended one first, and the obstacles to an operator's others.
func (r *review) addRemedies(v *wire.StepVerdict) {
	switch e := r.latest; {
	case r.concern != nil && r.concern.Cause == wire.AttentionContradicted:
		v.Remedies = r.alarmRemedies()
	case e == nil && r.s.replaceableCall(r.attempts) != nil:
		v.Remedies = []wire.Remedy{{Who: events.RoleProducer, Verb: wire.EffectBegin}}
	case e == nil:
		v.Remedies = r.earlierReleaseRemedies()
	case e.State == wire.StateUnknown, e.Accepted() && r.concern != nil && !e.isStopped():
		r.addEvidenceRemedies(v)
	default:
		v.Remedies = slices.Concat(r.earlierReleaseRemedies(), r.waitRemedies(), r.releaseRemedies())
	}
	r.addRetries(v)
	v.Remedies = append(v.Remedies, r.producerRemedies()...)
	r.addClosings(v)
}

func byOperator(verb wire.Verb) wire.Remedy { return wire.Remedy{Who: events.RoleOperator, Verb: verb} }

func (r *review) contract() *operation.Contract {
	return r.s.contract(&r.latest.Prepared.Binding).Contract
}

// about returns a remedy for the attempt that needs attention.
func (r *review) about(verb wire.Verb) wire.Remedy {
	remedy := byOperator(verb)
	if id := r.concern.Step.EffectID; id != r.attempts.latest().EffectID {
		remedy.EffectID = id
	}
	return remedy
}

func (r *review) alarmRemedies() (all []wire.Remedy) {
	if e := r.s.Effect(r.concern.Step.EffectID); e != nil && e.State == wire.StateSettled {
		all = append(all, r.about(wire.EffectCorrect))
	}
	return append(all, r.about(wire.EffectAcknowledge))
}

// addEvidenceRemedies adds the ways to learn the outcome of an unknown effect, or the result of a job. A query
// comes first only if it can help, and a settlement only if no query is still to come.
func (r *review) addEvidenceRemedies(v *wire.StepVerdict) {
	e, use := r.latest, queryHelpsNow
	isQueryable := e.isQueryable(r.contract()) && len(e.Deferred) == 0
	if isQueryable && e.State == wire.StateUnknown {
		v.Query, use = r.s.queryOutlook(e, r.at)
	}
	var query, resubmit []wire.Remedy
	isPollRunning := e.Accepted() && e.Running() != nil
	if isQueryable && !isPollRunning && e.countedAttempts() < MaxAttempts {
		query = []wire.Remedy{{Who: events.RoleOperator, Verb: wire.EffectReconcile, Method: events.MethodQuery}}
		if use != queryHelpsNow {
			query[0].After = []wire.Prerequisite{wire.AfterWait}
		}
	}
	if r.s.isResubmittable(e, r.at) {
		resubmit = []wire.Remedy{{Who: events.RoleOperator, Verb: wire.EffectReconcile, Method: events.MethodResubmitSameKey}}
	}
	settle := []wire.Remedy{byOperator(wire.EffectSettle)}
	settle[0].NeedsCost = e.checkOmittedCost(events.OutcomeSucceeded, nil) != nil
	switch {
	case slices.ContainsFunc(e.Deferred, events.EvidenceDeferred.IsReturn) && r.s.canUndoUnknown(e):
		release := wire.Remedy{Who: events.RoleOperator, Verb: wire.EffectCorrect, ReleaseKey: true, After: []wire.Prerequisite{wire.AfterProof}}
		v.Remedies = append([]wire.Remedy{release}, settle...)
	case use != queryRepeatsAnswer:
		v.Remedies = slices.Concat(query, resubmit, settle)
	case v.Query.Automatic:
		v.Remedies = slices.Concat(resubmit, query, settle)
	default:
		v.Remedies = slices.Concat(resubmit, settle, query)
	}
	if e.State == wire.StateUnknown && e.Acknowledged == nil {
		v.Remedies = append(v.Remedies, byOperator(wire.EffectAcknowledge))
	}
}

// isQueryable reports whether the effect's contract has a query that can find it.
func (e *Effect) isQueryable(c *operation.Contract) bool {
	isNameless := e.ProviderRef() == "" && c.QueryNeedsProviderRef()
	return c.Supports()["query"] && !isNameless
}

// waitRemedies end the wait of an unclaimed attempt.
func (r *review) waitRemedies() []wire.Remedy {
	e, resume := r.latest, byOperator(wire.LedgerResume)
	isResourceHeld := r.known.Wait != nil && r.known.Wait.HeldBy == wire.HeldByFailing
	switch pause := r.s.PauseOf(e); {
	case !r.s.isWaiting(e, r.at), r.endOnAdmission() != "":
		return nil
	case e.State == wire.StatePrepared:
		return []wire.Remedy{{Who: events.RoleApprover, Verb: wire.PermitApprove}}
	case e.State != wire.StateAdmitted, r.s.isHeldWithNewerVersion(e):
		return nil
	case pause != nil:
		resume.Pause = &pause.PauseScope
	case !r.s.IsHeld(e) && !isResourceHeld, r.s.retryObstacle(e, r.known.Credential, r.at) == "":
		return nil
	case r.awaitsNewPermit():
		return []wire.Remedy{{Who: events.RoleOperator, Verb: wire.EffectRetry, After: []wire.Prerequisite{wire.AfterRepair}}}
	default:
		resume.Pause, resume.After = &wire.PauseScope{Operation: e.Operation()}, []wire.Prerequisite{wire.AfterRepair}
	}
	return []wire.Remedy{resume}
}

// awaitsNewPermit reports whether the service rejects the secrets of the held attempt, and replacing them
// will void its permit.
func (r *review) awaitsNewPermit() bool {
	isRejected := r.s.RejectedCredential(r.latest.Operation()) != ""
	return isRejected && r.contract().CredentialIdentity == "" && r.s.newerVersion(r.latest) == nil
}

// endOnAdmission returns the reason with which an approval or an admission would end the latest attempt, or "".
func (r *review) endOnAdmission() events.Reason {
	e := r.latest
	if !e.isBeforeAdmission() || r.s.HasLapsed(e, r.at) {
		return ""
	}
	reason := r.s.endReason(e, r.at)
	canBeLifted := e.State == wire.StatePrepared && r.s.allowsDuplicates(e)
	if reason == "" && !canBeLifted && r.s.isUnapprovedDuplicate(e, r.at) {
		return events.ReasonDuplicate
	}
	return reason
}

// releaseRemedies offer to record that a settled attempt does not stand, if its record suggests that.
func (r *review) releaseRemedies() []wire.Remedy {
	e := r.latest
	if e.Settled == nil || e.releasesKey() || e.Accepted() || e.hasLateJob() || e.isRevoked() {
		return nil
	}
	hasFailed := e.finalOutcome() == events.OutcomeFailed
	isFreeWithoutKey := e.BusinessKey() == "" && e.failedWithoutCost()
	isUnproven := e.isUnprovenAfterResubmission()
	switch {
	case !hasFailed && !e.isCorrectedToZero() && !isUnproven, isFreeWithoutKey:
		return nil
	case e.BusinessKey() == "" && !r.s.canBeReopened(e):
		return nil
	case r.s.checkNoResubmissionUnderway(e, r.at) != nil: // the release would be refused
		return nil
	}
	release := byOperator(wire.EffectCorrect)
	release.ReleaseKey = true
	if !isZeroCost(e.currentCost()) || isUnproven {
		release.After = []wire.Prerequisite{wire.AfterProof}
	}
	return []wire.Remedy{release}
}

// addRetries adds both forms of `effect.retry`, each as a remedy or as an obstacle.
func (r *review) addRetries(v *wire.StepVerdict) {
	plain, plainObstacle := r.plainRetry()
	reissue, reissueObstacle := r.reissue()
	retries := []*wire.Remedy{plain, reissue}
	if reissue != nil && reissue.Version != 0 {
		slices.Reverse(retries)
	}
	for _, retry := range retries {
		if retry != nil {
			v.Remedies = append(v.Remedies, *retry)
		}
	}
	for _, o := range []*wire.Obstacle{plainObstacle, reissueObstacle} {
		if o != nil {
			v.Obstacles = append(v.Obstacles, *o)
		}
	}
}

func (r *review) plainRetry() (*wire.Remedy, *wire.Obstacle) {
	e := r.latest
	if why := r.s.RetryObstacle(e, r.known.Credential, r.at); why != "" {
		return nil, &wire.Obstacle{Verb: wire.EffectRetry, Why: why}
	}
	if reason := r.endOnAdmission(); reason != "" {
		return nil, &wire.Obstacle{Verb: wire.EffectRetry, Why: "its admission would end it as " + string(reason)}
	}
	remedy := byOperator(wire.EffectRetry)
	r.addConditions(&remedy, e)
	r.addPause(&remedy)
	if r.s.newerVersion(e) != nil {
		remedy.Risks = append(remedy.Risks, wire.RiskOlderVersion)
	}
	return &remedy, nil
}

func (r *review) reissue() (*wire.Remedy, *wire.Obstacle) {
	e, remedy := r.latest, wire.Remedy{Who: events.RoleOperator, Verb: wire.EffectRetry, Replace: true}
	obstacle := func(why string) *wire.Obstacle {
		return &wire.Obstacle{Verb: wire.EffectRetry, Replace: true, Why: why}
	}
	if e == nil {
		return nil, obstacle(wasCollected)
	}
	if r.s.canOverruleReliance(e) {
		remedy.Risks, remedy.Reopens = []wire.Risk{wire.RiskReliedOn}, r.s.needsReopening(e, r.at)
	}
	if why := r.s.reissueObstacle(e, r.at); why != "" && !remedy.Reopens {
		return nil, obstacle(why)
	}
	if e.IsCall() || remedy.Reopens {
		r.addGap(&remedy)
		return &remedy, nil
	}
	to, isWaiting := r.s.withNewestVersion(r.s.destinationOf(e), e, nil), r.s.isWaiting(e, r.at)
	if why := r.s.destinationObstacle(to, e, r.at); why != "" {
		return nil, obstacle(why)
	}
	hasExpiredTask := r.s.hasExpiredTask(e, r.at)
	if isWaiting && to.isThatOf(e) && !hasExpiredTask {
		unchanged := obstacle(to.describeNoChange())
		unchanged.UnlessTask = true
		return nil, unchanged
	}
	if r.wouldBeDuplicate(to) {
		return nil, obstacle("its next attempt would be refused as a duplicate")
	}
	if hasExpiredTask {
		remedy.After = append(remedy.After, wire.AfterTask)
	}
	r.addConditions(&remedy, to.applyTo(e))
	if !isWaiting {
		r.addPause(&remedy)
	}
	if to.whyKept != "" {
		remedy.Risks = append(remedy.Risks, wire.RiskOlderVersion)
	} else if !to.isThatOf(e) {
		remedy.Version = to.contract.Version
	}
	return &remedy, nil
}

// wouldBeDuplicate reports whether the next attempt would be refused for its business key. That can happen
// although the latest attempt waits, if duplicates could be approved when it was requested.
func (r *review) wouldBeDuplicate(to destination) bool {
	next := to.applyTo(r.latest)
	next.ID = r.latest.ID // the attempt that it follows is no rival
	next.Prepared.Binding.BusinessKey, _ = r.s.currentKey(next)
	producer, _ := r.s.User(next.Actor())
	return (&draft{s: r.s, in: Input{At: r.at}}).applyControls(next, producer).refusal != ""
}

// addConditions adds the prerequisites and the risks of an operator's attempt with the request of `next`.
func (r *review) addConditions(remedy *wire.Remedy, next *Effect) {
	r.addGap(remedy)
	remedy.Risks = append(remedy.Risks, r.retryRisks(next)...)
	producer, _ := r.s.User(next.Actor())
	contract := r.s.contract(&next.Prepared.Binding).Contract
	keepsPermit := r.latest.State == wire.StatePermitted && !remedy.Replace
	switch policy := r.s.policyVerdict(producer, contract, r.s.policyContext(next, contract)); {
	case policy.commit.Allow:
	case policy.approvalRequest == nil:
		remedy.After = append(remedy.After, wire.AfterPolicy)
	case !keepsPermit:
		remedy.Risks = append(remedy.Risks, wire.RiskNewApproval)
	}
	if !slices.Contains(remedy.After, wire.AfterTask) && r.lacksRoom() {
		remedy.After = append(remedy.After, wire.AfterRoom)
	}
}

func (r *review) addGap(remedy *wire.Remedy) {
	if r.s.awaitsAllow(r.latest, r.at) {
		remedy.After = append(remedy.After, wire.AfterAllow)
	}
	if r.s.precedesGap(r.latest) && remedy.Who != events.RoleProducer {
		remedy.Risks = append(remedy.Risks, wire.RiskGap)
	}
}

func (r *review) addPause(remedy *wire.Remedy) {
	if pause := r.s.PauseOf(r.latest); pause != nil {
		remedy.After, remedy.Pause = append(remedy.After, wire.AfterResume), &pause.PauseScope
	}
}

// retryRisks returns what an operator must know before the request of `next` is sent for its producer.
func (r *review) retryRisks(next *Effect) (risks []wire.Risk) {
	if r.standing.State.Terminal() && !r.standing.retryable {
		risks = append(risks, wire.RiskFinalAnswer)
	}
	if r.latest.Acknowledged != nil && r.latest.settlingQueryResult().Outcome == events.OutcomeNoEffect {
		risks = append(risks, wire.RiskAcknowledged)
	}
	if next.BusinessKey() == "" {
		risks = append(risks, wire.RiskNoBusinessKey)
	}
	if r.s.isTokenRemoved(r.latest) {
		risks = append(risks, wire.RiskTokenRemoved)
	}
	if b := &next.Prepared.Binding; b.Precondition == nil && r.s.contract(b).Contract.MayOverwrite() {
		risks = append(risks, wire.RiskOverwrite)
	}
	return risks
}

// lacksRoom reports whether a budget or a limit would refuse to admit the latest request now.
func (r *review) lacksRoom() bool {
	e := r.latest
	if lacks := r.s.lacksRoomFor(e, r.at); !lacks || e.State != wire.StateAdmitted {
		return lacks
	}
	// The next attempt gets the room that e has reserved.
	trial := &draft{s: r.s.Branch(), in: Input{At: r.at, Seq: r.s.Seq() + 1}}
	ended := trial.terminateEffectWithDetail(e, events.SystemActor, events.ReasonReissued, "")
	return trial.s.lacksRoomFor(ended, r.at)
}

func (s *State) lacksRoomFor(e *Effect, at events.Instant) bool {
	chain := s.taskWithAncestors(e.Tenant, e.TaskID())
	if _, refusal := (&draft{s: s}).reserve(e, chain); refusal != nil {
		return true
	}
	return slices.ContainsFunc(s.findLimitViolations(e, chain, at), func(x limitViolation) bool {
		isLifted := e.State == wire.StatePermitted && e.liftedControls().HasLimit(x.TaskID, x.TaskLimit)
		return !isLifted
	})
}

// producerRemedies are the requests with which the producer continues the step.
func (r *review) producerRemedies() (all []wire.Remedy) {
	e, advice := r.latest, r.standing.advice()
	if e == nil || r.s.isGuarded(e) {
		return nil
	}
	isReplaceable := r.standing.State.Terminal() && r.s.latestReplaceObstacle(r.attempts, r.at) == ""
	isAdmissible := advice == wire.AdviceRepeat && !r.s.hasFinishedRun(e) && r.endOnAdmission() == ""
	submit := wire.Remedy{Who: events.RoleProducer, Verb: wire.EffectSubmit}
	switch {
	case e.IsCall() && isReplaceable, e.IsCall() && isAdmissible:
		return []wire.Remedy{r.forProducer(wire.Remedy{Who: events.RoleProducer, Verb: wire.EffectBegin})}
	case isAdmissible:
		return []wire.Remedy{r.forProducer(submit)}
	case advice == wire.AdviceRetry && !e.IsCall() && arithmeticObstacle(r.contract(), e) == "":
		retry := submit
		retry.Retry = true
		all = append(all, r.forProducer(retry))
	}
	if isReplaceable && r.s.Operation(e.Operation(), 0) != nil {
		submit.Replace = true
		all = append(all, r.forProducer(submit))
	}
	return all
}

// forProducer adds the prerequisites of a producer's remedy.
func (r *review) forProducer(remedy wire.Remedy) wire.Remedy {
	e, s := r.latest, r.s
	if e.isStopped() || s.reliesOnRevised(e) {
		remedy.After = append(remedy.After, wire.AfterCorrection)
	} else if s.isForbidden(e.asNewRequest(), r.at) {
		remedy.After = append(remedy.After, wire.AfterPolicy)
	}
	chain := s.taskWithAncestors(e.Tenant, e.TaskID())
	if len(chain) == 0 || !s.Holds(chain[0], e.Actor()) || s.taskEndReason(chain, r.at) != "" {
		remedy.After = append(remedy.After, wire.AfterTask)
	} else if !e.isStopped() && r.lacksRoom() {
		remedy.After = append(remedy.After, wire.AfterRoom)
	}
	r.addGap(&remedy)
	if !e.isReplaceableInPause() {
		r.addPause(&remedy)
	}
	return remedy
}

// addClosings adds the two ways to give up the step.
func (r *review) addClosings(v *wire.StepVerdict) {
	canContinue := len(v.Remedies) > 0
	if why := r.dismissalObstacle(); why != "" {
		v.Obstacles = append(v.Obstacles, wire.Obstacle{Verb: wire.EffectDismiss, Why: why})
	} else {
		dismiss := r.about(wire.EffectDismiss)
		isOlder := r.attempts.latest().FromGap != nil || r.s.precedesGap(r.concern.Step.identity())
		if v.Fate == wire.FateDone && v.Superseded != nil && isOlder {
			dismiss.Risks = []wire.Risk{wire.RiskGap} // a lost correction may have been performed, even after a return
		}
		v.Remedies = append(v.Remedies, dismiss)
	}
	isOpen := canContinue || v.Fate != wire.FateStopped
	if isOpen && r.isRevocable() {
		v.Remedies = append(v.Remedies, wire.Remedy{Who: events.RoleOperator, Verb: wire.PermitRevoke, Permanent: true})
	}
}

func (r *review) dismissalObstacle() string {
	id := r.attempts.latest().EffectID
	if r.concern != nil {
		id = r.concern.Step.EffectID
	}
	if why := r.s.dismissalObstacle(id, r.at); why != "" || r.concern != nil {
		return why
	}
	return "it does not need attention"
}

// isRevocable reports whether a revocation would close the step, and would not be too late.
func (r *review) isRevocable() bool {
	e, s := r.latest, r.s
	if e == nil {
		n := findRecord(s, s.notDone, KindNotDone, string(r.attempts.latest().EffectID))
		if n == nil || n.Revoked {
			return false
		}
		return s.hasCollectedComeToNothing(r.attempts)
	}
	switch {
	case s.isWaiting(e, r.at):
		return true
	case e.isRevoked(), s.isGuarded(e), s.isReadOnly(e):
		return false
	}
	return s.HasLapsed(e, r.at) || s.hasComeToNothing(e, r.attempts)
}
