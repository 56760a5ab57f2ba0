package explorer

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	large      = 900 // needs an approval
	small      = 60
	overBudget = 20_000 // needs no approval, so that it fails only at the admission

	paid     = events.OutcomeSucceeded
	declined = events.OutcomeFailed
)

// A move is something that can happen to an attempt. The search tries it on each attempt for which
// `when` holds, if the bounds leave room for its cost.
type move struct {
	name string
	cost bounds
	when func(*world, int) bool
	play func(*world, int)
}

var free, creates, rare, change = bounds{}, bounds{attempts: 1}, bounds{rare: 1}, bounds{changes: 1}

var moves = append([]move{
	{"request 900 as a new step", creates, canRequest(large), request(large)},
	{"request 60 as a new step", creates, canRequest(small), request(small)},
	{"retry", creates, isLatest, retry},
	{"an operator retries", creates, exists, retryAsOperator},
	{"an operator retries with `replace`", creates, isLatest, reissue},
	{"replace with 900", creates, isLatest, replace(large)},
	{"replace with 60", creates, isLatest, replace(small)},
	{"replace with more than the budget", creates, is(wire.StatePrepared, wire.StateAdmitted), replace(overBudget)},
	{"replace again, from a stale message", free, isReplaced, redeliver},
	{"approve", free, is(wire.StatePrepared), approve},
	{"deny", rare, is(wire.StatePrepared), deny},
	{"claim", free, is(wire.StateAdmitted), claim},
	{"settle as no_effect", free, is(wire.StateUnknown), settle(events.OutcomeNoEffect)},
	{"settle as failed", free, is(wire.StateUnknown), settle(declined)},
	{"settle as succeeded", free, isUnknownButPaid, settle(paid)},
	{"resubmit", free, is(wire.StateUnknown), resubmit},
	{"the webhook for its key arrives", free, isUnreported, deliverWebhook},
	{"a webhook repeats the known outcome", rare, isReported, deliverWebhook},
	{"the payment is returned, and corrected to zero", rare, isReturnable, returnPayment},
	{"version 2 changes the business key", change, canChangeKey, changeKey},
	{"`within` passes", change, canOutwaitKey, func(w *world, _ int) { w.wait(2 * time.Minute) }},
	{"a day passes, and ended effects are collected", change, canWait, collect},
}, results...)

// results are the moves that end a send.
var results = []move{
	{"the bank pays", free, is(wire.StateDispatched), answer(paid)},
	{"the bank declines", free, is(wire.StateDispatched), answer(declined)},
	{"the bank throttles", free, isSentWithKeepTrying(false), throttle},
	{"the bank throttles, and the ledger may retry", creates, isSentWithKeepTrying(true), throttle},
	{"the request is lost", rare, is(wire.StateDispatched), timeOut},
	{"the bank pays, and the response is lost", rare, is(wire.StateDispatched), loseAnswer(paid)},
	{"the bank declines, and the response is lost", rare, is(wire.StateDispatched), loseAnswer(declined)},
}

func is(states ...wire.State) func(*world, int) bool {
	return func(w *world, i int) bool { return w.effect(i) != nil && slices.Contains(states, w.effect(i).State) }
}

// canRequest lets a history begin with an approval, except with keep_trying, which an approval rules out.
func canRequest(amount int64) func(*world, int) bool {
	return func(w *world, i int) bool {
		isAllowed := i > 0 || w.keepsTrying == (amount == small)
		return i == w.used.attempts && isAllowed
	}
}

func isSentWithKeepTrying(want bool) func(*world, int) bool {
	return func(w *world, i int) bool { return is(wire.StateDispatched)(w, i) && w.keepsTrying == want }
}

func exists(w *world, i int) bool        { return i < w.used.attempts }
func isNewest(w *world, i int) bool      { return i == w.used.attempts-1 }
func isLatest(w *world, i int) bool      { return exists(w, i) && !isSuperseded(w, i) }
func isSuperseded(w *world, i int) bool  { return w.attempts[i].isSuperseded }
func isReplaced(w *world, i int) bool    { return w.attempts[i].isReplaced }
func isReported(w *world, i int) bool    { return w.transfers[i].isReported }
func isUnreported(w *world, i int) bool  { return w.transfers[i].outcome != "" && !isReported(w, i) }
func canChangeKey(w *world, i int) bool  { return isNewest(w, i) && !w.hasNewKey }
func canOutwaitKey(w *world, i int) bool { return canWait(w, i) && w.hasWithin() && w.period == 0 }

func isUnknownButPaid(w *world, i int) bool {
	return is(wire.StateUnknown)(w, i) && w.transfers[w.attempts[i].key].stands()
}

func isReturnable(w *world, i int) bool {
	key := w.attempts[i].key
	return is(wire.StateSettled)(w, i) && w.lastSent(key) == i && isReported(w, key) && w.transfers[key].stands()
}

// canWait excludes a send in flight, whose timeout is a move of its own.
func canWait(w *world, i int) bool { return isNewest(w, i) && !w.hasDayGone && !w.isSending() }

func (w *world) isSending() bool {
	for other := range w.used.attempts {
		if is(wire.StateDispatched)(w, other) {
			return true
		}
	}
	return false
}

func submission(step int, amount int64) aggregate.Prepare {
	payload := fmt.Sprintf(`{"account":"inv-7","amount":%d}`, amount)
	return rehearsal.Submit(rehearsal.Producer, "pay", payload, "run", events.CausalID(fmt.Sprint("step-", step)))
}

// submit decides a command, and adds the attempt that it creates, if any, to the model.
func (w *world) submit(c aggregate.Command, step int, amount int64) aggregate.Decision {
	return w.noteAttempt(w.Do(c), step, amount)
}

// noteAttempt records the attempt that a decision has created, if any.
func (w *world) noteAttempt(d aggregate.Decision, step int, amount int64) aggregate.Decision {
	n := w.used.attempts
	created := slices.IndexFunc(d.Events, func(ev events.Event) bool { return ev.Type == events.TypePrepared })
	if created < 0 {
		return d
	}
	e := w.State.Effect(d.Events[created].EffectID)
	w.ids[n], w.keys[n], w.preparedIn[n] = e.ID, e.Prepared.Binding.IdempotencyKey, e.PreparedIn
	a := attempt{step: step, key: slices.Index(w.keys[:], w.keys[n]), amount: amount, hasUnique: w.unique != "" || w.hasNewKey}
	if w.hand.stands {
		a.period = w.period
	}
	for i, t := range w.transfers[:n] {
		a.lapsed[i] = w.hasWithin() && t.stands() && t.isReported && t.reportedIn < w.period
		if w.attempts[i].step == step {
			w.attempts[i].isSuperseded = true
		}
	}
	w.attempts[n] = a
	w.used.attempts++
	return d
}

func request(amount int64) func(*world, int) {
	return func(w *world, i int) { w.submit(submission(i, amount), i, amount) }
}

func retry(w *world, i int) {
	a := w.attempts[i]
	c := submission(a.step, a.amount)
	c.Retry = true
	w.submit(c, a.step, a.amount)
}

func retryAsOperator(w *world, i int) {
	w.continueStep(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: w.ids[i]}, i, "an operator makes an attempt")
}

// reissue is no new request either, but it can change the idempotency key.
func reissue(w *world, i int) {
	a, n := w.attempts[i], w.used.attempts
	if w.submit(aggregate.RetryByOperator{Caller: rehearsal.Operator, EffectID: w.ids[i], Replace: true}, a.step, a.amount); w.used.attempts > n {
		w.attempts[n].lapsed = a.lapsed
	}
}

func throttle(w *world, i int) {
	w.continueStep(w.RateLimited(w.ids[i]), i, "the ledger makes an attempt")
}

// continueStep decides a command that may repeat the request of attempt i without its producer. That is no
// new request, so the end of `within` excuses no further payment.
func (w *world) continueStep(c aggregate.Command, i int, situation string) {
	a, n := w.attempts[i], w.used.attempts
	w.submit(c, a.step, a.amount)
	if w.used.attempts == n {
		return
	}
	w.count(situation)
	w.attempts[n].lapsed = a.lapsed
	if w.attempts[n].key != a.key || w.effect(n).Prepared.Binding.MaxCost["usd_cents"] != a.amount {
		w.fail("a retry has another key or amount")
	}
}

func replace(amount int64) func(*world, int) {
	return func(w *world, i int) {
		c, wasOpen := submission(w.attempts[i].step, amount), is(wire.StatePrepared, wire.StateAdmitted)(w, i)
		c.Replaces = w.ids[i]
		d := w.submit(c, w.attempts[i].step, amount)
		for earlier, a := range w.attempts[:i+1] {
			if a.step == w.attempts[i].step && isSuperseded(w, i) {
				w.attempts[earlier].isReplaced = true
			}
		}
		if !wasOpen || d.Refusal == nil || d.Repeat {
			return
		}
		w.count(w.history.move.name)
		if isOpen := is(wire.StatePrepared, wire.StateAdmitted)(w, i); isSuperseded(w, i) || isOpen != (amount == w.attempts[i].amount) {
			w.fail("a refused replacement must create no attempt, and stop the open one only if its amount differs")
		}
	}
}

func redeliver(w *world, i int) {
	c := submission(w.attempts[i].step, w.attempts[i].amount)
	c.Replaces, c.NoRevert = w.ids[i], true
	w.count(w.history.move.name)
	if d := w.Do(c); len(d.Events) > 0 {
		w.fail("a stale replacement has changed the ledger")
	}
}

func approve(w *world, i int) {
	shown := w.State.Pending(rehearsal.Approver, w.effect(i), w.At)
	if w.Do(w.Approve(rehearsal.Approver, w.ids[i])).Refusal != nil {
		return
	}
	w.attempts[i].isApproved = w.isByCaller
	for _, id := range shown.Lifts.OrZero().Holders {
		w.attempts[i].approved[w.attempts[w.number(id)].key] = true
	}
}

func deny(w *world, i int) {
	w.wasDenied, w.attempts[i].isRefused = true, true
	w.must(w.Deny(rehearsal.Approver, w.ids[i]))
}

func claim(w *world, i int) {
	w.At = max(w.At, w.State.NotBefore(w.effect(i)))
	w.Do(w.Claim(w.ids[i]))
	if w.effect(i).Claim == nil {
		w.count("a claim is refused")
		return
	}
	w.noteSend(i)
}

// tell completes r with the bank's reference and amount for attempt i, on its way to the ledger.
func (w *world) tell(i int, r *aggregate.Result) {
	w.noteReport(i, r.Outcome)
	if r.Outcome != events.OutcomeUnknown {
		r.ProviderRef, r.Cost = reference(w.attempts[i].key), w.cost(i, r.Outcome)
	}
}

func (w *world) cost(i int, outcome events.Outcome) events.Amounts {
	switch outcome {
	case paid:
		return events.Amounts{"usd_cents": w.transfers[w.attempts[i].key].amount}
	case declined:
		return events.Amounts{"usd_cents": 0}
	}
	return nil
}

func answer(outcome events.Outcome) func(*world, int) {
	return func(w *world, i int) {
		c := w.Report(w.ids[i], w.process(i, outcome, false), nil)
		w.tell(i, &c.Result)
		w.must(c)
	}
}

func timeOut(w *world, i int) { w.must(w.Report(w.ids[i], events.OutcomeUnknown, nil)) }

func loseAnswer(outcome events.Outcome) func(*world, int) {
	return func(w *world, i int) {
		w.process(i, outcome, false)
		timeOut(w, i)
	}
}

func settle(outcome events.Outcome) func(*world, int) {
	return func(w *world, i int) {
		w.noteReport(i, outcome)
		w.must(w.SettleAt(rehearsal.Operator, w.ids[i], outcome, w.cost(i, outcome)))
	}
}

func resubmit(w *world, i int) {
	if len(w.effect(i).Attempts) > 0 { // the bank would only reject it again
		return
	}
	if w.Do(w.Start(rehearsal.Operator, w.ids[i], events.MethodResubmitSameKey)).Refusal != nil {
		w.count("a resubmission is refused")
		return
	}
	w.noteSend(i)
	c := w.End(w.ids[i], w.process(i, paid, true), false)
	w.tell(i, &c.Result)
	w.must(c)
}

func deliverWebhook(w *world, key int) {
	i, before := w.lastSent(key), w.model
	r := aggregate.Result{Outcome: w.transfers[key].outcome, Evidence: events.Evidence{At: w.At, SHA256: events.DigestBytes([]byte(w.keys[key]))}}
	w.tell(i, &r)
	if c := w.State.CausalOf(w.ids[i]); c.Collected {
		w.count("a webhook names a collected effect")
		w.must(aggregate.ReportUnapplied{Tenant: c.Tenant, RunID: c.RunID, CausalID: c.CausalID, Operation: "pay", Fingerprint: r.Evidence.SHA256})
	} else if w.Do(aggregate.ReportWebhook{EffectID: w.ids[i], Result: r}).Refusal != nil {
		w.model = before // the bank will deliver it again
	}
}

func returnPayment(w *world, i int) {
	w.transfers[w.attempts[i].key].isReturned = true
	w.must(w.Correct(rehearsal.Operator, w.ids[i], events.Amounts{"usd_cents": 0}, true))
	if w.effect(i).OpenContradictions() > 0 {
		w.must(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: w.ids[i], Reason: "returned"})
	}
}

func changeKey(w *world, _ int) {
	w.hasNewKey = true
	w.must(w.RegisterBeside(w.version2))
}

func (w *world) wait(d time.Duration) {
	w.period++
	w.Tick(d)
	w.must(aggregate.Sweep{Limit: maxAttempts, Recheck: true})
}

// collect extends the task for later requests. Earlier effects are retained only until its first expiry.
func collect(w *world, _ int) {
	w.hasDayGone = true
	w.must(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Revision: w.State.Task("main", "t").Revision(),
		ExpiresAt: rehearsal.Start.Add(48 * time.Hour).String()}))
	w.Tick(25 * time.Hour)
	w.must(aggregate.Collect{Limit: maxAttempts})
	w.wait(0) // the open effects expire, and stay for a retry
}
