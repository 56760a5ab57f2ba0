package aggregate

import "github.com/effectd/effectd/events"

// corroborate records evidence that agrees with a settled effect, if it adds something. The first
// provider reference tells a second charge from a redelivery. A job that is accepted after an
// operator's settlement keeps the business key from being released until its result is recorded too.
func (t *draft) corroborate(e *Effect, actor events.Actor, r Result) {
	if t.s.Format() < 4 || !e.isConsistentWith(r) {
		return
	}
	var isNews bool
	switch {
	case e.hasCorroboratedJob():
		isNews = r.isFinal()
	case r.isFinal() || e.Settled.Means == events.MeansAccepted:
		isNews = r.ProviderRef != "" && e.ProviderRef() == ""
	default:
		isNews = e.Settled.Evidence.Source == sourceOperator && e.Corroborated == nil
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
