package console

import (
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// settlePage is the review of an operator's settlement.
type settlePage struct {
	review
	Request wire.SettleRequest
}

// handleSettle shows what recording an outcome will charge and what happens to the business key.
// Once the operator has confirmed, it settles the effect.
func (v *userRequest) handleSettle() {
	x, cost := v.loadReviewedEffect(wire.EffectSettle)
	if x == nil {
		return
	}
	form := v.r.PostForm
	r := wire.SettleRequest{EffectID: x.EffectID, Outcome: events.Outcome(form.Get("outcome")), Cost: cost,
		ProviderRef: strings.TrimSpace(form.Get("provider_ref")), Evidence: parseEvidence(form).Document()}
	switch lacking, omitted := v.lackingEvidence(x, r), x.CheckOmittedCost(r.Outcome, cost); {
	case form.Has("sure"):
		if assertion := parseWebAuthn(v.r); assertion.Signature != "" {
			r.Statement, r.WebAuthn = form.Get("statement"), &assertion
		}
		r.UnchangedSince = form.Get(reviewedField)
		v.submitReviewed(x.EffectID, wire.EffectSettle, r)
	case !x.IsSettleable():
		v.rejectForm(x.EffectID, "the effect is not waiting for an outcome")
	case !slices.Contains(outcomes, r.Outcome):
		v.rejectForm(x.EffectID, "choose an outcome")
	case r.Outcome == events.OutcomeNoEffect && !words.IsFree(cost):
		v.rejectForm(x.EffectID, "leave the cost empty if nothing happened")
	case omitted != nil:
		v.rejectForm(x.EffectID, omitted.Message)
	case lacking != "":
		v.rejectForm(x.EffectID, "for a success, the operation's contract requires the evidence "+lacking)
	default:
		v.showPage("settle", page{Title: "Record the outcome", Here: "/effects", Body: v.reviewSettlement(x, r)})
	}
}

// ChargesFullFailure reports whether the effect is recorded as not having succeeded, at a cost that
// the operator has not stated.
func (p settlePage) ChargesFullFailure() bool {
	return p.Forecast.ChargesFailureInFull(p.Request)
}

func (v *userRequest) reviewSettlement(x *wire.Effect, r wire.SettleRequest) settlePage {
	p := settlePage{review: v.newReview(x, "settle", words.ForecastSettlement(walltime.Convert(v.clock(), x), r.Outcome, r.Cost)), Request: r}
	if !p.Forecast.NeedsSignature {
		return p
	}
	s := policy.NewSettlement(v.state().Head().LedgerID, v.caller().Actor(), v.wallNow(), x, r)
	s.Nonce = newNonce()
	p.Statement = s.Text()
	p.Command = "effectd settle " + string(x.EffectID) + " --outcome " + string(r.Outcome) + v.formatCostFlags(r.Cost)
	if r.ProviderRef != "" {
		p.Command += formatFlag("provider-ref", r.ProviderRef)
	}
	p.Command += formatEvidenceFlags(p.Evidence)
	return p
}

// lackingEvidence returns the first item that x's contract requires and that r lacks, or "".
func (v *userRequest) lackingEvidence(x *wire.Effect, r wire.SettleRequest) string {
	o := v.state().Operation(x.Operation, x.Version)
	if o == nil || r.Outcome != events.OutcomeSucceeded {
		return ""
	}
	return o.Contract.Lacking("", r.Evidence)
}
