package aggregate

import "github.com/effectd/effectd/events"

// corroborate records evidence that agrees with a settled effect, if it adds something.
func (t *draft) corroborate(e *Effect, actor events.Actor, r Result) {
	if t.s.Format() < 4 || !e.isConsistentWith(r) || !t.s.isNews(e, r) {
		return
	}
	r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
	next := t.emitEffectEvent(e, actor, events.Corroborated{Evidence: r.Evidence, Means: r.Means, ProviderRef: r.ProviderRef})
	if wasRunning, isRunning := e.corroboratedJob() == jobRunning, next.corroboratedJob() == jobRunning; wasRunning != isRunning {
		t.d.Repeat = false
	}
	t.stopStepIfInDoubt(e.causalRecord())
}

// isNews reports whether agreeing evidence adds something to the settled effect e.
//
//	corroborated job   evidence                   is recorded if
//	running or ended   any                        it is that job's result
//	none               a late job's acceptance    it is the first report after an operator's settlement
//	none               anything else              it has the first provider reference, or is the result
//	                                              of the only request after an operator's settlement
//
// The first provider reference tells a second charge from a redelivery. A job that is accepted after
// an operator's settlement holds the business key until its result is recorded too, in either order.
func (s *State) isNews(e *Effect, r Result) bool {
	if e.corroboratedJob() != jobNone {
		return s.isResultOfCorroboratedJob(e, r)
	}
	isFirstAfterOperator := e.Settled.Evidence.Source == sourceOperator && e.Corroborated == nil
	if !r.isFinal() && e.Settled.Means != events.MeansAccepted {
		return isFirstAfterOperator
	}
	isFirstReference := r.ProviderRef != "" && e.ProviderRef() == ""
	isOnlyResult := isFirstAfterOperator && r.Evidence.Source == SourceWebhook && r.isFinal() && !e.hasEarlierRequest()
	return isFirstReference || isOnlyResult
}

// isResultOfCorroboratedJob reports whether r ends e's corroborated job. The redelivery of a
// contradiction agrees with the log too, but can be about another job.
func (s *State) isResultOfCorroboratedJob(e *Effect, r Result) bool {
	if !r.isFinal() || !e.canBeResultOf(e.corroboratedRef(), r.ProviderRef) {
		return false
	}
	return len(s.earlierTestimony(e, r).valueDifferences(testimony{providerRef: r.ProviderRef}, true)) == 0
}

func (e *Effect) corroboratedRef() string {
	if e.Corroborated == nil {
		return ""
	}
	return e.Corroborated.ProviderRef
}
