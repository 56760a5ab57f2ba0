package console

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An action is a change to an effect that a user can request through a form without signing
// anything.
type action struct {
	Name        string // value of the form's "do" field
	Label       string // button text
	Verb        wire.Verb
	NeedsReason bool // the action requires a reason
	Description string
	Confirms    bool // ask for confirmation even for a single effect
	request     func(events.EffectID, url.Values) any
	appliesTo   func(*userRequest, *wire.Effect) bool
	// isPossible, if set, reports whether the ledger can perform the action on an effect that the
	// action applies to. Obstacle describes the other effects, following the word "effects".
	isPossible func(*userRequest, *wire.Effect) bool
	Obstacle   string
	done       string // the notice after a success, by default a description of the effect's state
	// isAboutStep is set if the action applies to the step's latest attempt, whichever one is shown.
	isAboutStep bool
}

func newRequestWithReason(id events.EffectID, form url.Values) any {
	return wire.EffectReasonRequest{EffectID: id, Reason: strings.TrimSpace(form.Get("reason"))}
}

func isUnknown(x *wire.Effect) bool { return x.State == wire.StateUnknown }

func whileUnknown(_ *userRequest, x *wire.Effect) bool { return isUnknown(x) }

// canWithdraw reports whether the producer of x can end its step. A verdict lists only the operator's way to
// do that, which also applies after a final answer.
func canWithdraw(v *userRequest, x *wire.Effect) bool {
	if x.Retryable {
		return true
	}
	return v.verdictOf(x).Fate == wire.FateUnderway && offers(wire.PermitRevoke, "")(v, x)
}

var actions = []action{
	{Name: "reconcile", Label: "Query the service", Verb: wire.EffectReconcile, Description: "Queries the service once for the outcome of " +
		"each effect. Nothing is resent.", appliesTo: whileUnknown, Obstacle: "whose contract does not define a query, or that cannot be queried now",
		isPossible: offers(wire.EffectReconcile, events.MethodQuery),
		request:    func(id events.EffectID, _ url.Values) any { return wire.ReconcileRequest{EffectID: id} }},
	{Name: "resubmit", Label: "Resend with the same key", Verb: wire.EffectReconcile, Description: "Sends each request again. If the original " +
		"request never arrived, the effect happens now. According to the contract, the service acts only once per idempotency key.",
		appliesTo: whileUnknown, Confirms: true, Obstacle: "that the ledger would refuse to resend now",
		isPossible: offers(wire.EffectReconcile, events.MethodResubmitSameKey),
		request: func(id events.EffectID, _ url.Values) any {
			return wire.ReconcileRequest{EffectID: id, Method: events.MethodResubmitSameKey}
		}},
	{Name: "acknowledge", Label: "Accept the risk", Verb: wire.EffectAcknowledge, NeedsReason: true, Description: "Accepting the risk does not resolve the outcome. Each " +
		"effect stays unknown, and its budget stays reserved.", appliesTo: whileUnknown, request: newRequestWithReason,
		isPossible: offers(wire.EffectAcknowledge, ""), Obstacle: "whose risk has already been accepted",
		done: "The risk is accepted."},
	{Name: "close", Label: "Close the contradiction", Verb: wire.EffectAcknowledge, NeedsReason: true, Description: "Closing a contradiction " +
		"ends its alarm. The outcome and the charged cost stay as they are.", request: newRequestWithReason, done: "The contradiction is closed.",
		appliesTo: func(_ *userRequest, x *wire.Effect) bool { return x.ContradictionsOpen > 0 }},
	{Name: "clear", Label: "Clear the warning", Verb: wire.EffectAcknowledge, NeedsReason: true, Description: "Clearing the warning does not " +
		"apply the evidence. The outcome and the cost stay as they are.", request: newRequestWithReason, done: "The warning is cleared.",
		appliesTo: func(_ *userRequest, x *wire.Effect) bool { return x.Unapplied != nil }},
	{Name: "revoke", Label: "Revoke", Verb: wire.PermitRevoke, NeedsReason: true, Description: "Revoking is permanent: it closes the step, so " +
		"that nobody can send, retry or replace it. Work that was done by hand needs this. The reason you enter is visible to the producer.",
		appliesTo: offers(wire.PermitRevoke, ""), request: newRequestWithReason, isAboutStep: true},
	{Name: "release", Label: "Free the business key", Verb: wire.PermitRevoke, NeedsReason: true, Description: "The step stays closed, but a new " +
		"step for the same work can then be sent. Do this only if the work was not done by hand.",
		appliesTo: func(_ *userRequest, x *wire.Effect) bool { return x.ReservedBy == x.EffectID },
		request: func(id events.EffectID, form url.Values) any {
			return wire.RevokeRequest{EffectID: id, Reason: strings.TrimSpace(form.Get("reason")), ReleaseKey: true}
		}},
	{Name: "withdraw", Label: "Withdraw", Verb: wire.EffectWithdraw, NeedsReason: true, Description: "An effect that has not been sent is " +
		"canceled. If an attempt can be retried, its step ends, so that no retry is sent.",
		appliesTo: canWithdraw, request: newRequestWithReason, isAboutStep: true},
}

// Target returns the attempt to which an action on a page applies.
func (a effectActions) Target(d action) events.EffectID {
	if d.isAboutStep {
		return a.Effect.Step.Latest
	}
	return a.Effect.EffectID
}

// findAction returns the action with the given name. It returns nil if there is no such action or
// if the user's role is not allowed to use it.
func (v *userRequest) findAction(name string) *action {
	i := slices.IndexFunc(actions, func(d action) bool { return d.Name == name && v.canUseVerb(d.Verb) })
	if i < 0 {
		return nil
	}
	return &actions[i]
}

// Actions returns the actions that the user may apply to at least one of the effects.
func (p *page) Actions(effects ...*wire.Effect) (all []action) {
	for _, d := range actions {
		if p.May(d.Verb) && slices.ContainsFunc(effects, func(x *wire.Effect) bool { return d.appliesTo(p.userRequest, x) && p.isSupported(&d, x) }) {
			all = append(all, d)
		}
	}
	return all
}

// isSupported reports whether the ledger can perform an action on an effect.
func (v *userRequest) isSupported(d *action, x *wire.Effect) bool {
	return d.isPossible == nil || d.isPossible(v, x)
}

// Limits on a bulk action.
const (
	maxBulkEffects  = 500
	bulkConcurrency = 8
	bulkTimeout     = time.Minute // no new requests are started once this time has elapsed
)

// confirmActionPage is the confirmation page of an action.
type confirmActionPage struct {
	*action
	Form        url.Values
	Items       []*wire.Effect
	Held        events.Amounts
	Reviewed    events.Position // the end of the log before the effects were read
	Remaining   int             // number of selected effects in excess of maxBulkEffects
	Unsupported int             // number of selected effects on which the action is not possible
}

func (v *userRequest) newRoleError() *wire.Error {
	return wire.NewError(wire.Forbidden, "the "+string(v.user.Role)+" role is not allowed to perform this action")
}

// handleAction applies an action. It first asks for confirmation if the action applies to several
// effects, or if it can cause an effect to be sent.
func (v *userRequest) handleAction() {
	form := v.r.PostForm
	d := v.findAction(form.Get("do"))
	if d == nil {
		v.renderRefusal(v.newRoleError())
		return
	}
	ids := form["effect"]
	if len(ids) == 1 && form.Get("sure") == "" && form.Get("all") == "" && !d.Confirms {
		v.applyAction(d, events.EffectID(ids[0]), form)
		return
	}
	body := confirmActionPage{action: d, Form: form, Reviewed: v.state().Head().Last}
	if refusal := v.loadSelection(&body); refusal != nil {
		v.renderRefusal(refusal)
		return
	}
	if form.Get("sure") == "" || len(body.Items) == 0 {
		v.showPage("act", page{Title: d.Label, Here: "/effects", Body: body})
		return
	}
	v.showPage("results", page{Title: d.Label, Here: "/effects", Body: newResultsPage(d.Label, d.Verb, v.applyBulkAction(d, body.Items, form))})
}

// perform sends an action's request. An acknowledgement closes every open contradiction and warning,
// so it is not sent if the page may have lacked one.
func (v *userRequest) perform(d *action, id events.EffectID, form url.Values) (*wire.Effect, *wire.Error) {
	if stale := v.checkUnchanged(id); stale != nil && d.Verb == wire.EffectAcknowledge {
		if x, refusal := v.getEffect(id); refusal == nil && (x.ContradictionsOpen > 0 || x.Unapplied != nil) {
			return nil, stale
		}
	}
	x, refusal := call[*wire.Effect](v, d.Verb, d.request(id, form))
	if d.Name == "release" && refusal != nil && refusal.Code == wire.TooLate { // that concerns the attempt, and not the key
		return refusal.Effect, nil
	}
	return x, refusal
}

// applyAction applies an action to one effect and redirects to the effect's page.
func (v *userRequest) applyAction(d *action, id events.EffectID, form url.Values) {
	x, refusal := v.perform(d, id, form)
	if refusal != nil {
		v.returnToEffect(id, false, describeRefusal(v.units, refusal))
		return
	}
	v.returnToEffect(id, newVerdict(d.Verb, x, nil).IsGood, describeResult(v.units, d, x))
}

// describeResult returns the notice to show after an action.
func describeResult(units words.Units, d *action, x *wire.Effect) string {
	if n := len(x.Attempts); d.Verb == wire.EffectReconcile && x.State == wire.StateUnknown && n > 0 {
		return "The outcome is still unknown: " + words.Attempt(&x.Attempts[n-1], string(x.Attempts[n-1].Result)) + "."
	}
	if d.Name == "release" {
		return "The revocation no longer holds the business key."
	}
	if hasEnded := x.StepEnded != nil || isCollected(x); hasEnded && d.isAboutStep {
		return "The step has ended, so it cannot be retried." + describeRevokedKey(d, x)
	}
	return cmp.Or(d.done, describeState(x)) + describeCharge(units, x) + describeRevokedKey(d, x)
}

// describeRevokedKey returns a sentence about the business key after a revocation, or "".
func describeRevokedKey(d *action, x *wire.Effect) string {
	switch {
	case d.Verb != wire.PermitRevoke:
		return ""
	case x.KeyReserved:
		return " Its business key is reserved, so a new step for the same work is a duplicate."
	case x.BusinessKey != "":
		return " Its business key was not reserved, so another step for the same work can still be sent, or has been."
	}
	return ""
}

// loadSelection fills p with the effects that are listed in the form. If the form's "all" field is
// set, it uses the effects that currently match the form's filter instead.
func (v *userRequest) loadSelection(p *confirmActionPage) *wire.Error {
	selected, refusal := v.selectedEffects(p.Form)
	for _, x := range selected {
		switch {
		case !p.appliesTo(v, x):
		case !v.isSupported(p.action, x):
			p.Unsupported++
		default:
			p.Items = append(p.Items, x)
		}
	}
	// Process the least recently updated effects first. That way, running the action again moves on
	// to the remaining effects, even if the ones that were already processed are still unknown.
	slices.SortStableFunc(p.Items, func(a, b *wire.Effect) int { return cmp.Compare(a.UpdatedAt, b.UpdatedAt) })
	p.Remaining = max(0, len(p.Items)-maxBulkEffects)
	p.Items = p.Items[:len(p.Items)-p.Remaining]
	for _, x := range p.Items {
		p.Held = addAmounts(p.Held, amountAtStake(x))
	}
	return refusal
}

// selectedEffects returns the effects that a form selects.
func (v *userRequest) selectedEffects(form url.Values) (all []*wire.Effect, refusal *wire.Error) {
	if form.Get("all") == "" {
		for _, id := range slices.Compact(slices.Sorted(slices.Values(form["effect"]))) {
			x, refusal := v.getEffect(events.EffectID(id))
			if refusal != nil {
				return nil, refusal
			}
			all = append(all, v.withNotDoneDetails(x))
		}
		return all, nil
	}
	// The reason to filter by is in the "seen" field, because the form's "reason" field holds the
	// user's reason for the action.
	filter := maps.Clone(form)
	filter.Set("reason", form.Get("seen"))
	r, refusal := v.parseFilter(filter)
	if refusal != nil {
		return nil, refusal
	}
	if !allowsBulkActions(r) {
		return nil, wire.FieldError(wire.InvalidRequest, "state", "to act on all matching effects, first filter the list by "+
			"a non-final state, such as \"unknown\", or show only the dropped steps")
	}
	all, refusal = v.listAll(r)
	if status := form.Get("status"); status != "" {
		all = slices.DeleteFunc(all, func(x *wire.Effect) bool { return words.Number(unknownResponseStatus(x)) != status })
	}
	return all, refusal
}

// errNotAttempted is reported for each effect that a bulk action skipped because bulkTimeout had
// elapsed.
var errNotAttempted = wire.NewError(wire.LedgerUnavailable, "this effect was not attempted because the bulk action ran out "+
	"of time; try again")

// applyBulkAction applies an action to each effect, with bounded concurrency.
func (v *userRequest) applyBulkAction(d *action, items []*wire.Effect, form url.Values) []actionResult {
	results := make([]actionResult, len(items))
	began := time.Now()
	sem := make(chan struct{}, bulkConcurrency)
	var all sync.WaitGroup
	for i, x := range items {
		sem <- struct{}{}
		if time.Since(began) > bulkTimeout {
			<-sem
			results[i] = actionResult{Effect: x, Refusal: errNotAttempted}
			continue
		}
		all.Go(func() {
			defer func() { <-sem }()
			updated, refusal := v.perform(d, x.EffectID, form)
			if refusal != nil {
				updated = x
			}
			results[i] = actionResult{Effect: updated, Refusal: refusal}
		})
	}
	all.Wait()
	return results
}
