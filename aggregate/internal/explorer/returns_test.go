package explorer

import (
	"fmt"
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// This file searches the histories in which the bank reports that a payment has come back. The bank returns a payment
// at the moment when the ledger is told, because nothing can observe an earlier return.

const (
	returnFee  = 3
	returnRule = "{when: request.json.returned, outcome: returned, provider_ref: request.json.id, cost: {usd_cents: request.json.fee}}, "
)

// A comeback records what has happened to a transfer beyond its payment.
type comeback struct {
	fee        int64
	isClear    bool // a webhook has stated the return and its fee
	isDisputed bool // a webhook about a return could not be right or be read, and no operator has looked at it
}

var returns = subject{hasReturnRule: true, setUp: setUpSends, judge: judgeReturns, moves: returnMoves(), situations: []string{
	"a returned payment is made again in its step",
	"a return settles an unknown effect",
	"a return arrives after a later attempt",
	"a return is deferred",
	"an operator's settlement applies a deferred return",
	"an operator records the return of an unknown effect",
	"the books match the bank's, with a fee",
}}

func returnMoves() []move {
	all := []move{
		{"request 60 as a new step", creates, func(w *world, i int) bool { return i == w.used.attempts }, request(small)},
		{"the payment comes back", rare, stands, giveBack(0)},
		{"the payment comes back, less a fee", rare, stands, giveBack(returnFee)},
		{"the bank pays, and the return overtakes the response", rare, isFirstSend, overtakeResponse},
		{"the return is reported again, without its fee", free, isClearlyReturned, repeatReturn},
		{"the fee of the return is reported later", free, lacksFee, giveBack(returnFee)},
		{"the payment comes back, with an unreadable fee", rare, stands, troubling(giveBackUnreadably)},
		{"the payment comes back, and no rule reads that", rare, stands, troubling(giveBackWithoutRule)},
		{"a return keeps the whole amount, so the payment stands", rare, stands, troubling(keepWholeAmount)},
		{"a return names another payment", rare, standsWithReference, troubling(returnOtherPayment)},
		{"the payment comes back, and only an operator records that", rare, stands, recordReturn},
		{"an operator records the unclear return", free, isUnclearlyReturned, recordReturn},
		{"resubmit, and the response is lost", free, is(wire.StateUnknown), troubling(resubmitInVain)},
		{"settle as succeeded, with the reference", free, isUnknownButProcessed, troubling(settleWithReference)},
	}
	for _, m := range moves {
		switch m.name {
		case "retry", "an operator retries with `replace`", "replace with 60", "claim", "the bank pays", "the bank throttles",
			"the bank throttles, and the ledger may retry", "the bank pays, and the response is lost", "the webhook for its key arrives",
			"a webhook repeats the known outcome":
			all = append(all, m)
		case "settle as no_effect", "settle as succeeded", "resubmit":
			all = append(all, move{m.name, m.cost, m.when, troubling(m.play)})
		}
	}
	return all
}

func TestEveryPlainHistoryOfAReturn(t *testing.T) {
	returns.explore(t, bounds{attempts: 2, rare: 1}.in(refusing))
}

func TestEveryShortHistoryOfAReturn(t *testing.T) {
	tiertest.System(t)
	returns.cover(t, bounds{attempts: 2, rare: 2}.in(refusing), bounds{attempts: 2, rare: 1}.in(noUnique, keepingTrying))
}

func TestEveryLongHistoryOfAReturn(t *testing.T) {
	tiertest.Soak(t)
	returns.cover(t, bounds{attempts: 2, rare: 3}.in(refusing), bounds{attempts: 2, rare: 2}.in(noUnique, keepingTrying),
		bounds{attempts: 3, rare: 1}.in(refusing))
}

// troubling marks a move after which a return may need an operator ("Returns" in specification section 9).
func troubling(play func(*world, int)) func(*world, int) {
	return func(w *world, i int) {
		before := w.State
		play(w, i)
		if w.State != before {
			w.mayNeedOperator = true
		}
	}
}

func stands(w *world, key int) bool            { return w.transfers[key].stands() }
func isClearlyReturned(w *world, key int) bool { return w.comebacks[key].isClear }
func lacksFee(w *world, key int) bool          { return isClearlyReturned(w, key) && w.comebacks[key].fee == 0 }

func standsWithReference(w *world, key int) bool {
	return stands(w, key) && w.effect(w.lastSent(key)).ProviderRef() != ""
}

func isUnclearlyReturned(w *world, key int) bool {
	return w.transfers[key].isReturned && !w.State.View(w.effect(w.lastSent(key)), w.At).Undone
}

func isFirstSend(w *world, i int) bool {
	return is(wire.StateDispatched)(w, i) && w.transfers[w.attempts[i].key].outcome == ""
}

func isUnknownButProcessed(w *world, i int) bool {
	return is(wire.StateUnknown)(w, i) && w.transfers[w.attempts[i].key].outcome == paid
}

func reference(key int) string { return fmt.Sprint("transfer-", key) }

// reportReturn delivers a webhook for a key, and reports whether the ledger has accepted it. A negative fee is unreadable.
func (w *world) reportReturn(key int, reference string, fee int64) bool {
	i := w.lastSent(key)
	r := aggregate.Result{Outcome: events.OutcomeReturned, ProviderRef: reference, CostInvalid: fee < 0,
		Evidence: events.Evidence{At: w.At, SHA256: events.DigestBytes(fmt.Append(nil, reference, fee))}}
	if fee > 0 {
		r.Cost = events.Amounts{"usd_cents": fee}
	}
	wasUnknown := is(wire.StateUnknown)(w, i)
	d := w.Do(aggregate.ReportWebhook{EffectID: w.ids[i], Result: r})
	for _, ev := range d.Events {
		switch {
		case ev.Type == events.TypePrepared:
			w.fail("the ledger retries a returned payment without a request")
		case ev.Type == events.TypeEvidenceDeferred:
			w.count("a return is deferred")
		case ev.Type == events.TypeReturned && wasUnknown:
			w.count("a return settles an unknown effect")
		case ev.Type == events.TypeReturned && !isNewest(w, i):
			w.count("a return arrives after a later attempt")
		}
	}
	return d.Refusal == nil
}

func giveBack(fee int64) func(*world, int) {
	return func(w *world, key int) {
		if w.reportReturn(key, reference(key), fee) {
			w.transfers[key].isReturned, w.comebacks[key].fee, w.comebacks[key].isClear = true, fee, true
		}
	}
}

func overtakeResponse(w *world, i int) {
	w.process(i, paid, false)
	giveBack(returnFee)(w, w.attempts[i].key)
	answer(paid)(w, i)
}

func repeatReturn(w *world, key int) {
	w.count(w.history.move.name)
	before := w.State
	w.reportReturn(key, reference(key), 0)
	if w.State != before && !w.mayNeedOperator {
		w.fail("a repeated return has changed the ledger")
	}
}

func giveBackUnreadably(w *world, key int) {
	if w.reportReturn(key, reference(key), -1) {
		w.transfers[key].isReturned, w.comebacks[key] = true, comeback{fee: returnFee, isDisputed: true}
	}
}

func giveBackWithoutRule(w *world, key int) {
	c := w.State.CausalOf(w.ids[w.lastSent(key)])
	w.must(aggregate.ReportUnapplied{Tenant: c.Tenant, RunID: c.RunID, CausalID: c.CausalID, Operation: "pay", Fingerprint: events.ZeroDigest, IsReturn: true})
	w.transfers[key].isReturned, w.comebacks[key] = true, comeback{fee: returnFee, isDisputed: true}
}

func keepWholeAmount(w *world, key int) {
	if w.reportReturn(key, reference(key), w.transfers[key].amount) {
		w.comebacks[key].isDisputed = true
	}
}

func returnOtherPayment(w *world, key int) {
	if w.reportReturn(key, "another transfer", 0) {
		w.comebacks[key].isDisputed = true
	}
}

func resubmitInVain(w *world, i int) {
	if len(w.effect(i).Attempts) > 0 || w.Do(w.Start(rehearsal.Operator, w.ids[i], events.MethodResubmitSameKey)).Refusal != nil {
		return
	}
	w.noteSend(i)
	w.process(i, paid, true)
	w.must(w.End(w.ids[i], events.OutcomeUnknown, false))
}

func settleWithReference(w *world, i int) {
	c := w.Settle(rehearsal.Operator, w.ids[i], paid)
	c.ProviderRef, c.Signed = reference(w.attempts[i].key), nil
	w.noteReport(i, paid)
	w.must(c)
	if w.effect(i).Returned != nil {
		w.count("an operator's settlement applies a deferred return")
	}
}

// recordReturn has an operator record the return and its fee, which must work in every state but during a send.
func recordReturn(w *world, key int) {
	i, t := w.lastSent(key), &w.transfers[key]
	if is(wire.StateDispatched)(w, i) {
		return
	}
	if !t.isReturned {
		t.isReturned, w.comebacks[key].fee = true, returnFee
	}
	correct := func(cents int64, releasesKey bool) {
		w.must(w.Correct(rehearsal.Operator, w.ids[i], events.Amounts{"usd_cents": cents}, releasesKey))
	}
	if is(wire.StateUnknown)(w, i) {
		w.count("an operator records the return of an unknown effect")
	} else if w.State.View(w.effect(i), w.At).Outcome != paid { // a fee must be below the charge
		correct(t.amount, false)
	}
	correct(w.comebacks[key].fee, true)
	w.Do(aggregate.Acknowledge{Caller: rehearsal.Operator, EffectID: w.ids[i], Reason: "returned"}) // unless nothing is open
	t.isDenied, w.comebacks[key].isDisputed = false, false
	if !w.State.View(w.effect(i), w.At).Undone {
		w.fail("an operator cannot record a return")
	}
}

func judgeReturns(w *world) {
	judgeSends(w)
	isOpen := false
	for i := range w.used.attempts {
		e, key := w.effect(i), w.attempts[i].key
		fate := w.verdict(i, w.At).Fate
		switch isLastSent := w.attempts[i].isSent && w.lastSent(key) == i; {
		case len(e.Contradicted)+len(e.Deferred) > 0 && !w.mayNeedOperator:
			w.fail("the order of the bank's reports has raised an alarm")
		case !isLastSent:
		case w.comebacks[key].isDisputed && w.State.View(e, w.At).Undone && w.transfers[key].stands():
			w.fail("an unclear return has undone a payment that stands")
		case w.comebacks[key].isClear && !w.mayNeedOperator && isLatest(w, i) && fate != wire.FateUndone:
			w.fail("the fate of a returned payment is `" + string(fate) + "`")
		}
		isOpen = isOpen || fate == wire.FateUnknown || e.OpenContradictions() > 0 || is(wire.StateDispatched, wire.StateUnknown)(w, i)
	}
	if !isOpen && !slices.ContainsFunc(w.transfers[:], func(t transfer) bool { return t.isDenied }) {
		w.judgeBooks()
	}
}

// judgeBooks checks that the task has spent what the bank has paid and kept.
func (w *world) judgeBooks() {
	var payments, fees int64
	for key, t := range w.transfers {
		fees += w.comebacks[key].fee
		if t.stands() {
			payments += t.amount
		}
	}
	if spent := w.State.Task("main", "t").Accounts["usd_cents"].Spent; spent != payments+fees {
		w.fail(fmt.Sprintf("the task has spent %d, but the bank has paid %d and kept %d", spent, payments, fees))
	}
	if fees > 0 {
		w.count("the books match the bank's, with a fee")
	}
}
