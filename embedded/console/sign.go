package console

import (
	"crypto/rand"
	"encoding/base64"
	"net/url"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// signPage shows everything that one passkey signature covers.
type signPage struct {
	approvalsPage
	Deny      bool
	Stated    []wire.Stated // one statement per effect
	Statement string        // the statement to be signed
	Skipped   int           // number of selected effects that are no longer pending
}

// sign serves the signing page. Nothing on it is truncated, so the signer sees all signed data.
func (v *visit) sign() {
	q := v.r.URL.Query()
	body := signPage{Deny: q.Get("do") == "deny"}
	ids := q["effect"]
	if len(ids) == 0 || len(ids) > events.MaxBatch || !v.may(wire.PermitApprove) || v.past != nil {
		v.redirect("/approvals")
		return
	}
	for _, id := range ids {
		list, refusal := call[*wire.PendingList](v, wire.PermitPending, wire.PendingRequest{EffectID: events.EffectID(id)})
		if refusal != nil {
			v.refuse(refusal)
			return
		}
		if len(list.Pending) == 0 {
			body.Skipped++
			continue
		}
		x := list.Pending[0]
		text := x.Statement
		if body.Deny {
			text = x.DenyStatement
		}
		body.Items, body.Stated = append(body.Items, x), append(body.Stated, wire.Stated{EffectID: x.EffectID, Statement: text})
	}
	if len(body.Items) > 0 {
		var err error
		if body.Statement, err = v.statement(&body); err != nil {
			v.refuse(wire.NewError(wire.LedgerUnavailable, "cannot sign, because the console cannot parse the ledger's approval statement: "+err.Error()))
			return
		}
	}
	body.Denied = v.denials(body.Items)
	v.show("sign", page{Title: body.Verb(), Here: "/approvals", Body: body})
}

// statement returns the statement to sign, with a fresh nonce. For several effects it is a batch
// statement that lists the digests of their statements.
func (v *visit) statement(p *signPage) (string, error) {
	nonce := newNonce()
	if len(p.Stated) == 1 {
		one, err := policy.ParseStatement(p.Stated[0].Statement)
		one.Nonce = nonce
		return one.Text(), err
	}
	b := policy.Batch{V: policy.BatchVersion, LedgerID: v.state().Head().LedgerID, Approver: v.caller().Actor(), Decision: policy.DecisionApprove, IssuedAt: v.node.Now(), Nonce: nonce}
	if p.Deny {
		b.Decision = policy.DecisionDeny
	}
	for _, s := range p.Stated {
		b.Statements = append(b.Statements, events.DigestBytes([]byte(s.Statement)))
	}
	return b.Text(), nil
}

// newNonce returns 32 random bytes in base64.
func newNonce() string {
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	return base64.RawURLEncoding.EncodeToString(random[:])
}

// maxDenials is the number of recent denials to search.
const maxDenials = 500

// denials maps each pending effect to the most recently denied effect with the same payload.
func (v *visit) denials(of []wire.Pending) map[events.EffectID]*wire.Effect {
	r := wire.ListRequest{State: string(wire.StateRefused), Limit: maxDenials}
	r.Reason = events.ReasonApprovalDenied
	list, refusal := call[*wire.List[*wire.Effect]](v, wire.EffectList, r)
	if refusal != nil || len(of) == 0 { // a user who cannot list denials decides without them
		return nil
	}
	payload := func(id events.EffectID) string {
		if e := v.state().Effect(id); e != nil {
			return string(e.Prepared.Binding.Operation) + " " + string(e.Prepared.Binding.PayloadSHA256)
		}
		return ""
	}
	newest := map[string]*wire.Effect{}
	for _, x := range list.Items {
		if key := payload(x.EffectID); key != "" && newest[key] == nil {
			newest[key] = x
		}
	}
	out := map[events.EffectID]*wire.Effect{}
	for _, x := range of {
		if was := newest[payload(x.EffectID)]; was != nil {
			out[x.EffectID] = was
		}
	}
	return out
}

// submitSigned submits an approval or denial that was signed with a passkey.
func (v *visit) submitSigned() {
	form := v.r.PostForm
	assertion := parseWebAuthn(v.r)
	r := wire.ApprovalRequest{Statement: form.Get("statement"), WebAuthn: &assertion}
	verb, label := wire.PermitApprove, "Approve"
	if form.Get("do") == "deny" {
		verb, label = wire.PermitDeny, "Deny"
		r.Reason = strings.TrimSpace(form.Get("reason"))
	}
	ids, texts := form["effect"], form["stated"]
	if len(ids) != len(texts) || len(ids) == 0 {
		v.refuse(wire.NewError(wire.InvalidRequest, "the form is incomplete; reload the page"))
		return
	}
	if len(ids) == 1 {
		r.EffectID = events.EffectID(ids[0])
		x, refusal := call[*wire.Effect](v, verb, r)
		if refusal != nil {
			v.session.setNotice(&notice{Text: policy.Legible(refusal.Error())})
		} else {
			v.session.setNotice(&notice{Good: true, Text: policy.Legible(describeResult(&action{Verb: verb}, x))})
		}
		v.redirect("/effects/" + url.PathEscape(ids[0]))
		return
	}
	stated := make([]wire.Stated, len(ids))
	for i := range ids {
		stated[i] = wire.Stated{EffectID: events.EffectID(ids[i]), Statement: texts[i]}
	}
	r.Effects = &stated
	all, refusal := call[*wire.Decisions](v, verb, r)
	if refusal != nil {
		v.refuse(refusal)
		return
	}
	body := actPage{action: &action{Label: label}}
	for i, x := range all.Items {
		e := actionResult{x.Effect, x.Error}
		if e.Effect == nil {
			e.Effect = &wire.Effect{EffectID: stated[i].EffectID}
		}
		if e.Refusal == nil {
			body.Done++
		}
		body.Results = append(body.Results, e)
	}
	v.show("act", page{Title: label, Here: "/approvals", Body: body})
}

// Verb returns the label of the button.
func (p signPage) Verb() string {
	if p.Deny {
		return "Deny"
	}
	return "Approve"
}

// Total returns the maximum total cost of the effects.
func (p signPage) Total() events.Amounts {
	sum := events.Amounts{}
	for _, x := range p.Items {
		for u, n := range p.Cost(x) {
			sum[u] += n
		}
	}
	return sum
}

// StatementAt returns the statement of the nth effect, for display.
func (p signPage) StatementAt(n int) events.Raw { return events.Raw(p.Stated[n].Statement) }

// RawStatement returns the statement to be signed, for display.
func (p signPage) RawStatement() events.Raw { return events.Raw(p.Statement) }
