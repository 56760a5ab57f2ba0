package attention

import (
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file tells the requests that a service has refused from those that it never performed. An operator's
// retry has the same payload, so it helps a refused request only after a change at the service.

const ifFixedAtService = "if the cause is fixed at the service"

// isRefusedByService reports whether the service's final answer to the sample's request was no, or a return.
func (a groupAdvice) isRefusedByService(x sample) bool {
	hasComeBack := a.group.Cause == causeKeyReleased && x.isReturned()
	if a.group.Cause == wire.AttentionCause(wire.NotDoneFailed) || hasComeBack {
		return true
	}
	isFinding := x.isSettledFor(events.ReasonReconciled) && x.effect.Settled.ProviderRef != "" && !a.group.Absent
	return a.group.Cause == wire.AttentionRejected && (x.isSettledFor(events.ReasonClassified) || isFinding)
}

func (x sample) isSettledFor(reason events.Reason) bool {
	return x.effect != nil && x.effect.Settled != nil && x.effect.Settled.Reason == reason
}

// repeatsRefusedRequest reports whether the remedy, applied to the group, sends a refused request as it was.
func (a groupAdvice) repeatsRefusedRequest(r wire.Remedy) bool {
	isUnchanged := r.Verb == wire.EffectRetry && r.Version == 0 && !isReliedOn(r)
	return isUnchanged && slices.ContainsFunc(a.samples, func(x sample) bool { return a.isRefusedByService(x) && !x.isCall() })
}

// wouldBeRejectedAgain is like [groupAdvice.repeatsRefusedRequest], but omits declines, whose cause often passes.
func (a groupAdvice) wouldBeRejectedAgain(r wire.Remedy) bool {
	return a.group.Cause == wire.AttentionRejected && a.repeatsRefusedRequest(r)
}

// adviseOnRefusedRequests offers the producer's correction, if the recommended retry would repeat a refused request.
func (a groupAdvice) adviseOnRefusedRequests() []choice {
	if !a.recommends(a.repeatsRefusedRequest) {
		return nil
	}
	for _, x := range a.samples {
		if r := x.Remedy(wire.EffectSubmit, true); r != nil && a.isRefusedByService(x) {
			text := "if a value was wrong, " + words.Remedy(wire.Remedy{Who: r.Who, Verb: r.Verb, Replace: true}, "")
			return []choice{{Text: inflect(a.group.Count, text), Verb: r.Verb, Replace: true}}
		}
	}
	return nil
}

// describeAbsences names the work with the cause "rejected" that ended without a refusal in the service's response.
func describeAbsences(samples []sample) (all []string) {
	has := func(reason events.Reason) bool {
		return slices.ContainsFunc(samples, func(x sample) bool { return x.isSettledFor(reason) })
	}
	if has(events.ReasonReconciled) {
		all = append(all, "this includes work that was unknown, until the service proved that it did not happen")
	}
	if has(events.ReasonOperatorEstablished) {
		all = append(all, "this includes work that an operator settled as not done")
	}
	return all
}
