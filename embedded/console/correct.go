package console

import (
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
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
	r := wire.CorrectRequest{EffectID: x.EffectID, Cost: addAmounts(nil, cost), ReleaseKey: form.Has("release_key"),
		JobFinished: form.Has("job_finished"), Evidence: parseEvidence(form).Document()}
	switch isRepeat, refusal := words.CheckCorrection(x, r); {
	case form.Has("sure"):
		assertion := parseWebAuthn(v.r)
		r.Statement, r.WebAuthn, r.UnchangedSince = form.Get("statement"), &assertion, form.Get(reviewedField)
		v.submitReviewed(x.EffectID, wire.EffectCorrect, r)
	case isRepeat:
		v.returnToEffect(x.EffectID, false, alreadyRecorded+describeCharge(v.units, x))
	case refusal != nil && refusal.Code == wire.RevisionMismatch:
		v.rejectForm(x.EffectID, refusal.Message+"; to record this cost again, enter a new reference")
	case refusal != nil:
		v.rejectForm(x.EffectID, refusal.Message)
	case len(r.Cost) == 0 && len(costUnits(x)) > 0:
		v.rejectForm(x.EffectID, "enter the new cost")
	default:
		v.showPage("correct", page{Title: "Correct the cost", Here: "/effects", Body: v.reviewCorrection(x, r)})
	}
}

func (v *userRequest) reviewCorrection(x *wire.Effect, r wire.CorrectRequest) review {
	p := v.newReview(x, "correct", words.ForecastCorrectRequest(x, r))
	s := policy.NewCorrection(v.state().Head().LedgerID, v.caller().Actor(), v.wallNow(), x, r)
	s.Nonce = newNonce()
	p.Statement, p.FinishesJob, p.ReleasesKey = s.Text(), r.JobFinished, r.ReleaseKey
	p.Command = "effectd correct " + string(x.EffectID) + v.formatCostFlags(r.Cost)
	if r.ReleaseKey {
		p.Command += " --release-key"
	}
	if r.JobFinished {
		p.Command += " --job-finished"
	}
	p.Command += formatEvidenceFlags(p.Evidence)
	return p
}
