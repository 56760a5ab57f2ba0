package words

import (
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the words for an action that came back, and for the reports of that which the ledger could not apply.

// IfItCameBack tells an operator how to record a return that the ledger has not applied.
const IfItCameBack = "if the service's records show that the whole action came back, and that no other one stands, " +
	"correct the cost to the fee that the service kept, or to 0, and release the key"

// DeferredReport states what the evidence that waits for an operator shows. A return matters most.
func DeferredReport(all []events.EvidenceDeferred) string {
	return "the service has reported " + nameDeferred(all)
}

func nameDeferred(all []events.EvidenceDeferred) string {
	switch {
	case slices.ContainsFunc(all, events.EvidenceDeferred.IsReturn):
		return "a return"
	case hasSetback(all):
		return "an outcome other than a success"
	}
	return "a success"
}

func hasSetback(all []events.EvidenceDeferred) bool {
	return slices.ContainsFunc(all, func(d events.EvidenceDeferred) bool { return d.Outcome != events.OutcomeSucceeded })
}

// KeyReport describes the webhook that was logged under the key of an effect from a gap, or returns "".
func KeyReport(x *wire.Effect) string {
	if x.KeyReported == "" {
		return ""
	}
	return "an earlier webhook for its key may have reported the outcome " + string(x.KeyReported)
}

// Setback describes the evidence against the success of an unknown effect, or returns "".
func Setback(x *wire.Effect) string {
	if hasSetback(x.Deferred) {
		return DeferredReport(x.Deferred)
	}
	return KeyReport(x)
}

// FromGap describes the origin of an effect that stands for a send in a gap, or returns "".
func FromGap(x *wire.Effect) string {
	if x.FromGap == nil {
		return ""
	}
	return joinClauses("it repeats a request whose key is listed as already sent, and the values that were sent may differ", KeyReport(x))
}

func joinClauses(first, second string) string { return strings.TrimSuffix(first+"; "+second, "; ") }

// cautionOnDeferred tells an operator who settles an effect what becomes of its deferred evidence.
func cautionOnDeferred(all []events.EvidenceDeferred) string {
	text := DeferredReport(all) + ", which is applied after this outcome: it "
	if !slices.ContainsFunc(all, events.EvidenceDeferred.IsReturn) {
		return text + "raises an alarm if it differs"
	}
	return text + "undoes a success that it fits, and otherwise raises an alarm; " + IfItCameBack + " instead"
}

// Return describes a return, as in "by webhook, provider reference po_1, fee USD 3.00".
func (u Units) Return(r *wire.Return) string {
	return joinNonEmpty("by "+r.Evidence.Source, describeReference(r.ProviderRef), u.describeFee(r.Cost))
}

func (u Units) describeFee(kept events.Amounts) string {
	if IsFree(kept) {
		return "no fee"
	}
	return "fee " + u.FormatCost(kept)
}

// Deferred describes evidence that waits for an operator, and why it has settled nothing.
func (u Units) Deferred(d *events.EvidenceDeferred) string {
	return joinNonEmpty(describeOutcome(d.Outcome, d.Means)+" by "+d.Evidence.Source, describeReference(d.ProviderRef),
		u.describeAmounts("stated cost", d.StatedCost), "not applied, because "+d.Why)
}

// UnappliedCause explains why evidence could not be applied, in a clause that can follow "because".
func UnappliedCause(c events.UnappliedCause) string {
	switch c {
	case events.UnappliedShredded:
		return "the payload was shredded"
	case events.UnappliedNoReturnRule:
		return "it may report a return, for which the effect's version of the operation has no usable rule"
	}
	return "the effect was collected"
}

// IsReturn reports whether a contradiction is a return that has freed nothing.
func IsReturn(c events.Contradicted) bool { return c.Outcome == events.OutcomeReturned }

// nameReleaser names who has released the key of x. The view of a collected effect does not tell.
func nameReleaser(x *wire.Effect) string {
	isByOperator := slices.ContainsFunc(x.Corrections, func(c wire.Correction) bool { return c.ReleaseKey })
	switch {
	case isByOperator && x.Returned == nil:
		return "an operator"
	case !isByOperator && x.Returned != nil:
		return "a return"
	}
	return "a return or an operator"
}

// exceeds reports whether a is more than b in any unit.
func exceeds(a, b events.Amounts) bool {
	return slices.ContainsFunc(slices.Collect(maps.Keys(a)), func(u events.Unit) bool { return a[u] > b[u] })
}
