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

// signPage is what one signature of a passkey decides about, whole.
type signPage struct {
	approvalsPage
	Deny      bool
	Stated    []wire.Stated // of each effect
	Statement string        // that is signed
	Gone      int           // that were chosen, and do not wait any more
}

// sign shows all that a signature would decide about. Nothing in it is cut short: who signs has
// seen it.
func (v *visit) sign() {
	q := v.r.URL.Query()
	body := signPage{Deny: q.Get("do") == "deny"}
	ids := q["effect"]
	if len(ids) == 0 || len(ids) > events.MaxBatch || !v.may(wire.PermitApprove) || v.past != nil {
		v.goTo("/approvals")
		return
	}
	for _, id := range ids {
		list, refusal := ask[*wire.PendingList](v, wire.PermitPending, wire.PendingRequest{EffectID: events.EffectID(id)})
		if refusal != nil {
			v.refuse(refusal)
			return
		}
		if len(list.Pending) == 0 {
			body.Gone++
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
			v.refuse(wire.NewError(wire.LedgerUnavailable, "the ledger offers a statement that this page does not understand, so nothing can be signed: "+err.Error()))
			return
		}
	}
	body.Denied = v.denials(body.Items)
	v.show("sign", page{Title: body.Verb(), Here: "/approvals", Body: body})
}

// statement is what is signed: that of the one effect, or one that names those of all. Its nonce is
// new.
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

// newNonce is of 32 bytes, which nobody can tell before.
func newNonce() string {
	var random [32]byte
	_, _ = rand.Read(random[:]) // it never fails
	return base64.RawURLEncoding.EncodeToString(random[:])
}

// mostDenials is how many of the newest denials are looked at.
const mostDenials = 500

// denials are, of each effect, the newest one with the same payload that an approver has denied.
func (v *visit) denials(of []wire.Pending) map[events.EffectID]*wire.Effect {
	r := wire.ListRequest{State: string(wire.StateRefused), Limit: mostDenials}
	r.Reason = events.ReasonApprovalDenied
	list, refusal := ask[*wire.List[*wire.Effect]](v, wire.EffectList, r)
	if refusal != nil || len(of) == 0 { // who may not see them decides without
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

// signed has the ledger decide by what a passkey has signed.
func (v *visit) signed() {
	form := v.r.PostForm
	by := webAuthnOf(v.r)
	r := wire.ApprovalRequest{Statement: form.Get("statement"), WebAuthn: &by}
	verb, label := wire.PermitApprove, "Approve"
	if form.Get("do") == "deny" {
		verb, label = wire.PermitDeny, "Deny"
		r.Reason = strings.TrimSpace(form.Get("reason"))
	}
	ids, texts := form["effect"], form["stated"]
	if len(ids) != len(texts) || len(ids) == 0 {
		v.refuse(wire.NewError(wire.InvalidRequest, "this form is not whole: open the page again"))
		return
	}
	if len(ids) == 1 {
		r.EffectID = events.EffectID(ids[0])
		x, refusal := ask[*wire.Effect](v, verb, r)
		if refusal != nil {
			v.session.tell(&notice{Text: policy.Legible(refusal.Error())})
		} else {
			v.session.tell(&notice{Good: true, Text: policy.Legible(became(&deed{Verb: verb}, x))})
		}
		v.goTo("/effects/" + url.PathEscape(ids[0]))
		return
	}
	several := make([]wire.Stated, len(ids))
	for i := range ids {
		several[i] = wire.Stated{EffectID: events.EffectID(ids[i]), Statement: texts[i]}
	}
	r.Effects = &several
	all, refusal := ask[*wire.Decisions](v, verb, r)
	if refusal != nil {
		v.refuse(refusal)
		return
	}
	body := actPage{deed: &deed{Label: label}}
	for i, x := range all.Items {
		e := end{x.Effect, x.Error}
		if e.Effect == nil {
			e.Effect = &wire.Effect{EffectID: several[i].EffectID}
		}
		if e.Refusal == nil {
			body.Done++
		}
		body.Ends = append(body.Ends, e)
	}
	v.show("act", page{Title: label, Here: "/approvals", Body: body})
}

// Verb is what the button does.
func (p signPage) Verb() string {
	if p.Deny {
		return "Deny"
	}
	return "Approve"
}

// Total is what the effects cost at most.
func (p signPage) Total() events.Amounts {
	sum := events.Amounts{}
	for _, x := range p.Items {
		for u, n := range p.Cost(x) {
			sum[u] += n
		}
	}
	return sum
}

// Of is the statement about the n-th effect, to be read.
func (p signPage) Of(n int) events.Raw { return events.Raw(p.Stated[n].Statement) }

// Exactly is what is signed, to be read.
func (p signPage) Exactly() events.Raw { return events.Raw(p.Statement) }
