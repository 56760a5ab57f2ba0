package console

import (
	"net/url"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// noEffectPage is the page on which an operator reviews a `no_effect` settlement before signing it.
type noEffectPage struct {
	*wire.Effect
	Form      url.Values
	Evidence  events.Raw
	Statement string
}

// RawStatement returns the statement to be signed, for display.
func (p noEffectPage) RawStatement() events.Raw { return events.Raw(p.Statement) }

// settleNoEffect shows the statement that an operator must sign to settle an effect as `no_effect`.
// If the form already includes a signature, it settles the effect instead.
func (v *userRequest) settleNoEffect() {
	id, form := events.EffectID(v.r.PathValue("id")), v.r.PostForm
	r := wire.SettleRequest{EffectID: id, Outcome: events.OutcomeNoEffect, Evidence: parseEvidence(form), Statement: form.Get("statement")}
	if strings.TrimSpace(form.Get("source")) == "" || strings.TrimSpace(form.Get("reference")) == "" {
		v.session.setNotice(&notice{Text: "Enter both a source and a reference for your evidence that the effect did not happen."})
		v.redirect("/effects/" + url.PathEscape(string(id)))
		return
	}
	if assertion := parseWebAuthn(v.r); assertion.Signature != "" {
		r.WebAuthn = &assertion
		x, refusal := call[*wire.Effect](v, wire.EffectSettle, r)
		if refusal != nil {
			v.session.setNotice(&notice{Text: policy.Legible(refusal.Error())})
		} else {
			v.session.setNotice(&notice{Good: true, Text: policy.Legible(describeResult(&action{Verb: wire.EffectSettle}, x))})
		}
		v.redirect("/effects/" + url.PathEscape(string(id)))
		return
	}
	x, refusal := v.getEffect(id)
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	s := policy.Settlement{V: events.Format, LedgerID: v.state().Head().LedgerID, EffectID: x.EffectID, BindingDigest: x.BindingDigest, Outcome: r.Outcome,
		EvidenceSHA256: events.DigestBytes(r.Evidence), Operator: v.caller().Actor(), IssuedAt: v.node.Now(), Nonce: newNonce()}
	v.showPage("noeffect", page{Title: "Nothing happened", Here: "/effects", Body: noEffectPage{Effect: x, Form: form, Evidence: r.Evidence, Statement: s.Text()}})
}
