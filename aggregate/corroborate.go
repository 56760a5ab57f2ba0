package aggregate

import "github.com/effectd/effectd/events"

// corroborate records evidence that agrees with a settled effect, if it adds something. The first
// provider reference tells a second charge from a redelivery. A job that is accepted after an
// operator's settlement holds the business key until its result is recorded too, in either order.
func (t *draft) corroborate(e *Effect, actor events.Actor, r Result) {
	if t.s.Format() < 4 || !e.isConsistentWith(r) {
		return
	}
	isFirstAfterOperator := e.Settled.Evidence.Source == sourceOperator && e.Corroborated == nil
	var isNews bool
	switch {
	case e.hasCorroboratedJob(): // a redelivered contradiction arrives here too, and can be about another job
		isNews = r.isFinal() && e.canBeResultOf(e.corroboratedRef(), r.ProviderRef) &&
			len(t.s.earlierTestimony(e, r).valueDifferences(testimony{providerRef: r.ProviderRef}, true)) == 0
	case r.isFinal() || e.Settled.Means == events.MeansAccepted:
		isOnlyResult := isFirstAfterOperator && r.Evidence.Source == SourceWebhook && r.isFinal() && !e.hasEarlierRequest()
		isNews = r.ProviderRef != "" && e.ProviderRef() == "" || isOnlyResult
	default:
		isNews = isFirstAfterOperator
	}
	if isNews {
		r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
		next := t.emitEffectEvent(e, actor, events.Corroborated{Evidence: r.Evidence, Means: r.Means, ProviderRef: r.ProviderRef})
		t.d.Repeat = t.d.Repeat && next.awaitsJob() == e.awaitsJob()
	}
}

func (e *Effect) corroboratedRef() string {
	if e.Corroborated == nil {
		return ""
	}
	return e.Corroborated.ProviderRef
}
