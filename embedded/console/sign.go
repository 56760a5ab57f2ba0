package console

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// signPage is the data for the signing page, which shows everything that the user is about to sign
// with a passkey.
type signPage struct {
	Items     []*approval
	Batch     *batch // nil for a single effect
	Deny      bool
	Stated    []wire.Stated // one statement per effect
	Statement string        // the statement to be signed
	Skipped   int           // number of selected effects that are no longer pending
}

// serveSigningPage serves the signing page. Nothing on it is truncated, so the signer sees all
// signed data.
func (v *userRequest) serveSigningPage() {
	q := v.r.URL.Query()
	var ids []string
	for _, id := range q["effect"] {
		if len(ids) <= events.MaxBatch && !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	if len(ids) == 0 || len(ids) > events.MaxBatch || !v.IsApprover() {
		v.redirect("/approvals")
		return
	}
	body, refusal := v.loadSignPage(ids, q.Get("do") == "deny")
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	if x := v.Visible(events.EffectID(ids[0])); len(ids) == 1 && !body.Deny && x != nil && x.Guarded {
		v.serveGuardedCall(x, body)
		return
	}
	v.showPage("sign", page{Title: body.Verb(), Here: "/approvals", Body: body})
}

// loadSignPage returns the statements and details of those effects that still await the user's
// decision.
func (v *userRequest) loadSignPage(ids []string, isDenial bool) (*signPage, *wire.Error) {
	body := &signPage{Deny: isDenial}
	for _, id := range ids {
		x, refusal := v.getPending(events.EffectID(id))
		if refusal != nil {
			return nil, refusal
		}
		s := v.state()
		e := s.Effect(events.EffectID(id))
		if x == nil || e == nil || x.Signed && !body.Deny {
			body.Skipped++
			continue
		}
		if x.PayloadError != "" && !body.Deny {
			return nil, wire.NewError(wire.IllegalTransition, "effect "+id+" cannot be approved, because its payload cannot be shown: "+x.PayloadError+
				"; reload the page if the cause can be fixed; to deny the effect, open /approvals/sign?do=deny&effect="+id)
		}
		text := x.Statement
		if body.Deny {
			text = x.DenyStatement
		}
		view := s.View(e, v.now())
		body.Items = append(body.Items, &approval{Effect: view, Pending: x, Call: v.newToolCall(view, x.Shown()), Holders: v.keyHolders(x)})
		body.Stated = append(body.Stated, wire.Stated{EffectID: x.EffectID, Statement: text})
	}
	if len(body.Items) > 0 {
		var err error
		if body.Statement, err = v.buildStatement(body); err != nil {
			return nil, wire.NewError(wire.LedgerUnavailable, "cannot sign, because the console cannot parse the ledger's approval statement: "+err.Error())
		}
	}
	v.addDetails(body.Items)
	if !body.Deny {
		v.forecastShortfalls(body.Items, v.stalledOperations())
	}
	if len(body.Items) > 1 {
		body.Batch = v.newBatch(body.Items)
	}
	return body, nil
}

// getPending returns the user's view of an effect with its protected payload, or nil if it is not pending.
func (v *userRequest) getPending(id events.EffectID) (*wire.Pending, *wire.Error) {
	list, refusal := call[*wire.PendingList](v, wire.PermitPending, wire.PendingRequest{EffectID: id})
	if refusal != nil || len(list.Pending) == 0 {
		return nil, refusal
	}
	return &list.Pending[0], nil
}

// buildStatement returns the statement to sign, with a fresh nonce. For several effects, it returns
// a batch statement that lists the digests of the individual statements.
func (v *userRequest) buildStatement(p *signPage) (string, error) {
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

// submitSignedDecision submits an approval or denial that was signed with a passkey.
func (v *userRequest) submitSignedDecision() {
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
		v.renderRefusal(wire.NewError(wire.InvalidRequest, "the form is incomplete; reload the page"))
		return
	}
	if len(ids) == 1 {
		r.EffectID = events.EffectID(ids[0])
		x, refusal := call[*wire.Effect](v, verb, r)
		if v.returnToInbox(verb, []actionResult{{Effect: x, Refusal: refusal}}) {
			return
		}
		v.session.setNotice(v.newDecisionNotice(verb, x, refusal))
		if e := v.state().Effect(r.EffectID); e != nil && v.canSee(e) {
			v.redirect("/effects/" + url.PathEscape(ids[0]))
		} else {
			// The policy can allow an approver to sign for an effect that they are not allowed to
			// view.
			v.redirect("/approvals")
		}
		return
	}
	stated := make([]wire.Stated, len(ids))
	for i := range ids {
		stated[i] = wire.Stated{EffectID: events.EffectID(ids[i]), Statement: texts[i]}
	}
	r.Effects = &stated
	all, refusal := call[*wire.Decisions](v, verb, r)
	if refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	results := make([]actionResult, len(all.Items))
	for i, x := range all.Items {
		results[i] = actionResult{Effect: cmp.Or(x.Effect, &wire.Effect{EffectID: stated[i].EffectID}), Refusal: x.Error}
	}
	if v.returnToInbox(verb, results) {
		return
	}
	v.awaitSends(results)
	body := newResultsPage(label, verb, results)
	body.Next = v.nextApproval()
	v.showPage("results", page{Title: label, Here: "/approvals", Body: body})
}

// newDecisionNotice returns the flash message that reports the result of approving or denying a
// single effect.
func (v *userRequest) newDecisionNotice(verb wire.Verb, x *wire.Effect, refusal *wire.Error) *notice {
	if refusal != nil {
		return &notice{Text: describeRefusal(v.units, refusal)}
	}
	result := []actionResult{{Effect: x}}
	v.awaitSends(result)
	is := newVerdict(verb, result[0].Effect, nil)
	text := "Done: " + is.Words + "."
	switch x := result[0].Effect; {
	case x.State == wire.StatePrepared && x.Permit != nil && x.Permit.Approvals != nil:
		text = fmt.Sprintf("Signed: %d of %d approvals. Nothing will be sent until the remaining approvers have signed.", len(*x.Permit.Approvals), x.Permit.Needed)
	case !is.IsGood:
		text = "Your approval was recorded. Result: " + is.Words + "."
	}
	if x := result[0].Effect; verb == wire.PermitApprove && isAwaitingSend(x) {
		text += " It expires unless it is sent within " + words.ApproxDuration(max(0, x.ExpiresAt.Sub(v.now()))) + "."
	}
	return &notice{Good: is.IsGood, Text: text, Next: v.nextApproval()}
}

// HasCorrectable reports whether any item is not a guarded call, which its agent cannot correct.
func (p signPage) HasCorrectable() bool {
	return slices.ContainsFunc(p.Items, func(a *approval) bool { return !a.Pending.Guarded })
}

// Verb returns the label of the submit button, either "Approve" or "Deny".
func (p signPage) Verb() string {
	if p.Deny {
		return "Deny"
	}
	return "Approve"
}

// Count returns the number of effects with its noun.
func (p signPage) Count() string {
	if slices.ContainsFunc(p.Items, func(a *approval) bool { return a.Call == nil }) {
		return words.Count(len(p.Items), "effect", "effects")
	}
	return words.Count(len(p.Items), "tool call", "tool calls")
}

// Total returns the maximum total cost of the effects.
func (p signPage) Total() (sum events.Amounts) {
	for _, a := range p.Items {
		sum = addAmounts(sum, a.MaxCost)
	}
	return sum
}

// Uncovered returns the effects that would not be sent now, even if they were approved.
func (p signPage) Uncovered() *effectGroup {
	g := &effectGroup{}
	for _, a := range p.Items {
		if a.Shortfall != "" {
			g.add(a.Effect)
		}
	}
	return g
}

// Lifting returns the number of effects for which an approval would override a safeguard, such as
// the check for duplicates or a soft limit.
func (p signPage) Lifting() (n int) {
	for _, a := range p.Items {
		if a.Pending.Duplicate != nil || a.Pending.Lifts != nil {
			n++
		}
	}
	return n
}

// Deceptive returns the number of effects whose request has a word that can be mistaken for another.
func (p signPage) Deceptive() (n int) {
	for _, a := range p.Items {
		if a.Lookalikes() != nil {
			n++
		}
	}
	return n
}

// A signCard is one effect that has a card of its own on the signing page.
type signCard struct {
	Item *approval
	Page signPage
}

// Card returns the data of a's card.
func (p signPage) Card(a *approval) signCard { return signCard{a, p} }

// Opposite returns the URL of the page that makes the opposite decision on the same effects.
func (p signPage) Opposite() string {
	q := url.Values{"do": {"deny"}}
	if p.Deny {
		q.Set("do", "approve")
	}
	for _, a := range p.Items {
		q.Add("effect", string(a.EffectID))
	}
	return "/approvals/sign?" + q.Encode()
}

// StatementAt returns the statement of the nth effect, for display.
func (p signPage) StatementAt(n int) events.Raw { return events.Raw(p.Stated[n].Statement) }

// RawStatement returns the statement to be signed, for display.
func (p signPage) RawStatement() events.Raw { return events.Raw(p.Statement) }
