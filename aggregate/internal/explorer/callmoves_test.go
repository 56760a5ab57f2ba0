package explorer

import (
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the moves for an operation that its producers perform. A step is one of its keys.

const (
	callTimeout    = 5 * time.Second
	settlingWindow = 90 * time.Second
)

var callContract = `name: pay
version: %s
adapter: {kind: caller}
timeout: ` + callTimeout.String() + `
exposes: [account, amount]
cost: {usd_cents: payload.amount}
reconcile:
  by_caller: true
  query: {url: "http://127.0.0.1:8099/payments/${idempotency_key}"}
  rules: [{when: response.status == 200, outcome: succeeded}, {when: response.status == 404, not_found: true}]
  not_found_is_conclusive: true
  settling_window: ` + settlingWindow.String() + "\n"

var rarelyCreates = bounds{attempts: 1, rare: 1}

var callMoves = []move{
	{"call with 60 and a new key", creates, canUseNewKey, callNewKey(small)},
	{"call with 900 and a new key", rarelyCreates, canUseNewKey, callNewKey(large)},
	{"call with 60 and a new key, and the node stops before the claim", rarelyCreates, canUseNewKey, admitNewKey},
	{"its producer calls again", free, isLatest, callAgain},
	{"the other producer calls, and replaces it", creates, isLatest, replaceCall(true, small)},
	{"its producer replaces it with 900", rarelyCreates, isLatest, replaceCall(false, large)},
	{"its producer replaces it, and the node stops before the claim", rarelyCreates, isLatest, admitReplacement},
	{"the key is claimed again, and a restore loses that", bounds{attempts: 1, changes: 1}, isLatest, loseCall},
	{"its secret is sent again", free, hasStarted, reuseSecret},
	{"approve the call", free, is(wire.StatePrepared), approve},
	{"deny the call", free, is(wire.StatePrepared), deny},
	{"revoke the call", rare, isLatest, revoke},

	{"the function pays", free, canAct, act(paid)},
	{"the function is declined", free, canAct, act(declined)},
	{"the function reports the truth", free, isRunning, reportTruth},
	{"the function reports its decline as nothing done", rare, isRunningAfterDecline, report(events.OutcomeNoEffect)},
	{"the function raises, and its request is still in transit", free, isRunning, raise(events.EndingComplete)},
	{"the function is canceled, and its work goes on", rare, isRunning, raise(events.EndingAbandoned)},
	{"a library that states no ending reports that cancellation", rare, isRunning, raise("")},
	{"the settling window passes during a search", free, canWaitOutWindow, waitOutWindow},
	{"its producer finds nothing", free, isUnknownCallUnprocessed, findNothing},
	{"the deadline passes during a restart", rare, is(wire.StateDispatched), outlast},
	{"the report of an ended process arrives", free, hasEndedSilently, reportTruth},

	{"an operator ends the process, and settles truthfully", free, is(wire.StateUnknown), settleCallTruthfully},
	{"an operator ends the process, and overlooks its payment", rare, isUnknownCallPaid, settleCall(events.OutcomeNoEffect)},
	{"a query gets the truth", free, is(wire.StateUnknown), query(false)},
	{"a query finds only an accepted job", free, isUnknownCallProcessed, query(true)},
	{"the webhook for its request arrives", free, isUnreported, deliverCallWebhook},
	{"the other producer finds the payment", free, isPaid, find},
	{"the call's payment is returned, and corrected to zero", rare, isCallReturnable, returnCall},
	{"version 2 of the call changes the business key", change, canChangeKey, changeKey},
	{"a month passes, and ended calls are collected", change, canWait, collectCalls},
}

// canUseNewKey allows a second key only if `unique` relates it to the first.
func canUseNewKey(w *world, i int) bool {
	isWorthwhile := i == 0 || w.unique != ""
	return i == w.used.attempts && i < 2 && isWorthwhile && !w.hasLostCall
}

func hasStarted(w *world, i int) bool { return w.functions[i].hasStarted }
func isRunning(w *world, i int) bool  { return w.functions[i].isRunning }
func isPaid(w *world, i int) bool     { return w.transfers[i].stands() }

func canAct(w *world, i int) bool {
	f := w.functions[i]
	isAtWork := f.isRunning || f.isInTransit || f.hasWorkLeft
	return isAtWork && w.transfers[i].outcome == ""
}

func isUnknownCallUnprocessed(w *world, i int) bool {
	return is(wire.StateUnknown)(w, i) && w.transfers[i].outcome == ""
}

// canWaitOutWindow leaves the later attempts to the long searches, because each wait doubles the states.
func canWaitOutWindow(w *world, i int) bool {
	isWorthwhile := i == 0 || w.limit.rare > 1
	return isWorthwhile && isUnknownCallUnprocessed(w, i) && !w.functions[i].hasWaited
}

func isRunningAfterDecline(w *world, i int) bool {
	return isRunning(w, i) && w.transfers[i].outcome == declined
}

func hasEndedSilently(w *world, i int) bool {
	return hasStarted(w, i) && !isRunning(w, i) && !w.functions[i].hasReported && !w.transfers[i].isReturned
}

func isUnknownCallPaid(w *world, i int) bool { return is(wire.StateUnknown)(w, i) && isPaid(w, i) }

func isUnknownCallProcessed(w *world, i int) bool {
	return is(wire.StateUnknown)(w, i) && isUnreported(w, i)
}

func isCallReturnable(w *world, i int) bool {
	// Otherwise its webhook may have settled a later attempt ("Retries" in specification section
	// 5).
	isCredited := w.lastSent(w.attempts[i].key) == i
	return isCredited && is(wire.StateSettled)(w, i) && isPaid(w, i) && isReported(w, i) && !isRunning(w, i)
}

func producer(isOther bool) aggregate.Caller {
	if isOther {
		return rehearsal.Other
	}
	return rehearsal.Producer
}

// A call is a request to begin.
type call struct {
	step     int
	amount   int64
	isOther  bool
	secret   int
	replaces events.EffectID
	isFused  bool // the claim of a first attempt shares its admission's entry
}

// callLike returns the request of attempt i with a fresh secret. Secrets that have won nothing are all alike.
func (w *world) callLike(i int) call {
	return call{step: w.attempts[i].step, amount: w.attempts[i].amount, isOther: w.functions[i].isOther, secret: w.secrets}
}

// admit decides the first half of effect.begin, and returns the attempt that may then be claimed, or nil.
func (w *world) admit(r call) *aggregate.Effect {
	c, n := rehearsal.PrepareAs(producer(r.isOther), wire.PrepareRequest{TaskID: "long", Operation: "pay", Payload: submission(r.step, r.amount).Request.Payload,
		SealedContext: rehearsal.Sealed(wire.CallerRun("pay"), events.CausalID(fmt.Sprint("key-", r.step)))}), w.used.attempts
	c.Admit, c.Replaces, c.NonceSHA256 = true, r.replaces, aggregate.DigestNonce(fmt.Sprint(r.secret))
	commands := []aggregate.Command{c}
	if r.isFused {
		commands = append(commands, w.fusedClaims(c)...)
	}
	d := w.noteAttempt(w.Batch(commands...)[0], r.step, r.amount)
	if w.used.attempts > n {
		w.functions[n].isOther = r.isOther
	}
	if d.Frozen || d.Refusal != nil {
		return nil
	}
	return w.State.Effect(d.EffectID)
}

// fusedClaims returns the claim that follows c in its entry, if any. A trial on a copy yields the effect.
func (w *world) fusedClaims(c aggregate.Prepare) []aggregate.Command {
	trial := *w
	d := trial.Do(c)
	e := trial.State.Effect(d.EffectID)
	if len(d.Events) == 0 || d.Refusal != nil || e.State != wire.StateAdmitted || e.Prepared.Binding.Retry != nil {
		return nil
	}
	w.count("a call is claimed in its admission's entry")
	return []aggregate.Command{trial.claimCall(e.ID, c.NonceSHA256)}
}

func (w *world) claimCall(id events.EffectID, nonce events.Digest) aggregate.ClaimEffect {
	c := w.Claim(id)
	c.NonceSHA256, c.DeadlineMS = nonce, callTimeout.Milliseconds()
	return c
}

// begin decides a request as the node does, and starts the function if the reply grants it.
func (w *world) begin(r call) {
	r.isFused = true
	e, secret := w.admit(r), fmt.Sprint(r.secret)
	if e == nil {
		return
	}
	if e.State == wire.StateAdmitted {
		w.At = max(w.At, w.State.NotBefore(e))
		w.Do(w.claimCall(e.ID, aggregate.DigestNonce(secret)))
	}
	if w.State.IsGranted(w.State.Effect(e.ID), secret, w.At) {
		w.noteGrant(w.number(e.ID), r)
	}
}

func callNewKey(amount int64) func(*world, int) {
	return func(w *world, i int) { w.begin(call{step: i, amount: amount, secret: w.secrets}) }
}

func admitNewKey(w *world, i int) { w.admit(call{step: i, amount: small, secret: w.secrets}) }

func callAgain(w *world, i int) { w.begin(w.callLike(i)) }

func replaceCall(byOther bool, amount int64) func(*world, int) {
	return func(w *world, i int) {
		r := w.callLike(i)
		r.isOther, r.amount, r.replaces = r.isOther != byOther, amount, w.ids[i]
		w.begin(r)
	}
}

func admitReplacement(w *world, i int) {
	r := w.callLike(i)
	r.amount, r.replaces = small, w.ids[i]
	w.admit(r)
}

// reuseSecret is a delayed copy of the request that won attempt i.
func reuseSecret(w *world, i int) {
	r, before := w.callLike(i), w.used.attempts
	r.secret = w.functions[i].secret
	r.replaces = w.ids[i]
	w.count(w.history.move.name)
	if w.begin(r); w.used.attempts > before {
		w.fail("a used secret has created an attempt")
	}
}

// loseCall starts a function in a history that is then lost. The owner allows new requests in spite of the gap.
func loseCall(w *world, i int) {
	lost := *w
	if replaceCall(false, w.attempts[i].amount)(&lost, i); lost.secrets == w.secrets {
		return
	}
	w.hasLostCall = true
	w.must(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time,
		Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "restored", Allowed: []events.OperationName{"pay"}}})
	w.must(aggregate.LoseTrack{Limit: maxAttempts})
}

// revoke closes the key, even if it is too late for the attempt.
func revoke(w *world, i int) {
	if len(w.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: w.ids[i]}).Events) > 0 {
		w.wasDenied, w.attempts[i].isRefused = true, true
	}
}

func act(outcome events.Outcome) func(*world, int) {
	return func(w *world, i int) {
		w.transfers[i] = transfer{outcome: outcome, amount: w.attempts[i].amount}
		w.functions[i].isInTransit, w.functions[i].hasWorkLeft = false, false
	}
}

func reportTruth(w *world, i int) { report(w.truth(i))(w, i) }

func report(outcome events.Outcome) func(*world, int) { return reportEnding(outcome, "") }

// raise ends a function without an outcome. If the bank has not acted yet, it still can.
func raise(ending events.Ending) func(*world, int) {
	return func(w *world, i int) {
		if f := &w.functions[i]; canAct(w, i) {
			f.isInTransit, f.hasWorkLeft, f.hasWaited = true, ending != events.EndingComplete, false
		}
		reportEnding(events.OutcomeUnknown, ending)(w, i)
	}
}

// waitOutWindow lets a request in transit get lost. A search that began before must not count.
func waitOutWindow(w *world, i int) {
	began := w.At
	w.Tick(2 * settlingWindow)
	if reportNothingFound(w, i, began) && w.functions[i].isInTransit {
		w.fail("a search counts, although the request could still arrive when it began")
	}
	w.functions[i].isInTransit, w.functions[i].hasWaited = false, true
}

func findNothing(w *world, i int) {
	if !reportNothingFound(w, i, w.At) {
		w.count("finding nothing proves nothing")
	}
}

func reportNothingFound(w *world, i int, began events.Instant) (isSettled bool) {
	c := aggregate.FinishCall{Caller: producer(w.functions[i].isOther), EffectID: w.ids[i], SearchedAt: began,
		Result: aggregate.Result{Outcome: events.OutcomeNoEffect}}
	if len(w.Do(c).Events) == 0 {
		return false
	}
	w.noteOutcome(i, events.OutcomeNoEffect)
	return true
}

func reportEnding(outcome events.Outcome, ending events.Ending) func(*world, int) {
	return func(w *world, i int) {
		f := &w.functions[i]
		f.isRunning, f.hasReported = false, true
		c := aggregate.FinishCall{Caller: producer(f.isOther), EffectID: w.ids[i], Nonce: fmt.Sprint(f.secret), Ending: ending,
			Result: aggregate.Result{Outcome: outcome}}
		if w.effect(i) == nil {
			return
		}
		w.must(c)
		w.noteOutcome(i, outcome)
		if d := w.Do(c); d.Refusal != nil || len(d.Events) > 0 {
			w.fail("a repeated report is refused, or has changed the ledger")
		}
	}
}

func outlast(w *world, _ int) {
	if w.Restart(); len(w.State.Orphans()) > 0 {
		w.fail("a restart has ended a producer's claim")
	}
	w.Tick(callTimeout + aggregate.Grace)
	w.must(aggregate.Sweep{Limit: maxAttempts})
}

func settleCallTruthfully(w *world, i int) { settleCall(w.truth(i))(w, i) }

func settleCall(outcome events.Outcome) func(*world, int) {
	return func(w *world, i int) {
		f := &w.functions[i]
		f.isRunning, f.isInTransit, f.hasWorkLeft = false, false, false
		w.must(w.SettleAt(rehearsal.Operator, w.ids[i], outcome, callCost(outcome)))
		w.noteOutcome(i, outcome)
	}
}

func callCost(outcome events.Outcome) events.Amounts {
	if outcome == declined {
		return events.Amounts{"usd_cents": 0}
	}
	return nil
}

func query(isJob bool) func(*world, int) {
	return func(w *world, i int) {
		before, outcome := w.State, w.transfers[i].outcome
		w.must(w.Start(rehearsal.Operator, w.ids[i], events.MethodQuery))
		c := w.End(w.ids[i], outcome, outcome == "")
		c.Result.Cost = callCost(outcome)
		if isJob {
			c.Result.Outcome, c.Result.Means, c.Result.Cost = paid, events.MeansAccepted, nil
		}
		switch w.must(c); {
		case is(wire.StateUnknown)(w, i):
			w.count("a query proves nothing about a call")
			w.State = before
		case !isJob:
			w.noteOutcome(i, outcome)
		}
	}
}

// deliverCallWebhook delivers the result of attempt i, which names only its idempotency key.
func deliverCallWebhook(w *world, i int) {
	outcome, named := w.transfers[i].outcome, w.ids[w.lastSent(w.attempts[i].key)]
	r := aggregate.Result{Outcome: outcome, Cost: callCost(outcome), Evidence: events.Evidence{At: w.At, SHA256: events.DigestOf(i)}}
	var c aggregate.Command = aggregate.ReportWebhook{EffectID: named, Result: r}
	if left := w.State.CausalOf(named); left.Collected {
		c = aggregate.ReportUnapplied{Tenant: left.Tenant, RunID: left.RunID, CausalID: left.CausalID, Operation: "pay", Fingerprint: r.Evidence.SHA256}
	}
	if len(w.Do(c).Events) > 0 {
		w.noteOutcome(i, outcome)
	}
}

func find(w *world, i int) {
	c := aggregate.FinishCall{Caller: producer(!w.functions[i].isOther), EffectID: w.ids[i], Result: aggregate.Result{Outcome: paid}}
	if len(w.Do(c).Events) > 0 {
		w.noteOutcome(i, paid)
	}
}

// returnCall has an operator sign that nothing stands under the idempotency key, whose attempts no webhook can
// tell apart.
func returnCall(w *world, i int) {
	w.transfers[i].isReturned = true
	for n, a := range w.attempts {
		if a.isSent && a.key == w.attempts[i].key {
			w.functions[n].isCleared = true
		}
	}
	w.must(w.Correct(rehearsal.Operator, w.ids[i], events.Amounts{"usd_cents": 0}, true))
}

func collectCalls(w *world, _ int) {
	w.hasDayGone = true
	for i := range w.functions {
		w.functions[i].isInTransit = false
	}
	w.wait(31 * 24 * time.Hour)
	w.must(aggregate.Collect{Limit: maxAttempts})
}
