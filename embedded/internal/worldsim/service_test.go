package worldsim

import (
	"fmt"
	"net/http"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// The service promises that it executes an idempotency key once within its retention, that a
// request arrives within its lateness after its sender stopped waiting or never, that it takes no
// more than the requested amount, and that it takes nothing if it responds with a refusal.
type serviceTraits struct {
	lateness       time.Duration
	backlog        float64 // the probability that it books a request only after the end of its send
	forgetsCharges bool    // a query finds a charge only while its key is retained
	cache          cacheKind
	hasRouter      bool // it sometimes answers in the service's place
	omitsSuccesses bool // it sends no webhook for a payment that it makes at once
	ignoresFilter  bool // a list has the charges of all keys
}

// settlingWindow is the usual lateness, and the longest delay of a request in the network.
const settlingWindow = 4 * time.Second

// A service is the payment service. Its charges are the truth.
type service struct {
	charges []*charge
	isDown  bool
	cached  map[events.IdempotencyKey]cachedResponse // see cache_test.go
}

type status string

const (
	statusPending  status = "pending"
	statusPaid     status = "paid"
	statusFailed   status = "failed"
	statusDeclined status = "declined" // see declineKind
	statusReturned status = "returned" // paid, and later sent back by the recipient's bank
)

// A charge is the service's record of a request that it executed.
type charge struct {
	*departure
	ref      string
	amount   int64
	status   status
	bookedAt time.Time
	paidAt   time.Time
	told     status // the latest status that the ledger has received
	provenAt int    // the moment at which a live effect received the proof of the payment

	// isReplayed is set if the service responds to a repeated key with this charge.
	isReplayed bool

	chargeReturn
}

// isLive reports whether the money is gone or on its way.
func (c *charge) isLive() bool { return c.status == statusPending || c.status == statusPaid }

func (c *charge) isReturned() bool { return c.status == statusReturned }

// taken returns the amount of a payment that stands. It excludes the fee for a return.
func (c *charge) taken() int64 {
	if c.isLive() {
		return c.amount
	}
	return 0
}

func (c *charge) String() string { return fmt.Sprintf("%s (%d, %v)", c.ref, c.amount, c.departure) }

// A fact is a message from the service about a charge.
type fact struct {
	charge *charge
	status status
	body   []byte
	fee    any // as a return states it

	hasWaited bool // its webhook was deferred while an attempt was unknown
}

func (c *charge) describe() fact {
	body := map[string]any{"id": c.ref, "key": c.effect.key, "status": c.status, "amount": c.amount}
	if c.isReturned() {
		body["fee"] = c.statedFee
	}
	return fact{charge: c, status: c.status, body: events.CanonicalOf(body), fee: c.statedFee}
}

// A response is the service's response, and the fact that it contains, if any.
type response struct {
	operation.Response
	fact       fact
	isWithheld bool // the sender gets no response
}

func respond(code int64, f fact) response {
	r := response{Response: operation.Response{Status: code, Headers: map[string]string{"content-type": "application/json"}, Body: f.body}, fact: f}
	if f.body == nil {
		r.Body = []byte("{}")
	}
	return r
}

// execute handles a request for a payment.
func (w *world) execute(d *departure) response {
	if c := w.findReplayed(d); c != nil {
		if c.effect.amount != d.effect.amount {
			return respond(http.StatusUnprocessableEntity, fact{})
		}
		w.count(keyReplayed)
		if c.isReturned() && w.returnRuleOf(d.effect) != returnIsFailure { // no rule for a response can read it
			return respond(http.StatusOK, fact{body: c.describe().body})
		}
		return respond(http.StatusOK, c.describe())
	}
	var refusal int64
	switch {
	case w.strikes(rateLimit):
		refusal = http.StatusTooManyRequests
	case w.traits.contract.declines != failedDeclines && w.strikes(decline):
		c := w.charge(d, statusDeclined)
		c.isReplayed = false
		return respond(http.StatusOK, c.describe())
	case w.strikes(decline):
		refusal = pick[int64](w, http.StatusPaymentRequired, http.StatusPaymentRequired, http.StatusBadRequest)
	case w.strikes(serverError):
		if w.chance(0.5) {
			w.charge(d, statusPaid)
		}
		return respond(http.StatusInternalServerError, fact{body: []byte(`{"error":"internal"}`)})
	case w.strikes(slowJob):
		return respond(http.StatusOK, w.charge(d, statusPending).describe())
	default:
		return respond(http.StatusOK, w.charge(d, statusPaid).describe())
	}
	if w.strikes(chargeDespiteError) {
		w.count(chargedDespiteError)
		d.effect.step.isPromiseBroken = true
		w.charge(d, statusPaid).isReplayed = false
	} else if refusal == http.StatusPaymentRequired {
		if c := w.charge(d, statusFailed); w.chance(0.5) { // otherwise only the webhook has the reference
			return respond(http.StatusOK, c.describe())
		}
	}
	return respond(refusal, fact{})
}

func (w *world) findReplayed(d *departure) *charge {
	for _, c := range d.effect.step.charges {
		if c.isReplayed && c.effect.key == d.effect.key && w.retainsKey(c) {
			return c
		}
	}
	return nil
}

func (w *world) retainsKey(c *charge) bool {
	return w.now().Sub(c.bookedAt) < w.traits.contract.keyRetention
}

// canBook reports whether the service may still book the request of c without breaking its promise.
func (w *world) canBook(c *connection) bool {
	return c.end().IsZero() || w.now().Sub(c.end()) < w.traits.service.lateness
}

func (w *world) isBacklogged() bool {
	return w.traits.service.backlog > 0 && w.strays(w.traits.service.backlog)
}

// bookLate executes a request after its sender's timeout or a gateway's, often at the last moment.
func (w *world) bookLate(d *departure, c *connection, deadline time.Time) response {
	latest := w.traits.service.lateness - time.Millisecond
	r, delay := respond(http.StatusGatewayTimeout, fact{}), pick(w, latest, w.upTo(latest))
	if w.chance(0.7) {
		r.isWithheld, delay = true, max(deadline.Sub(w.now()), 0)+delay
	}
	w.tell("the service will book %v in %v", d, delay)
	d.effect.backlogged++
	if len(d.effect.step.charges) > 0 || w.chance(0.3) {
		w.queryAfter(delay-w.upTo(latest), d.effect)
	}
	w.after(delay, func() {
		d.effect.backlogged--
		if w.canBook(c) { // a crash may have ended the send early
			w.count(bookedLate)
			w.execute(d)
		}
	})
	return r
}

// lookUp handles a query. It returns the latest charge that has the key.
func (w *world) lookUp(key events.IdempotencyKey) response {
	charges := filter(w.service.charges, func(c *charge) bool { return c.effect.key == key })
	if w.strikes(serverError) {
		return respond(http.StatusServiceUnavailable, fact{})
	}
	if w.traits.service.forgetsCharges && len(charges) > 0 {
		charges = filter(charges, w.retainsKey)
		w.countIf(len(charges) == 0, keyForgotten)
	}
	var latest fact
	if len(charges) > 0 {
		latest = charges[len(charges)-1].describe()
	}
	w.noteQuery(key, latest)
	if latest.status == statusReturned && w.returnRuleOf(latest.charge.effect) == returnIsUnknown {
		latest = fact{body: latest.body}
	}
	r := respond(http.StatusOK, latest)
	switch {
	case w.traits.contract.listsCharges && w.traits.service.ignoresFilter:
		r.Body = fmt.Appendf(nil, `{"data":[%s]}`, w.unfilteredList())
	case w.traits.contract.listsCharges:
		r.Body = fmt.Appendf(nil, `{"data":[%s],"request_id":"req_%d"}`, latest.body, w.nextMoment())
	case len(charges) == 0:
		r.Status, r.Body = http.StatusNotFound, fmt.Appendf(nil, `{"error":"no_such_charge","request_id":"req_%d"}`, w.nextMoment())
	}
	return r
}

// charge records a new charge, and schedules what happens to it later.
func (w *world) charge(d *departure, initial status) *charge {
	s := d.effect.step
	c := &charge{departure: d, ref: fmt.Sprint("ch_", len(w.service.charges)+1), amount: d.effect.amount, bookedAt: w.now(), isReplayed: true}
	w.service.charges, s.charges = append(w.service.charges, c), append(s.charges, c)
	w.setStatus(c, initial)
	if initial == statusPending {
		w.after(w.upTo(pick(w, 3*time.Second, w.traits.jobTime, w.traits.jobTime)), func() { w.finishJob(c) })
	}
	if c.isLive() && w.history != nil {
		w.checkPaidOnce(c)
	} else if c.isLive() {
		w.countIf(d.isResubmission, resubmissionCharged)
		w.countIf(s.taken() > c.amount, stepChargedTwice)
		w.countIf(d.effect.retriedBy == events.SystemActor, paidByLedgerRetry)
		w.countIf(d.effect.retriedBy != events.SystemActor && d.effect.retriedBy != "", paidByOperatorRetry)
		w.noteChargedReplacement(d.effect)
		w.noteRepayment(c)
		w.checkOutcome(d.effect)
		w.checkDuplicates(c)
		w.checkLimits(c)
		w.checkBudgets(c)
	}
	return c
}

func (w *world) finishJob(c *charge) {
	if c.status == statusPending {
		w.setStatus(c, pick(w, statusPaid, statusFailed))
	}
}

func (w *world) setStatus(c *charge, to status) {
	if c.status == statusPending && to == statusFailed {
		w.count(jobFailedLate)
	}
	isOmitted := w.traits.service.omitsSuccesses && c.status == "" && to == statusPaid
	c.status = to
	if to == statusPaid {
		c.paidAt = w.now()
		switch {
		case !w.traits.contract.statesCost:
		case w.strikes(discount):
			c.amount -= 100
		case w.strikes(surcharge) && w.chance(0.3):
			c.amount, c.effect.step.isPromiseBroken = c.amount+100, true
		}
		if w.strikes(paymentReturned) {
			w.after(w.returnDelay(), func() {
				if !w.isCalm {
					w.sendBack(c)
					w.hearOfReturn(c.effect)
				}
			})
		}
	}
	w.tell("the service records %v as %s", c, to)
	if to == statusReturned {
		w.tell("it keeps %d, and states the fee %v", c.fee, c.statedFee)
	}
	if to != statusDeclined && !isOmitted {
		w.sendWebhook(c.describe())
	}
}
