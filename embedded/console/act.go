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

// deed is a change that a page asks for. None of them needs a signature.
type deed struct {
	Name    string // as the form names it
	Label   string // of the button
	Verb    wire.Verb
	Reasons bool // it wants a reason
	Means   string
	request func(events.EffectID, url.Values) any
	fits    func(*wire.Effect) bool
}

func withReason(id events.EffectID, form url.Values) any {
	return wire.EffectReasonRequest{EffectID: id, Reason: strings.TrimSpace(form.Get("reason"))}
}

func isUnknown(x *wire.Effect) bool { return x.State == wire.StateUnknown }

func isUnsent(x *wire.Effect) bool {
	return x.State == wire.StatePrepared || x.State == wire.StatePermitted || x.State == wire.StateAdmitted
}

var deeds = []deed{
	{Name: "reconcile", Label: "Ask the service", Verb: wire.EffectReconcile, Means: "The service is asked once what became of each. Nothing is sent again.", fits: isUnknown,
		request: func(id events.EffectID, _ url.Values) any { return wire.ReconcileRequest{EffectID: id} }},
	{Name: "resubmit", Label: "Send again under the same key", Verb: wire.EffectReconcile, Means: "The contract says that the service acts once for a key, also when it is asked twice.", fits: isUnknown,
		request: func(id events.EffectID, _ url.Values) any {
			return wire.ReconcileRequest{EffectID: id, Method: events.MethodResubmitSameKey}
		}},
	{Name: "acknowledge", Label: "Accept the risk", Verb: wire.EffectAcknowledge, Reasons: true, Means: "It proves nothing: each stays unknown, and its budget held.", fits: isUnknown, request: withReason},
	{Name: "settle", Label: "State the outcome", Verb: wire.EffectSettle, fits: isUnknown, request: stated},
	{Name: "revoke", Label: "Revoke", Verb: wire.PermitRevoke, Reasons: true, Means: "Each ends without being sent, for good. Who asked is told the reason.", fits: isUnsent, request: withReason},
	{Name: "withdraw", Label: "Withdraw", Verb: wire.EffectWithdraw, Reasons: true, Means: "Each ends without being sent, for good.", fits: isUnsent, request: withReason},
}

// stated is an outcome that an operator has found out, and where.
func stated(id events.EffectID, form url.Values) any {
	return wire.SettleRequest{EffectID: id, Outcome: events.Outcome(form.Get("outcome")), Evidence: evidenceIn(form)}
}

// evidenceIn is the document that a form makes.
func evidenceIn(form url.Values) events.Raw {
	return events.CanonicalOf(map[string]string{"source": strings.TrimSpace(form.Get("source")), "reference": strings.TrimSpace(form.Get("reference")), "who": form.Get("who")})
}

// deedNamed is the deed of a form; nil if there is none of that name, or the user's role has it
// not.
func (v *visit) deedNamed(name string) *deed {
	i := slices.IndexFunc(deeds, func(d deed) bool { return d.Name == name && v.may(d.Verb) })
	if i < 0 {
		return nil
	}
	return &deeds[i]
}

// Deeds are what the user may ask for about effects like one.
func (p *page) Deeds(x *wire.Effect) (all []deed) {
	for _, d := range deeds {
		mute := d.Name == "reconcile" && x.Operation != "" && !p.supports(x)["query"]
		if d.Name != "resubmit" && d.Name != "settle" && p.may(d.Verb) && d.fits(x) && p.past == nil && !mute {
			all = append(all, d)
		}
	}
	return all
}

// AsksServices reports whether the user may have services asked about what is unknown.
func (p *page) AsksServices() bool { return p.past == nil && p.may(wire.EffectReconcile) }

// Bounds of what is done at once.
const (
	mostAtOnce = 500
	atOnce     = 8
	longestAct = time.Minute // then no further one is begun
)

// actPage asks whether something is to be done to many effects, and then says what became of each.
type actPage struct {
	*deed
	Form  url.Values
	Items []*wire.Effect
	Held  events.Amounts
	More  bool // more than can be done at once
	Ends  []end
	Done  int
}

// end is what became of one effect of many.
type end struct {
	*wire.Effect
	Refusal *wire.Error
}

// act does something to one effect, or asks first whether to do it to many.
func (v *visit) act() {
	form := v.r.PostForm
	d := v.deedNamed(form.Get("do"))
	if d == nil {
		v.refuse(wire.NewError(wire.Forbidden, "the role "+string(v.user.Role)+" does not have this action"))
		return
	}
	ids := form["effect"]
	if len(ids) == 1 && form.Get("sure") == "" && form.Get("all") == "" {
		v.actOn(d, events.EffectID(ids[0]), form)
		return
	}
	body := actPage{deed: d, Form: form, Held: events.Amounts{}}
	if refusal := v.chosen(&body); refusal != nil {
		v.refuse(refusal)
		return
	}
	if form.Get("sure") != "" {
		body.Ends = v.each(d, body.Items, form)
		for _, e := range body.Ends {
			if e.Refusal == nil && !d.fits(e.Effect) || d.Name == "acknowledge" && e.Refusal == nil {
				body.Done++
			}
		}
	}
	v.show("act", page{Title: d.Label, Here: "/effects", Body: body})
}

// actOn does something to one effect, and shows it.
func (v *visit) actOn(d *deed, id events.EffectID, form url.Values) {
	x, refusal := ask[*wire.Effect](v, d.Verb, d.request(id, form))
	if refusal != nil {
		v.session.tell(&notice{Text: policy.Legible(refusal.Error())})
	} else {
		v.session.tell(&notice{Good: x.State != wire.StateUnknown || d.Name == "acknowledge", Text: policy.Legible(became(d, x))})
	}
	v.goTo("/effects/" + url.PathEscape(string(id)))
}

// became says what a deed has led to.
func became(d *deed, x *wire.Effect) string {
	if n := len(x.Attempts); d.Verb == wire.EffectReconcile && x.State == wire.StateUnknown && n > 0 {
		return "Asked, and nothing is proven yet: " + words.Attempt(&x.Attempts[n-1], string(x.Attempts[n-1].Result)) + "."
	}
	return "Done: " + words.State(x) + "."
}

// chosen are the effects that a form names or, with "all", those that its filter finds now. Of each
// the page shows what it is.
func (v *visit) chosen(p *actPage) *wire.Error {
	take := func(x *wire.Effect) {
		if !p.fits(x) {
			return
		}
		if len(p.Items) == mostAtOnce {
			p.More = true
			return
		}
		p.Items = append(p.Items, x)
		for u, n := range holds(x) {
			p.Held[u] += n
		}
	}
	if p.Form.Get("all") == "" {
		for _, id := range p.Form["effect"] {
			x, refusal := ask[*wire.Effect](v, wire.EffectGet, wire.GetRequest{EffectID: events.EffectID(id)})
			if refusal != nil {
				return refusal
			}
			take(x)
		}
		return nil
	}
	r := filterIn(p.Form)
	r.Reason = events.Reason(p.Form.Get("seen")) // "reason" is why it is done
	for !p.More {
		r.Limit = mostAtOnce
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

// each does something to many effects, a few at a time.
func (v *visit) each(d *deed, items []*wire.Effect, form url.Values) []end {
	ends := make([]end, len(items))
	began := time.Now()
	room := make(chan struct{}, atOnce)
	var all sync.WaitGroup
	for i, x := range items {
		room <- struct{}{}
		if time.Since(began) > longestAct {
			<-room
			ends[i] = end{x, wire.NewError(wire.WaitTimeout, "not done: the others have taken too long; try again")}
			continue
		}
		all.Go(func() {
			defer func() { <-room }()
			became, refusal := ask[*wire.Effect](v, d.Verb, d.request(x.EffectID, form))
			if refusal != nil {
				became = x
			}
			ends[i] = end{became, refusal}
		})
	}
	all.Wait()
	return ends
}
