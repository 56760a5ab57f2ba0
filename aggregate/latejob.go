package aggregate

import (
	"slices"

	"github.com/effectd/effectd/events"
)

// A late job is one that is reported after its effect was settled: in a corroboration if its
// acceptance agrees with an operator's settlement, and in a contradiction otherwise. It holds the
// business key until its result is recorded. It cannot be queried and its result may never be
// delivered, so an operator's correction can also state that it has finished.

// hasLateJob reports whether a late job may still be running.
func (e *Effect) hasLateJob() bool { return len(e.RunningJobs) > 0 || e.awaitsJob() }

// hasCorroboratedJob reports whether the service's latest agreement with an operator's settlement is
// the acceptance of a job.
func (e *Effect) hasCorroboratedJob() bool {
	return e.Corroborated != nil && e.Corroborated.Means == events.MeansAccepted && e.Settled.Means != events.MeansAccepted
}

// canBeResultOf reports whether a result can belong to a job, given their references. If the step has
// sent several requests, a result that does not name the job may be that of another request.
func (e *Effect) canBeResultOf(job, result string) bool {
	return !e.hasEarlierRequest() || job == "" || job == result
}

// endsCorroboratedJob reports whether a contradiction is the result of e's corroborated job.
func (e *Effect) endsCorroboratedJob(c events.Contradicted) bool {
	return c.Means != events.MeansAccepted && c.Evidence.Source == SourceWebhook && !slices.Contains(c.Differs, events.DiffersInProviderRef) &&
		e.canBeResultOf(e.corroboratedRef(), c.ProviderRef)
}

// awaitsJob reports whether e has a corroborated job without a result.
func (e *Effect) awaitsJob() bool {
	return e.hasCorroboratedJob() && !e.LateJobFinished && !slices.ContainsFunc(e.Contradicted, e.endsCorroboratedJob)
}

// trackJobs updates e.RunningJobs for the contradiction c, which e has and old does not.
func (e *Effect) trackJobs(old *Effect, c events.Contradicted) {
	wasReported := func(accepted bool) bool {
		return c.ProviderRef != "" && slices.ContainsFunc(old.Contradicted, func(earlier events.Contradicted) bool {
			return earlier.ProviderRef == c.ProviderRef && (earlier.Means == events.MeansAccepted) == accepted && earlier.Evidence.Source != sourceOperator
		})
	}
	i := slices.Index(old.RunningJobs, c.ProviderRef)
	switch {
	case c.Means == events.MeansAccepted:
		hasResult := wasReported(false) || c.ProviderRef != "" && c.ProviderRef == old.corroboratedRef() && !old.hasCorroboratedJob()
		if isOwnJob := slices.Equal(c.Differs, []events.Difference{events.DiffersInCost}); i < 0 && !isOwnJob && !hasResult {
			e.RunningJobs = append(slices.Clone(old.RunningJobs), c.ProviderRef)
		}
		return
	case c.Evidence.Source == sourceOperator: // it is about the effect's own job
		return
	case c.ProviderRef != "" && i >= 0:
	case wasReported(true), c.ProviderRef != "" && c.ProviderRef == old.ProviderRef(), old.awaitsJob() && !e.awaitsJob():
		return // the result belongs to a job that is not in the list
	default:
		i = slices.IndexFunc(old.RunningJobs, func(job string) bool { return e.canBeResultOf(job, c.ProviderRef) })
	}
	if i >= 0 {
		e.RunningJobs = slices.Concat(old.RunningJobs[:i], old.RunningJobs[i+1:])
	}
}

// finishLateJobs ends the late jobs that have been reported so far.
func (e *Effect) finishLateJobs() {
	e.RunningJobs, e.LateJobFinished = nil, e.hasCorroboratedJob()
}
