package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the producers who never come back, and the operator who knows only what needs attention.

var (
	paidByLedgerRetry   = expect("the ledger's own retry was charged")
	paidByOperatorRetry = expect("an operator's retry was charged")
	admittedByOperator  = expect("an operator admitted a payment")
	collectedDismissed  = expect("a collected step was dismissed")
)

// unattendedActions are added to the runs whose producers never come back.
var unattendedActions = []action{
	{(*world).attend, 6, everyTheme},
	{(*world).interruptService, 4, everyTheme},
	{(*world).queueMalformed, 2, everyTheme},
	{(*world).issueToken, 8, everyTheme},
	{(*world).blockByMistake, 2, everyTheme},
	{(*world).idle, 2, everyTheme},
}

// leaveUnattended lets the producers of a run exit after each request, or after a short retry loop.
func (w *world) leaveUnattended() {
	t := &w.traits
	t.isUnattended, t.hasRetryLoops, t.contract.keepsTrying = true, w.chance(0.4), w.chance(0.5)
	t.hasRefunds, t.formerFormat, t.actions = false, pick(w, 5, 6), min(t.actions, 60)
	t.faults[rateLimit] = max(t.faults[rateLimit], 0.2)
	if w.chance(0.5) {
		t.addQueue()
	}
	if !t.hasLongWaits && w.chance(0.5) { // the product's defaults
		t.contract.expires, t.contract.holdAfter, t.contract.keyRetention = 0, 0, 24*time.Hour
	}
}

// ifAttended leaves out an action that needs a producer, or an operator who reads more than the reports.
func ifAttended(act func(*world)) func(*world) {
	return func(w *world) {
		if !w.traits.isUnattended {
			act(w)
		}
	}
}

// retryBriefly follows the advice `retry` a few times a second, until the producer exits.
func (w *world) retryBriefly(s *step, rounds int) {
	w.after(300*time.Millisecond, func() {
		if rounds == 0 || s.producer.isGone {
			return
		}
		if w.retryableAttempt(s) != "" {
			w.submit(s, true)
		}
		w.retryBriefly(s, rounds-1)
	})
}

// interruptService refuses connections for a few seconds.
func (w *world) interruptService() {
	if !w.service.isDown {
		w.beginOutage(w.upTo(10*time.Second), true)
	}
}

// queueMalformed queues a request whose amount is a string.
func (w *world) queueMalformed() {
	if !w.traits.hasQueue {
		return
	}
	s := w.newStep(w.anyone(events.RoleProducer), w.tasks[len(w.tasks)-1], w.newInvoice())
	s.request.Payload = events.CanonicalOf(map[string]any{"invoice": s.invoice.id, "vendor": s.invoice.vendor, "amount": "ten"})
	w.publish(s, "")
}

// attend lets an operator deal with everything that needs attention.
func (w *world) attend() {
	for _, item := range w.checkAttention() {
		if item.Cause == wire.AttentionDenied {
			w.dismissDenials(item)
		}
		if item.Cause.ConcernsKeys() { // no producer will repeat their requests
			w.dismissKeys(item)
		}
		for _, v := range item.effects {
			w.followRemedy(item, v)
		}
	}
}

func (w *world) followRemedy(item report, v *wire.Effect) {
	switch e := w.byID[v.EffectID]; {
	case item.Cause == wire.AttentionUnknown, item.Cause == wire.AttentionContradicted, item.Cause == wire.AttentionUnfinished && !w.isCollected(e):
		if !e.step.hasPendingCharge() && e.backlogged == 0 { // the operator looks it up on the service's dashboard
			w.repair(e)
		}
	case item.Cause == wire.AttentionInDoubt && e.isSettledInDoubt && v.Verdict.Remedy(wire.EffectCorrect, false) != nil:
		if !e.step.hasPendingCharge() && e.backlogged == 0 {
			w.releaseUnlessPaid(e)
		}
	case v.Verdict.Remedy(wire.EffectRetry, false) != nil && w.retryAsOperator(e):
	case v.Verdict.Remedy(wire.EffectRetry, true) != nil && w.reissueListed(e):
	case v.Attention.NoDismissal == "" && !w.strays(0.7):
		w.dismiss(e)
	}
}

// releaseUnlessPaid ends the doubt about a resubmission with the service's records.
func (w *world) releaseUnlessPaid(e *effect) {
	if e.taken() == 0 {
		w.correctTruthfully(e)
	} else {
		w.dismiss(e)
	}
}

func (w *world) retryAsOperator(e *effect) bool {
	w.tell("an operator retries %v", e)
	r, wasPermitted := wire.RetryRequest{EffectID: e.id}, w.isIn(wire.StatePermitted)(e)
	if !w.succeeds(w.operator(), wire.EffectRetry, r) {
		return false
	}
	if ref := w.node.ledger.State().Effect(e.id).Prepared.PayloadRef; ref != "" {
		if _, isStored := w.site.payloads.Load(ref); !isStored {
			w.violate("X20", "%v was retried without its payload, want a refusal", e)
		}
	}
	w.countIf(wasPermitted && e.admitted != 0, admittedByOperator)
	if e != e.step.latest() && w.strays(0.3) { // a colleague has read the same list
		w.after(w.upTo(20*time.Second), func() {
			before := e.step.latest()
			if w.succeeds(w.operator(), wire.EffectRetry, r); e.step.latest() != before {
				w.violate("X20", "a second retry of %v created %v, want a repeat", e, e.step.latest())
			}
		})
	}
	return true
}

// reissueListed reissues a step that needs attention, unless the service keeps declining it.
func (w *world) reissueListed(e *effect) (isReissued bool) {
	if len(e.step.attempts) < events.MaxStepAttempts {
		_, isReissued = w.reissue(e, "")
	}
	return isReissued
}

func (w *world) dismiss(e *effect) {
	w.tell("an operator dismisses %v", e)
	if !w.succeeds(w.operator(), wire.EffectDismiss, wire.DismissRequest{EffectID: e.id, Reason: "paid by check"}) {
		return
	}
	e.isDismissed = true
	if latest := e.step.latest(); latest != e {
		latest.isStandInDismissed = true
	}
	w.countIf(w.isCollected(e), collectedDismissed)
	if w.hasAmpleRoom && w.isStillGood(e) && !e.staysInDoubt() {
		w.violate("X20", "%v (%s) had to be given up, want a remedy that pays it", e, e.reason)
	}
}

// isStillGood reports whether e is the only request for its invoice, and nothing but bad luck has
// stopped it. An operator may be unable to continue any other step ("Retries by an operator" in
// specification section 5).
func (w *world) isStillGood(e *effect) bool {
	s := e.step
	hasRival := slices.ContainsFunc(w.steps, func(other *step) bool { return other != s && other.invoice == s.invoice })
	isAuthorized := w.canUse(s.producer, s.task) && !e.hasLostTask() && !w.rules.versions[e.version-1].isRetired
	return e.isInterrupted && isAuthorized && w.isPayable(s) && !hasRival && !s.isShredded && len(s.charges) == 0 && len(s.attempts) < events.MaxStepAttempts
}

func (w *world) dismissKeys(item report) {
	w.tell("an operator dismisses %v, %s", item, item.Details[0])
	w.succeeds(w.operator(), wire.DenialDismiss, wire.DenialDismissRequest{Cause: item.Cause, Operation: item.Operation, Through: item.Through, Reason: "checked"})
}

func (w *world) dismissDenials(item report) {
	w.tell("an operator dismisses %d denials", item.Count)
	if w.succeeds(w.operator(), wire.DenialDismiss, wire.DenialDismissRequest{Operation: item.Operation, Through: item.Through, Reason: "paid by check"}) {
		for _, d := range w.denials {
			d.isOwed = d.isOwed && d.Operation != item.Operation
		}
	}
}

// finishUnattended lets the operator follow the remedies until nothing needs attention (invariant X20).
func (w *world) finishUnattended() {
	w.makeRoom()
	for range maxRounds {
		w.reviewCarefully()
		w.drain()
		if w.pass(patience); len(w.checkAttention()) == 0 {
			return
		}
		w.attend()
	}
	w.violate("X20", "the operator cannot clear %v, want remedies that end every item", w.checkAttention())
}
