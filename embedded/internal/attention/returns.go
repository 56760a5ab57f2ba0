package attention

import (
	"slices"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file advises on actions that came back. No text has a fee, because a notification may lack amounts.

const (
	ifReturned     = "if the service's records show that the action came back, and that no other one stands"
	toRecordReturn = "record the return, at the fee that the service kept or at 0"
)

var recordReturn = hint.New("correct", "--cost UNIT=FEE --release-key --source TEXT --reference TEXT EFFECT")

func (x sample) isReturned() bool { return x.effect != nil && x.effect.Returned != nil }

func (x sample) hasDeferredReturn() bool {
	return x.effect != nil && slices.ContainsFunc(x.effect.Deferred, events.EvidenceDeferred.IsReturn)
}

// isReliedOn reports whether a remedy needs a review of each step, so that a retry of the whole item would skip it.
func isReliedOn(r wire.Remedy) bool { return slices.Contains(r.Risks, wire.RiskReliedOn) }

// hasUnappliedReturn reports whether the open alarm or warning of a live effect is about a return.
func (b *builder) hasUnappliedReturn(x sample) bool {
	if x.effect == nil {
		return false
	}
	v := b.state.View(x.effect, b.Now)
	hasNoRule := v.Unapplied != nil && v.Unapplied.Cause == events.UnappliedNoReturnRule && !v.Undone
	return hasNoRule || slices.ContainsFunc(v.Contradicted[len(v.Contradicted)-v.ContradictionsOpen:], words.IsReturn)
}

// adviseOnReturns precedes the verdict's remedies, which would leave the unpaid step holding its key.
func (b *builder) adviseOnReturns(a groupAdvice) []choice {
	if a.group.Cause != wire.AttentionContradicted || !slices.ContainsFunc(a.samples, b.hasUnappliedReturn) {
		return nil
	}
	return []choice{suggest(ifReturned+", "+toRecordReturn, recordReturn)}
}

// describeDeferred tells why the evidence about unknown effects has settled nothing.
func describeDeferred(samples []sample) (all []string) {
	for _, x := range samples {
		if x.effect == nil || len(x.effect.Deferred) == 0 {
			continue
		}
		text := words.DeferredReport(x.effect.Deferred) + ", but only an operator can apply it, because " + x.effect.Deferred[0].Why
		if len(samples) > 1 {
			text = "for some, " + text
		}
		if !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	return all
}

// describeIf returns a detail that is true of the samples that match, or "" if none does.
func (a groupAdvice) describeIf(matches func(sample) bool, detail string) string {
	switch n := int64(len(slices.DeleteFunc(slices.Clone(a.samples), func(x sample) bool { return !matches(x) }))); n {
	case 0:
		return ""
	case a.group.Count:
		return detail
	}
	return "for some, " + detail
}
