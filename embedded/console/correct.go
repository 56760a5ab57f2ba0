package console

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// handleCorrect shows an effect's old and new cost with the statement to sign. Once the operator
// has signed, it corrects the effect.
func (v *userRequest) handleCorrect() {
	x, cost := v.loadReviewedEffect(wire.EffectCorrect)
	if x == nil {
		return
	}
	form := v.r.PostForm
	r := wire.CorrectRequest{EffectID: x.EffectID, Cost: addAmounts(nil, cost), ReleaseKey: form.Has("release_key"), Evidence: parseEvidence(form)}
	switch {
	case form.Has("sure"):
		assertion := parseWebAuthn(v.r)
		r.Statement, r.WebAuthn, r.UnchangedSince = form.Get("statement"), &assertion, form.Get(reviewedField)
		v.submitReviewed(x.EffectID, wire.EffectCorrect, r)
	case !isCorrectable(x):
		v.rejectForm(x.EffectID, "only a settled effect that has not been collected can be corrected")
	case len(r.Cost) == 0 && len(costUnits(x)) > 0:
		v.rejectForm(x.EffectID, "enter the new cost")
	default:
		v.showPage("correct", page{Title: "Correct the cost", Here: "/effects", Body: v.reviewCorrection(x, r)})
	}
}

func (v *userRequest) reviewCorrection(x *wire.Effect, r wire.CorrectRequest) review {
	p := v.newReview(x, "correct", words.ForecastCorrection(x, r.Cost, r.ReleaseKey))
	p.Statement = policy.Correction{V: events.Format, LedgerID: v.state().Head().LedgerID, EffectID: x.EffectID, BindingDigest: x.BindingDigest,
		Cost: r.Cost, EvidenceSHA256: events.DigestBytes(r.Evidence), Number: len(x.Corrections) + 1, ReleaseKey: r.ReleaseKey,
		Operator: v.caller().Actor(), IssuedAt: v.wallNow(), Nonce: newNonce()}.Text()
	p.Command = "effectd correct " + string(x.EffectID) + v.formatCostFlags(r.Cost)
	if r.ReleaseKey {
		p.Command += " --release-key"
	}
	return p
}

// isCorrectable reports whether an effect is settled and has not been collected.
func isCorrectable(x *wire.Effect) bool { return x.State == wire.StateSettled && !isCollected(x) }
