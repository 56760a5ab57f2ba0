package console

import (
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An action is a change that a form can request without a signature.
type action struct {
	Name        string // value of the form's "do" field
	Label       string // button text
	Verb        wire.Verb
	NeedsReason bool // the action requires a reason
	Description string
	request     func(events.EffectID, url.Values) any
	appliesTo   func(*wire.Effect) bool
}

func withReason(id events.EffectID, form url.Values) any {
	return wire.EffectReasonRequest{EffectID: id, Reason: strings.TrimSpace(form.Get("reason"))}
}

func isUnknown(x *wire.Effect) bool { return x.State == wire.StateUnknown }

func isUnsent(x *wire.Effect) bool {
	return x.State == wire.StatePrepared || x.State == wire.StatePermitted || x.State == wire.StateAdmitted
}

var actions = []action{
	{Name: "reconcile", Label: "Query the service", Verb: wire.EffectReconcile, Description: "Queries the service once for the outcome of " +
		"each effect. Nothing is resent.", appliesTo: isUnknown,
		request: func(id events.EffectID, _ url.Values) any { return wire.ReconcileRequest{EffectID: id} }},
	{Name: "resubmit", Label: "Resend with the same key", Verb: wire.EffectReconcile, Description: "The contract guarantees that the service " +
		"acts only once per key, even if it receives the request twice.", appliesTo: isUnknown,
		request: func(id events.EffectID, _ url.Values) any {
			return wire.ReconcileRequest{EffectID: id, Method: events.MethodResubmitSameKey}
		}},
	{Name: "acknowledge", Label: "Accept the risk", Verb: wire.EffectAcknowledge, NeedsReason: true, Description: "Accepting the risk proves nothing: each " +
		"effect stays unknown, and its budget stays reserved.", appliesTo: isUnknown, request: withReason},
	{Name: "settle", Label: "Record the outcome", Verb: wire.EffectSettle, appliesTo: isUnknown, request: settleRequest},
	{Name: "revoke", Label: "Revoke", Verb: wire.PermitRevoke, NeedsReason: true, Description: "Each effect is permanently canceled and " +
		"never sent. Its producer can see your reason.", appliesTo: isUnsent, request: withReason},
	{Name: "withdraw", Label: "Withdraw", Verb: wire.EffectWithdraw, NeedsReason: true, Description: "Each effect is permanently canceled and never sent.", appliesTo: isUnsent, request: withReason},
}

// settleRequest builds a request to settle an effect with the operator's outcome and evidence.
func settleRequest(id events.EffectID, form url.Values) any {
	return wire.SettleRequest{EffectID: id, Outcome: events.Outcome(form.Get("outcome")), Evidence: parseEvidence(form)}
}

// parseEvidence builds the evidence document from a form.
func parseEvidence(form url.Values) events.Raw {
	return events.CanonicalOf(map[string]string{"source": strings.TrimSpace(form.Get("source")), "reference": strings.TrimSpace(form.Get("reference")), "who": form.Get("who")})
}

// findAction returns the named action, or nil if it does not exist or the user's role lacks it.
func (v *visit) findAction(name string) *action {
	i := slices.IndexFunc(actions, func(d action) bool { return d.Name == name && v.may(d.Verb) })
	if i < 0 {
		return nil
	}
	return &actions[i]
}

// Actions returns the actions that the user may apply to effects in the same state as x.
func (p *page) Actions(x *wire.Effect) (all []action) {
	for _, d := range actions {
		unqueryable := d.Name == "reconcile" && x.Operation != "" && !p.supports(x)["query"]
		if d.Name != "resubmit" && d.Name != "settle" && p.may(d.Verb) && d.appliesTo(x) && p.past == nil && !unqueryable {
			all = append(all, d)
		}
	}
	return all
}

// CanReconcile reports whether the user may query services about unknown effects.
func (p *page) CanReconcile() bool { return p.past == nil && p.may(wire.EffectReconcile) }

// Limits of a bulk action.
const (
	maxBulkEffects  = 500
	bulkConcurrency = 8
	bulkTimeout     = time.Minute // no new request starts after this
)

// actPage is the confirmation page of a bulk action, and afterwards its result page.
type actPage struct {
	*action
	Form    url.Values
	Items   []*wire.Effect
	Held    events.Amounts
	More    bool // the selection exceeded maxBulkEffects
	Results []actionResult
	Done    int
}

// An actionResult is the result of a bulk action for one effect.
type actionResult struct {
	*wire.Effect
	Refusal *wire.Error
}

// act applies an action to a single effect immediately. A bulk action is confirmed first.
func (v *visit) act() {
	form := v.r.PostForm
	d := v.findAction(form.Get("do"))
	if d == nil {
		v.refuse(wire.NewError(wire.Forbidden, "the "+string(v.user.Role)+" role is not allowed to perform this action"))
		return
	}
	ids := form["effect"]
	if len(ids) == 1 && form.Get("sure") == "" && form.Get("all") == "" {
		v.actOn(d, events.EffectID(ids[0]), form)
		return
	}
	body := actPage{action: d, Form: form, Held: events.Amounts{}}
	if refusal := v.loadSelection(&body); refusal != nil {
		v.refuse(refusal)
		return
	}
	if form.Get("sure") != "" {
		body.Results = v.actOnAll(d, body.Items, form)
		for _, e := range body.Results {
			if e.Refusal == nil && !d.appliesTo(e.Effect) || d.Name == "acknowledge" && e.Refusal == nil {
				body.Done++
			}
		}
	}
	v.show("act", page{Title: d.Label, Here: "/effects", Body: body})
}

// actOn applies an action to one effect and redirects to the effect's page.
func (v *visit) actOn(d *action, id events.EffectID, form url.Values) {
	x, refusal := call[*wire.Effect](v, d.Verb, d.request(id, form))
	if refusal != nil {
		v.session.setNotice(&notice{Text: policy.Legible(refusal.Error())})
	} else {
		v.session.setNotice(&notice{Good: x.State != wire.StateUnknown || d.Name == "acknowledge", Text: policy.Legible(describeResult(d, x))})
	}
	v.redirect("/effects/" + url.PathEscape(string(id)))
}

// describeResult returns the notice to show after an action.
func describeResult(d *action, x *wire.Effect) string {
	if n := len(x.Attempts); d.Verb == wire.EffectReconcile && x.State == wire.StateUnknown && n > 0 {
		return "The outcome is still unknown: " + words.Attempt(&x.Attempts[n-1], string(x.Attempts[n-1].Result)) + "."
	}
	return "Done: " + words.State(x) + "."
}

// loadSelection loads into p the effects that the form lists or, if "all" is set, the effects that
// currently match its filter.
func (v *visit) loadSelection(p *actPage) *wire.Error {
	take := func(x *wire.Effect) {
		if !p.appliesTo(x) {
			return
		}
		if len(p.Items) == maxBulkEffects {
			p.More = true
			return
		}
		p.Items = append(p.Items, x)
		for u, n := range displayCost(x) {
			p.Held[u] += n
		}
	}
	if p.Form.Get("all") == "" {
		for _, id := range p.Form["effect"] {
			x, refusal := call[*wire.Effect](v, wire.EffectGet, wire.GetRequest{EffectID: events.EffectID(id)})
			if refusal != nil {
				return refusal
			}
			take(x)
		}
		return nil
	}
	r := parseFilter(p.Form)
	r.Reason = events.Reason(p.Form.Get("seen")) // the "reason" field is the reason for the action
	for !p.More {
		r.Limit = maxBulkEffects
		list, refusal := v.list(r)
		if refusal != nil {
			return refusal
		}
		for _, x := range list.Items {
			take(x)
		}
		if r.Cursor = list.Cursor; r.Cursor == "" {
			break
		}
	}
	return nil
}

// actOnAll applies an action to each effect, with bounded concurrency.
func (v *visit) actOnAll(d *action, items []*wire.Effect, form url.Values) []actionResult {
	results := make([]actionResult, len(items))
	began := time.Now()
	sem := make(chan struct{}, bulkConcurrency)
	var all sync.WaitGroup
	for i, x := range items {
		sem <- struct{}{}
		if time.Since(began) > bulkTimeout {
			<-sem
			results[i] = actionResult{x, wire.NewError(wire.WaitTimeout, "not attempted because the bulk action ran out of time; try again")}
			continue
		}
		all.Go(func() {
			defer func() { <-sem }()
			updated, refusal := call[*wire.Effect](v, d.Verb, d.request(x.EffectID, form))
			if refusal != nil {
				updated = x
			}
			results[i] = actionResult{updated, refusal}
		})
	}
	all.Wait()
	return results
}
