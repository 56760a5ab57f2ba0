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
	isFirstAfterOperator := e.Settled.Evidence.Source == sourceOperator &&
		(e.Corroborated == nil || e.Corroborated.Evidence.Source == sourceOperator && e.Corroborated.ProviderRef == "")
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

// A jobsEnded is an operator's latest statement that the jobs which were reported after an effect's
// settlement have finished. Such a job cannot be queried, and its result may never be delivered.
type jobsEnded struct {
	Contradictions int           `json:"contradictions,omitzero"` // how many the effect had then
	Evidence       events.Digest `json:"evidence"`
}

// endReportedJobs records that statement, unless the evidence is already recorded as a corroboration.
func (t *draft) endReportedJobs(e *Effect, actor events.Actor, evidence events.Evidence) {
	if t.d.Repeat = false; e.JobsEnded.Evidence != evidence.SHA256 {
		t.emitEffectEvent(e, actor, events.Corroborated{Evidence: evidence})
	}
}

// wasSettledWith reports whether an operator has already settled e or its jobs with a document. A
// delayed repeat of that request says nothing about a job that was reported since.
func (e *Effect) wasSettledWith(document events.Digest) bool {
	return e.Settled.Evidence.SHA256 == document || e.Completion != nil && e.Completion.Evidence.SHA256 == document ||
		e.JobsEnded.Evidence == document || slices.ContainsFunc(e.Contradicted, func(c events.Contradicted) bool { return c.Evidence.SHA256 == document })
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
