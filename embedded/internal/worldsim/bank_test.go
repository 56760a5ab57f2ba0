package worldsim

import (
	"regexp"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// This file holds the runs in which the service sends many payments back, and the owner has a rule for that.

var ruleRefusedInFormat8 = expect("a rule for returns was refused in the previous log format")

// A returnRule is what a version makes of the status "returned".
type returnRule int

const (
	returnIsFailure returnRule = iota // a failure at no cost, so the service keeps no fee
	returnIsUnknown                   // no rule matches
	returnIsReturn
)

// failureRule matches the rule of a query or a webhook for a failure, and the name of its message.
var failureRule = regexp.MustCompile(`(?m)^(    - \{when: .*?(response|request)\.json\.status in \["failed", "returned"\].*)$`)

var returnRuleTexts = map[returnRule]string{
	returnIsUnknown: "$1",
	returnIsReturn: "$1\n    - {when: '$2.json.status == \"returned\"', outcome: returned, provider_ref: $2.json.id, " +
		"cost: {usd_cents: $2.json.fee}}",
}

// rewrite changes the rules of a file in which a return is a failure. A response to a send cannot report a return.
func (r returnRule) rewrite(text string) string {
	if r == returnIsFailure {
		return text
	}
	return strings.ReplaceAll(failureRule.ReplaceAllString(text, returnRuleTexts[r]), `in ["failed", "returned"]`, `== "failed"`)
}

// A chargeReturn is the service's record of a charge that has come back.
type chargeReturn struct {
	fee       int64 // what the service has kept
	firstFee  int64 // it may raise the fee later
	statedFee any   // what its messages say

	returnedAt time.Time

	wasUnclear bool  // a message has misstated the fee
	wasClear   bool  // a message has stated it
	toldFee    int64 // the highest fee that the ledger has received
	toldAt     int   // the moment at which the ledger first received the return
}

// returnActions are added to the runs with a rule for returns.
var returnActions = []action{
	{(*world).payOut, 80, everyTheme},
	{(*world).payOutBlindly, 50, everyTheme},
	{(*world).returnRecent, 100, everyTheme},
	{(*world).refundAndReturn, 150, everyTheme},
	{(*world).repeatReturn, 60, everyTheme},
	{ifAttended((*world).followAdvice), 100, everyTheme},
	{(*world).addReturnRule, 100, everyTheme},
	{(*world).attend, 20, everyTheme},
	{ifAttended((*world).reviewReliances), 30, everyTheme},
	{ifAttended((*world).repay), 100, everyTheme},
	{(*world).returnJob, 80, everyTheme},
	{returnDuring((*world).pause), 25, everyTheme},
	{returnDuring((*world).recoverStore), 15, everyTheme},
}

// runReturns is [world.runSends] with a service that returns payments, early and late.
func (w *world) runReturns() {
	seed := w.random.Uint64()
	if seed%5 == 0 { // long waits are costly, and add nothing here
		seed++
	}
	w.chooseTraits(seed)
	t := &w.traits
	t.hasReturns, t.actions, t.jobTime, t.taskLife = true, 40, 20*time.Second, time.Hour
	t.switchesAfter /= 6
	t.formerRule = pick(w, returnIsFailure, returnIsUnknown)
	t.contract.isAutomatic = w.chance(0.7)
	t.faults[paymentReturned], t.faults[responseLost] = pick(w, 0.3, 0.6), pick(w, 0.1, 0.4)
	t.faults[slowJob] = max(t.faults[slowJob], 0.15)
	t.faults[webhookDuplicated], t.faults[webhookDelayed] = pick(w, 0.2, 0.6), pick(w, 0.1, 0.5)
	t.faults[connectionRefused], t.unclearReturns = min(t.faults[connectionRefused], 0.1), pick(w, 0, 0.2, 0.4)
	if w.chance(0.6) { // a false statement excuses the ledger
		t.faults[chargeDespiteError], t.faults[surcharge], t.faults[humanError] = 0, 0, 0
	}
	if !t.isUnattended && w.chance(0.5) {
		t.addRefunds()
		t.contract.isProtected = true // so that only the producer may have the payload
	}
	w.runSends()
	w.returnAfter(89 * day)
	w.returnAfter(2 * day)
}

const day = 24 * time.Hour

// newReturnRule returns the rule that the owner writes in a new version.
func (w *world) newReturnRule() returnRule {
	if w.traits.hasReturns && w.node.ledger.State().Format() >= 9 {
		return returnIsReturn
	}
	return w.traits.formerRule
}

func (w *world) returnRuleOf(e *effect) returnRule { return w.rules.versions[e.version-1].returns }

// addReturnRule adds a version that differs only in its rule for returns, which needs log format 9.
func (w *world) addReturnRule() {
	switch v := w.rules.newest(); {
	case v.returns == returnIsReturn:
	case w.newReturnRule() == returnIsReturn:
		w.register(v)
	default:
		v.returns = returnIsReturn
		if w.command(aggregate.RegisterOperation{Contract: w.traits.contract.compile(len(w.rules.versions)+1, v)}) {
			w.t.Fatal("a rule for returns was registered before log format 9, want a refusal")
		}
		w.count(ruleRefusedInFormat8)
	}
}

// payOut requests some payments while the approvers are at work, usually in a task that has room for them.
func (w *world) payOut() {
	if w.chance(0.5) {
		w.open(&task{opener: w.operator(), holders: w.staff(events.RoleProducer), budget: 200_000}, w.traits.taskLife, w.chance(0.2))
	}
	w.payNewInvoices()
	ifAttended((*world).followAdvice)(w)
	w.reviewCarefully()
	ifAttended((*world).followAdvice)(w)
	w.pass(w.upTo(time.Second))
}

// payOutBlindly loses the responses to some payments that come back, and often their webhooks too.
func (w *world) payOutBlindly() {
	faults := w.traits.faults
	w.traits.faults[responseLost], w.traits.faults[paymentReturned], w.traits.faults[webhookLost] = 1, 1, pick(w, 0, 0.4, 1)
	w.payOut()
	w.pass(sendTimeout + time.Second)
	w.traits.faults = faults
	if !w.traits.isUnattended {
		pick(w, w.queryAll, w.queryAll, w.settleByHand, w.resubmit, w.followAdvice)()
	}
}

// refundAndReturn lets a refund race with the return of its payment.
func (w *world) refundAndReturn() {
	c := pickRecent(w, w.service.charges, func(c *charge) bool { return c.status == statusPaid && c.effect.isPaid() })
	if c == nil || !w.rules.allowsRefunds || c.effect.step.producer.isGone {
		return
	}
	w.after(w.upTo(time.Second), func() { w.sendBack(c) })
	w.pass(w.upTo(pick(w, 10*time.Millisecond, 2*time.Second)))
	w.refund(c.effect)
	w.reviewCarefully()
	w.followAdvice()
	w.pass(2 * time.Second)
	w.reviewReliances()
}

// returnJob finishes a job and returns it at once, so that the two webhooks race.
func (w *world) returnJob() {
	if c := pickRecent(w, w.service.charges, func(c *charge) bool { return c.status == statusPending }); c != nil {
		w.setStatus(c, statusPaid)
		w.sendBack(c)
	}
}

func returnDuring(trouble func(*world)) func(*world) {
	return func(w *world) {
		trouble(w)
		w.returnRecent()
	}
}

// repay lets a producer read the change that a return has made, and follow its advice while the approvers are at work.
func (w *world) repay() {
	s := pickRecent(w, w.steps, func(s *step) bool {
		return s.isAccepted() && s.isFollowed() && s.latest().isReturned && !w.isCollected(s.latest())
	})
	if s == nil {
		return
	}
	c := pickRecent(w, s.charges, (*charge).isReturned)
	w.follow(s, w.view(s.latest()))
	w.reviewCarefully()
	w.followAdvice()
	if w.pass(w.upTo(time.Second)); c != nil {
		w.sendWebhook(c.describe())
	}
}

// repeatReturn sends the webhook of an earlier return again.
func (w *world) repeatReturn() {
	if c := pickRecent(w, w.service.charges, (*charge).isReturned); c != nil {
		w.sendWebhook(c.describe())
	}
}

// returnDelay returns how long a payment takes to come back. Some do so before their response has arrived.
func (w *world) returnDelay() time.Duration {
	if !w.traits.hasReturns {
		return w.upTo(30 * time.Second)
	}
	return w.upTo(pick(w, 50*time.Millisecond, 300*time.Millisecond, 3*time.Second, 30*time.Second))
}

func (w *world) returnRecent() {
	if c := pickRecent(w, w.service.charges, func(c *charge) bool { return c.status == statusPaid }); c != nil {
		w.sendBack(c)
		w.hearOfReturn(c.effect)
	}
}

// sendBack returns a payment, unless the owner has no file that could notice it.
func (w *world) sendBack(c *charge) {
	rule := w.returnRuleOf(c.effect)
	isNoticed := rule != returnIsUnknown || !c.effect.step.invoice.isRefund() && w.rules.newest().returns == returnIsReturn
	if c.status != statusPaid || !isNoticed {
		return
	}
	c.returnedAt = w.now()
	if rule == returnIsFailure {
		c.stateFee(0)
		w.setStatus(c, statusReturned)
		return
	}
	c.fee = pick[int64](w, 0, 0, 30, 150)
	c.firstFee = c.fee
	if w.strays(w.traits.unclearReturns) {
		whole := max(c.amount, c.effect.amount) // nothing can tell a lower amount from a fee
		c.statedFee, c.wasUnclear = pick[any](w, "to follow", -whole, whole, whole+200), true
	} else {
		c.stateFee(c.fee)
	}
	w.setStatus(c, statusReturned)
	if w.strays(0.3) {
		w.after(w.upTo(pick(w, time.Second, 10*time.Second)), func() {
			c.stateFee(c.fee + pick[int64](w, 0, 45))
			w.setStatus(c, statusReturned)
		})
	}
}

func (c *charge) stateFee(fee int64) { c.fee, c.statedFee, c.wasClear = fee, fee, true }

// returnAfter lets the node rest, collects, and then returns an old payment.
func (w *world) returnAfter(rest time.Duration) {
	w.switchOffFor(rest)
	c := pickRecent(w, w.service.charges, func(c *charge) bool {
		return c.status == statusPaid && w.returnRuleOf(c.effect) == returnIsReturn && c.effect.outcome == events.OutcomeSucceeded
	})
	if c == nil {
		return
	}
	w.sendBack(c)
	w.drain()
	w.checkLateReturn(c)
}
