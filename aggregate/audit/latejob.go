package audit

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// hasRunningJob reports whether a job that was reported after the settlement has no result.
func (e *effectRecord) hasRunningJob() bool { return len(e.RunningJobs) > 0 || e.awaitsJob() }

// awaitsJob reports whether a job that was accepted after an operator's settlement has no result.
func (e *effectRecord) awaitsJob() bool {
	return e.HasLateJob && !e.LateJobFinished && !slices.ContainsFunc(e.ResultRefs, func(ref string) bool { return e.canBeResultOf(e.Corroborated, ref) })
}

// canBeResultOf reports whether a result can belong to a job, given their references.
func (e *effectRecord) canBeResultOf(job, result string) bool {
	return !e.wasSentAgain() || job == "" || job == result
}

// noteJob records the job that a contradiction starts or ends.
func (e *effectRecord) noteJob(d events.Contradicted) {
	ref := d.ProviderRef
	isIn := func(refs ...string) bool { return ref != "" && slices.Contains(refs, ref) }
	if d.Evidence.Source == sourceOperator {
		return
	}
	if d.Means == events.MeansAccepted {
		isOwnJob := len(d.Differs) == 1 && d.Differs[0] == events.DiffersInCost
		hasResult := isIn(e.FinalRefs...) || isIn(e.Corroborated) && !e.HasLateJob
		if !isOwnJob && !hasResult && !slices.Contains(e.RunningJobs, ref) {
			e.RunningJobs = append(e.RunningJobs, ref)
		}
		e.AcceptedRefs = append(e.AcceptedRefs, ref)
		return
	}
	own, wasAwaited := cmp.Or(e.Settled.ProviderRef, e.Corroborated), e.awaitsJob()
	if e.Completed != nil {
		own = cmp.Or(own, e.Completed.ProviderRef)
	}
	if d.Evidence.Source == aggregate.SourceWebhook && !slices.Contains(d.Differs, events.DiffersInProviderRef) {
		e.ResultRefs = append(e.ResultRefs, ref)
	}
	ended := -1
	if isIn(e.RunningJobs...) {
		ended = slices.Index(e.RunningJobs, ref)
	} else if !isIn(e.AcceptedRefs...) && !isIn(own) && wasAwaited == e.awaitsJob() {
		ended = slices.IndexFunc(e.RunningJobs, func(job string) bool { return e.canBeResultOf(job, ref) })
	}
	if ended >= 0 {
		e.RunningJobs = slices.Delete(e.RunningJobs, ended, ended+1)
	}
	e.FinalRefs = append(e.FinalRefs, ref)
}
