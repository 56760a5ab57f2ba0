package console

import (
	"slices"
	"strconv"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file makes an operator see the effects that rely on a step before continuing it, because one may be a refund.

const unreviewedReliance = "an effect that relies on the step has been sent, and may have been a refund; open the step, review it, " +
	"and continue it from its own page"

// A reliance is the review of the effects that rely on one step.
type reliance struct {
	By []events.EffectID
	// IsProtected is set if the step's payload can be gone, so that a retry may make no attempt.
	IsProtected bool
}

// isReliedOn reports whether a remedy overrules a reliance. r may be nil.
func isReliedOn(r *wire.Remedy) bool { return r != nil && slices.Contains(r.Risks, wire.RiskReliedOn) }

func (v *userRequest) newReliance(x *wire.Effect) *reliance {
	e := v.state().Reading().Effect(x.EffectID)
	return &reliance{By: x.ReliedOnBy, IsProtected: e != nil && e.Prepared.PayloadRef != ""}
}

// skipUnreviewedReliances omits the steps with a relying effect that the confirmation did not show. The position of
// the review does not cover that, because the claim of such an effect is no event of the step.
func (v *userRequest) skipUnreviewedReliances(p *backlogPage, ids []string) []string {
	s := v.state().Reading()
	return slices.DeleteFunc(ids, func(id string) bool {
		e := s.Effect(events.EffectID(id))
		if e == nil || !e.ReliedOn || !v.canSee(e) || v.formText("relying") == strconv.Itoa(len(e.ReliedOnBy)) {
			return false
		}
		v.addSkipped(p, e.ID, unreviewedReliance)
		return true
	})
}
