package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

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
	case e.hasCorroboratedJob():
		isNews = r.isFinal()
	case r.isFinal() || e.Settled.Means == events.MeansAccepted:
		isOnlyResult := isFirstAfterOperator && r.Evidence.Source == SourceWebhook && r.isFinal() && !e.hasEarlierRequest()
		isNews = r.ProviderRef != "" && e.ProviderRef() == "" || isOnlyResult
	default:
		isNews = isFirstAfterOperator
	}
	if isNews {
		r.Evidence.Result, r.Evidence.ResultSealed = nil, ""
		t.emitEffectEvent(e, actor, events.Corroborated{Evidence: r.Evidence, Means: r.Means, ProviderRef: r.ProviderRef})
	}
}

func (e *Effect) corroboratedRef() string {
	if e.Corroborated == nil {
		return ""
	}
	return e.Corroborated.ProviderRef
}

// hasCorroboratedJob reports whether the service's latest agreement with an operator's settlement is
// the acceptance of a job.
func (e *Effect) hasCorroboratedJob() bool {
	return e.Corroborated != nil && e.Corroborated.Means == events.MeansAccepted && e.Settled.Means != events.MeansAccepted
}

// endsCorroboratedJob reports whether a contradiction is the result of e's corroborated job. If the
// step has sent several requests, a result under another reference belongs to another job.
func (e *Effect) endsCorroboratedJob(c events.Contradicted) bool {
	job := e.corroboratedRef()
	return c.Means != events.MeansAccepted && c.Evidence.Source == SourceWebhook && !slices.Contains(c.Differs, events.DiffersInProviderRef) &&
		(!e.hasEarlierRequest() || job == "" || c.ProviderRef == "" || c.ProviderRef == job)
}

// awaitsJob reports whether e has a corroborated job without a result.
func (e *Effect) awaitsJob() bool {
	return e.hasCorroboratedJob() && !slices.ContainsFunc(e.Contradicted, e.endsCorroboratedJob)
}
