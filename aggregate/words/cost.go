package words

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Charged returns the cost that is now charged for an effect, without the built-in unit "effects".
// The caller may modify the result.
func Charged(x *wire.Effect) events.Amounts {
	total := events.Amounts{}
	maps.Copy(total, x.Charged)
	delete(total, aggregate.UnitEffects)
	return total
}

// IsFree reports whether a cost is zero in every unit.
func IsFree(cost events.Amounts) bool {
	return !slices.ContainsFunc(slices.Collect(maps.Values(cost)), func(n int64) bool { return n != 0 })
}

// IsSameCost reports whether two costs are equal. A missing unit counts as zero.
func IsSameCost(a, b events.Amounts) bool {
	units := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	return !slices.ContainsFunc(units, func(u events.Unit) bool { return a[u] != b[u] })
}

// A Forecast describes what an operator's settlement or correction does if the ledger accepts it.
type Forecast struct {
	// Before and After are the effect's total cost, as [Charged] reports it.
	Before, After events.Amounts
	// Key states what happens to the business key, as in "is released". It is empty if the effect
	// has no key.
	Key            string
	NeedsSignature bool
	// Caution names what the operator's evidence must cover, such as a later or running request, or is empty.
	Caution string
}

// OverrunWarnings returns a warning for each new cost that is above the effect's maximum.
// `unitsFor` returns the currencies with which to format a unit.
func (f Forecast) OverrunWarnings(x *wire.Effect, unitsFor func(events.Unit) Units) (all []string) {
	for _, u := range slices.Sorted(maps.Keys(f.After)) {
		if f.After[u] > max(x.MaxCost[u], f.Before[u]) {
			all = append(all, "the new cost is above the effect's maximum, and may overdraw its budget: "+unitsFor(u).FormatChange(u, x.MaxCost[u], f.After[u]))
		}
	}
	return all
}

// ChargesFailureInFull reports whether r records a failure or a partial result at a cost that the
// operator has not stated.
func (f Forecast) ChargesFailureInFull(r wire.SettleRequest) bool {
	isFailure := r.Outcome == events.OutcomeFailed || r.Outcome == events.OutcomePartial
	return isFailure && len(r.Cost) == 0 && !IsFree(f.After)
}

func describeRelease(x *wire.Effect) string {
	if x.KeyReserved {
		return "stays reserved by a revocation"
	}
	return "is released, unless another effect also holds it"
}

// ForecastSettlement returns the forecast for settling an unknown effect or completing an accepted
// job. `stated` is the cost that the operator states, if any.
func ForecastSettlement(x *wire.Effect, outcome events.Outcome, stated events.Amounts) Forecast {
	f := Forecast{Before: Charged(x), After: events.Amounts{}, NeedsSignature: outcome == events.OutcomeNoEffect}
	for _, a := range x.Attempts {
		if a.Method == events.MethodResubmitSameKey && !a.Unanswered && outcome != events.OutcomeSucceeded {
			f.Caution = "the effect was resubmitted with the deadline " + a.Deadline.Time().UTC().Format("2006-01-02 15:04:05 UTC") +
				", so earlier evidence does not prove this outcome"
		}
	}
	if x.ByCaller && x.State == wire.StateUnknown && outcome != events.OutcomeSucceeded {
		f.NeedsSignature = f.NeedsSignature || outcome == events.OutcomeFailed // without a cost, that frees the key too
		f.Caution = "the producer " + cmp.Or(x.DescribeRunning(), "has reported an error, but its request or a child may still act") +
			"; confirm this outcome only if its process and all its children have ended" + orInWorker + "; otherwise the action can happen twice"
	}
	if len(x.Deferred) > 0 {
		f.Caution = strings.TrimPrefix(f.Caution+"; "+cautionOnDeferred(x.Deferred), "; ")
	}
	if report := KeyReport(x); report != "" && x.State == wire.StateUnknown {
		f.Caution = strings.TrimPrefix(f.Caution+"; "+report+", so check the service's current records", "; ")
	}
	for u, n := range stated {
		f.NeedsSignature = f.NeedsSignature || n < max(x.MaxCost[u], f.Before[u])
	}
	if outcome != events.OutcomeNoEffect {
		if x.State == wire.StateSettled {
			maps.Copy(f.After, f.Before)
		} else {
			maps.Copy(f.After, x.MaxCost)
		}
		maps.Copy(f.After, stated)
	}
	switch {
	case x.BusinessKey == "":
	case outcome == events.OutcomeSucceeded && slices.ContainsFunc(x.Deferred, events.EvidenceDeferred.IsReturn):
		f.Key = "stays held, unless the deferred return then releases it"
	case outcome == events.OutcomeSucceeded:
		f.Key = "stays held"
	case outcome == events.OutcomePartial || !IsFree(f.After) || len(x.Deferred) > 0,
		slices.ContainsFunc(x.Contradicted, events.Contradicted.PutsInDoubt):
		f.Key = "stays held until a cost correction releases it"
	default:
		f.Key = describeRelease(x)
	}
	return f
}

// ForecastCorrection returns the forecast for correcting the cost of a settled effect, or for recording that an
// unknown one succeeded and came back.
func ForecastCorrection(x *wire.Effect, cost events.Amounts, releaseKey bool) Forecast {
	f := Forecast{Before: Charged(x), After: Charged(x), NeedsSignature: true}
	if x.State == wire.StateUnknown {
		maps.Copy(f.After, x.MaxCost)
		f.Caution = "this records that the action succeeded, and that all of it came back; if it never happened, settle it as no_effect instead"
	}
	charge := maps.Clone(f.After)
	maps.Copy(f.After, cost)
	switch {
	case x.BusinessKey == "":
	case releaseKey && !x.Undone && !aggregate.IsFee(f.After, charge):
		f.Key = "cannot be released, because the cost is not less than the charge"
	case releaseKey && (x.Means == events.MeansAccepted && x.Completion == nil || x.LateJob):
		f.Key = "cannot be released, because the job has not completed"
	case releaseKey:
		f.Key = describeRelease(x)
	case IsFree(f.Before) && !IsFree(f.After), x.Undone && exceeds(f.After, f.Before):
		f.Key = "is held again if it had been released"
	default:
		f.Key = "is not released by this correction"
	}
	return f
}

// Differences lists the values in which any of the contradictions differs from earlier evidence.
func Differences(all ...events.Contradicted) (names []string) {
	for _, d := range []events.Difference{events.DiffersInOutcome, events.DiffersInProviderRef, events.DiffersInCost} {
		if slices.ContainsFunc(all, func(c events.Contradicted) bool {
			// Before log format 4, only the outcome could differ.
			return slices.Contains(c.Differs, d) || len(c.Differs) == 0 && d == events.DiffersInOutcome
		}) {
			names = append(names, string(d))
		}
	}
	return names
}

// describeDifferences formats [Differences], as in "outcome and provider reference".
func describeDifferences(all ...events.Contradicted) string {
	return strings.Replace(strings.Join(Differences(all...), " and "), string(events.DiffersInProviderRef), "provider reference", 1)
}

// Contradiction describes what later evidence stated and what differs, as in "succeeded, reference
// ch_2; differs in outcome". It omits amounts, so that the caller can format them.
func Contradiction(c *events.Contradicted) string {
	text := describeOutcome(c.Outcome, c.Means)
	if c.ProviderRef != "" {
		text += ", reference " + c.ProviderRef
	}
	return text + "; differs in " + describeDifferences(*c)
}

// describeLaterEvents returns a suffix for an effect's state that names what was recorded after the
// effect ended.
func describeLaterEvents(x *wire.Effect) (text string) {
	if len(x.Contradicted) > 0 {
		text = ", contradicted in " + describeDifferences(x.Contradicted...)
		if x.ContradictionsOpen > 0 {
			text += " (open)"
		} else if x.Advice != "" { // a node before 0.4.0 does not close contradictions
			text += " (closed)"
		}
	} else if x.StepInDoubt {
		text = ", step in doubt"
	}
	if len(x.Corrections) > 0 {
		text += ", corrected"
	}
	if x.Returned != nil {
		text += ", returned"
	}
	if x.Undone {
		text += ", undone"
	}
	if slices.ContainsFunc(x.Deferred, events.EvidenceDeferred.IsReturn) {
		text += ", return reported"
	} else if len(x.Deferred) > 0 {
		text += ", outcome reported"
	}
	if x.Unapplied != nil {
		text += ", evidence not applied"
	}
	if x.StepEnded != nil {
		text += ", step ended"
	}
	return text
}
