package worldsim

import (
	"net/http"
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the programs that perform their own payments, as the `once` libraries do.

var (
	grantRepeated = expect("a program got its grant only by asking again")
	reportedLate  = expect("a function reported after its deadline")
	paymentFound  = expect("a program found the payment of an unknown call")
	nothingFound  = expect("a program's search settled a call that had done nothing")
	callDelayed   = expect("a call waited for its delay")
)

// A program is one call of a protected function.
type program struct {
	key      *callKey
	producer *person
	request  wire.BeginRequest
	won      *effect
	polls    int // how often it will still ask
}

func (w *world) callNewKey() {
	inv := pickRecent(w, w.invoices, always)
	if inv == nil || !w.chance(w.traits.reuse/2) {
		inv = w.newInvoice()
	}
	w.call(w.newKey(inv))
}

func (w *world) callKnownKey() {
	isPicky := w.chance(0.8)
	if k := pickRecent(w, w.keys, func(k *callKey) bool { return !isPicky || !w.isInvoicePaid(k.invoice) }); k != nil {
		for range pick(w, 1, 1, 2) {
			w.call(k)
		}
	}
}

func (w *world) call(k *callKey) {
	t, amount := w.tasks[len(w.tasks)-1], k.invoice.amount
	if w.strays(0.15) {
		t, amount = pick(w, w.tasks...), pick(w, amount, amount-200)
	}
	p := &program{key: k, producer: w.anyone(events.RoleProducer), polls: pick(w, 2, 6),
		request: wire.BeginRequest{Operation: payOperation, Key: k.name, TaskID: t.id, Claim: string(events.DigestOf(w.nextMoment())),
			Payload: events.CanonicalOf(map[string]any{"invoice": k.invoice.id, "vendor": k.invoice.vendor, "amount": amount})}}
	if w.isCalm {
		p.polls = 100
	}
	w.tell("%s calls with %s for %d", p.producer.name, k.name, amount)
	w.begin(p)
}

// askAgainAfter is how long a program waits for a reply.
const askAgainAfter = 700 * time.Millisecond

// ask sends a request until a reply arrives, for at most `tries` times. Copies of it can arrive much later.
func (w *world) ask(p *program, verb wire.Verb, body any, tries int, then func(*wire.Effect, *wire.Error)) {
	isOver := false
	arrive := func() {
		if p.producer.isGone {
			return
		}
		w.requestAndThen(p.producer, verb, body, func(reply any, refusal *wire.Error) {
			v, _ := reply.(*wire.Effect)
			if v != nil && v.Granted {
				w.checkGrant(p, w.byID[v.EffectID])
			}
			if !isOver && !w.strikes(responseLost) {
				isOver = true
				then(v, refusal)
			}
		})
	}
	if !w.strikes(requestLost) {
		w.after(w.latency(requestDelayed, 4*time.Second), arrive)
	}
	if w.strikes(requestDuplicated) {
		w.after(w.upTo(20*time.Second), arrive)
	}
	w.after(askAgainAfter, func() {
		if !isOver && tries > 1 {
			isOver = true
			w.ask(p, verb, body, tries-1, then)
		}
	})
}

func (w *world) begin(p *program) {
	p.polls--
	if p.polls < 0 {
		return
	}
	w.ask(p, wire.EffectBegin, p.request, 4, func(v *wire.Effect, refusal *wire.Error) {
		if refusal != nil {
			v = refusal.Effect
		}
		switch {
		case refusal != nil && refusal.Mismatch != nil && refusal.Mismatch.Replaceable:
			w.replaceOnce(p, refusal.Mismatch.LatestAttempt)
		case v == nil:
		case v.Granted:
			w.countIf(v.Repeat, grantRepeated)
			w.runFunction(p)
		case v.State.Terminal() && v.Replaceable:
			w.replaceOnce(p, v.EffectID)
		case v.State == wire.StateUnknown:
			w.lookForPayment(p, w.byID[v.EffectID], v.Check)
		case !v.State.Terminal():
			w.countIf(v.HeldBy == wire.HeldByRetryAfter, callDelayed)
			w.after(time.Second, func() { w.begin(p) })
		}
	})
}

func (w *world) replaceOnce(p *program, id events.EffectID) {
	if p.request.Replaces == "" {
		p.request.Replaces = id
		w.begin(p)
	}
}

// runFunction pays, and reports the result. The process can be slow, and can die before or after the payment.
func (w *world) runFunction(p *program) {
	e := p.won
	w.checkStart(p.key, e)
	e.call.hasStarted, e.call.isRunning = true, true
	w.after(w.latency(responseDelayed, 5*sendTimeout), func() {
		wasKilled := !e.call.isRunning || w.strays(0.08)
		e.call.isRunning = false
		if wasKilled {
			return
		}
		r := w.reportOf(w.execute(e.call.claim))
		r.EffectID, r.Claim = e.id, p.request.Claim
		if w.strays(0.08) {
			return
		}
		w.tell("the function of %v reports %s", e, r.Outcome)
		e.call.reportedNothing = r.Outcome == events.OutcomeNoEffect || r.Outcome == events.OutcomeFailed
		w.ask(p, wire.EffectFinish, r, 4, func(v *wire.Effect, _ *wire.Error) {
			w.countIf(v != nil && v.Late, reportedLate)
			if r.Outcome != events.OutcomeSucceeded && w.strays(0.6) { // its task queue retries at once
				w.call(p.key)
			}
		})
	})
}

func (w *world) reportOf(r response) wire.FinishRequest {
	switch {
	case r.Status == http.StatusInternalServerError, r.fact.status == statusPending, w.strikes(responseLost):
		return wire.FinishRequest{Outcome: wire.FinishUnknown, Ending: events.EndingComplete}
	case r.fact.status == statusPaid:
		return wire.FinishRequest{Outcome: events.OutcomeSucceeded, ProviderRef: r.fact.charge.ref, Cost: events.Amounts{cents: r.fact.charge.amount}}
	case r.fact.status == statusFailed, r.Status == http.StatusPaymentRequired: // some programs list a decline in `nothing_done`
		return wire.FinishRequest{Outcome: pick(w, events.OutcomeFailed, events.OutcomeNoEffect)}
	}
	return wire.FinishRequest{Outcome: events.OutcomeNoEffect}
}

// lookForPayment is a program's `check`. It reports that it found nothing even if the node has named an obstacle.
func (w *world) lookForPayment(p *program, e *effect, check *wire.CallCheck) {
	if check != nil && len(e.step.charges) == 0 {
		e.call.reportedNothing = e.call.reportedNothing || !e.call.isRunning
		w.ask(p, wire.EffectFinish, wire.FinishRequest{EffectID: e.id, NotFoundAt: check.At, Outcome: events.OutcomeNoEffect}, 2,
			func(v *wire.Effect, _ *wire.Error) {
				if v != nil {
					w.countIf(!v.Repeat, nothingFound)
					w.begin(p)
				}
			})
	}
	if slices.ContainsFunc(e.step.charges, func(c *charge) bool { return c.status == statusPaid }) {
		w.ask(p, wire.EffectFinish, wire.FinishRequest{EffectID: e.id, Found: true, Outcome: events.OutcomeSucceeded}, 2,
			func(v *wire.Effect, _ *wire.Error) { w.countIf(v != nil && !v.Repeat, paymentFound) })
	}
}
