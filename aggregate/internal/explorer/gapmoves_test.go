package explorer

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file has the moves for one step whose ledger is restored. A restore continues from a backup of the present state,
// and the bank then records what the lost ledger did. Two restores of one backup therefore equal one longer gap.

const corrected = 50

var gaps = subject{hasReturnRule: true, setUp: setUpGaps, judge: judgeGaps, moves: gapMoves, situations: gapSituations}

var gapMoves = []move{
	{"the producer requests 60", free, whileRunning, requestPlainly(small)},
	{"the producer requests 50", free, afterGap, requestPlainly(corrected)},
	{"the producer retries", free, ofLatest, retry},
	{"the producer replaces the attempt with 50", free, ofLatest, func(w *world, i int) { w.replaceWithCorrected(w.ids[i]) }},
	{"the producer replaces a lost attempt with 50", free, afterGap, func(w *world, _ int) { w.replaceWithCorrected(lostEffect) }},
	{"it is sent, and paid", free, whileIn(wire.StateAdmitted), send(paid)},
	{"it is sent, and declined", free, whileIn(wire.StateAdmitted), send(declined)},
	{"it is sent, and throttled", rare, whileIn(wire.StateAdmitted), send("")},

	{"a restore leaves a gap", change, whileRunning, beginGap},
	{"an operator dismisses the listed keys, and a restore leaves a gap", change, hasOpenKeys, dismissBeforeGap},
	{"in the gap, the bank pays 60", free, canSendInGap, sendInGap(paid, small)},
	{"in the gap, the bank pays 50", rare, canSendInGap, sendInGap(paid, corrected)},
	{"in the gap, the bank declines", rare, canSendInGap, sendInGap(declined, small)},
	{"the payment comes back", rare, func(w *world, key int) bool { return w.isKey(key) && w.payouts[key].stands() }, comeBack},
	{"the owner lists the payments", free, duringGap, list(false)},
	{"the owner lists the declines too", free, duringGap, list(true)},

	{"the latest webhook for its key arrives", free, hasPayout, func(w *world, key int) { w.announce(key, w.payouts[key].news()) }},
	{"the success of a returned payment arrives late", free, wasReturned, func(w *world, key int) { w.announce(key, paid) }},
	{"a query gets the truth", free, whileIn(wire.StateUnknown), queryPayout},
	{"resubmit", free, whileIn(wire.StateUnknown), refuseResubmission},
	{"an operator records the truth", free, whileIn(wire.StateUnknown, wire.StateSettled), recordTruth},
	{"an operator retries with `replace`", free, canReissue, reissue},
	{"an operator dismisses the listed keys", rare, hasOpenKeys, dismissKeys},
}

const lostEffect events.EffectID = "01K00000000000000000000000"

// setUpGaps learns the step's idempotency keys from a copy of the ledger.
func setUpGaps(w *world) {
	w.must(aggregate.ChangePolicy{Text: stepPolicy})
	trial := *w
	requestPlainly(small)(&trial, 0)
	for i := range w.stepKeys {
		w.stepKeys[i] = trial.keys[i]
		trial.must(trial.Claim(trial.ids[i]))
		report := trial.Report(trial.ids[i], declined, nil)
		trial.describePayout(i, &report.Result)
		trial.must(report)
		c := submission(0, small+int64(i)+1)
		c.Replaces = trial.ids[i]
		trial.submit(c, 0, 0)
	}
}

func duringGap(w *world, i int) bool    { return i == 0 && w.isInGap }
func whileRunning(w *world, i int) bool { return i == 0 && !w.isInGap }
func afterGap(w *world, i int) bool     { return whileRunning(w, i) && w.State.Head().Gap != nil }
func ofLatest(w *world, i int) bool     { return isNewest(w, i) && !w.isInGap }

func whileIn(states ...wire.State) func(*world, int) bool {
	return func(w *world, i int) bool { return !w.isInGap && is(states...)(w, i) }
}

func (w *world) isKey(key int) bool { return key < len(w.payouts) }

func hasPayout(w *world, key int) bool {
	return !w.isInGap && w.isKey(key) && w.payouts[key].outcome != ""
}

func wasReturned(w *world, key int) bool { return hasPayout(w, key) && w.payouts[key].isReturned }

func hasOpenKeys(w *world, i int) bool {
	return whileRunning(w, i) && slices.ContainsFunc(w.payouts[:], func(p payout) bool { return p.isListed && !p.isDismissed })
}

// canReissue has the operator check the bank's records first, as the remedy's risk says.
func canReissue(w *world, i int) bool { return ofLatest(w, i) && w.standingKey() < 0 }

// canSendInGap excludes a second payment, which the lost ledger has prevented.
func canSendInGap(w *world, i int) bool {
	return duringGap(w, i) && w.standingKey() < 0 && w.nextKey() >= 0
}

func requestPlainly(amount int64) func(*world, int) {
	return func(w *world, _ int) { w.submit(submission(0, amount), 0, amount) }
}

func (w *world) replaceWithCorrected(id events.EffectID) {
	c := submission(0, corrected)
	c.Replaces = id
	w.submit(c, 0, corrected)
}

// send claims an attempt, and reports the bank's answer. An empty outcome is a throttled request.
func send(outcome events.Outcome) func(*world, int) {
	return func(w *world, i int) {
		key := w.keyOf(i)
		if key < 0 { // beyond the bound
			return
		}
		w.At = max(w.At, w.State.NotBefore(w.effect(i)))
		if w.Do(w.Claim(w.ids[i])); w.effect(i).Claim == nil {
			return
		}
		w.judgePayout(key)
		switch p := &w.payouts[key]; {
		case p.outcome != "": // the bank repeats a decline that the list has left out
		case outcome == "":
			w.must(w.RateLimited(w.ids[i]))
			return
		default:
			p.outcome, p.amount = outcome, w.attempts[i].amount
		}
		c := w.Report(w.ids[i], w.payouts[key].outcome, nil)
		w.describePayout(key, &c.Result)
		w.must(c)
	}
}

// describePayout completes r with the bank's reference and amount.
func (w *world) describePayout(key int, r *aggregate.Result) {
	r.ProviderRef, r.Cost = reference(key), events.Amounts{"usd_cents": 0}
	if r.Outcome == paid {
		r.Cost["usd_cents"] = w.payouts[key].amount
	}
	if r.Outcome == events.OutcomeReturned {
		r.Cost["usd_cents"] = returnFee
	}
}

func (w *world) confirm(c aggregate.ConfirmPlace) {
	c.Place.Node, c.Place.Place = rehearsal.Node, "restored"
	w.must(c)
}

func beginGap(w *world, _ int) {
	w.isInGap, w.wasInvited = true, w.isInvited() && !w.State.View(w.effect(w.latest()), w.At).Undone
	w.confirm(aggregate.ConfirmPlace{HistoryMissing: true, Since: w.State.Head().Time})
	w.must(aggregate.LoseTrack{Limit: maxAttempts})
}

func sendInGap(outcome events.Outcome, amount int64) func(*world, int) {
	return func(w *world, _ int) { w.payouts[w.nextKey()] = payout{outcome: outcome, amount: amount} }
}

func comeBack(w *world, key int) { w.payouts[key].isReturned = true }

// list does what `confirm-place --allow --already-sent` does, which leaves out the keys of the log's successes.
func list(hasDeclines bool) func(*world, int) {
	return func(w *world, _ int) {
		c, known := aggregate.RecordAlreadySent{Operation: "pay"}, w.State.KnownKeys("pay", w.At)
		for key, p := range w.payouts {
			isListedDecline := p.outcome == declined && hasDeclines
			if p.outcome != paid && !isListedDecline {
				continue
			}
			if known.Idempotency[fingerprintOf(w.stepKeys[key])] <= aggregate.KeySeen {
				w.payouts[key].isListed = true
				c.IdempotencyKeys = append(c.IdempotencyKeys, string(w.stepKeys[key]))
			}
			if w.unique != "" {
				c.BusinessKeys = []string{"old/inv-7"}
			}
		}
		w.must(c)
		w.confirm(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Allowed: []events.OperationName{"pay"},
			Lists: []events.SentList{{Operation: "pay", HasBusinessKeys: w.unique != ""}}}})
		w.isInGap = false
		w.judgeOldAdvice()
	}
}

// lastWithKey returns the latest attempt that may have been sent with a key, or -1.
func (w *world) lastWithKey(key int) int {
	for i := w.latest(); i >= 0; i-- {
		if w.keyOf(i) == key && w.effect(i).MayHaveBeenSent() {
			return i
		}
	}
	return -1
}

// announce delivers a webhook as the node's handler does.
func (w *world) announce(key int, outcome events.Outcome) {
	p, digest := &w.payouts[key], events.DigestOf([]any{key, outcome})
	i := w.lastWithKey(key)
	if i >= 0 {
		i = w.number(w.State.KeyOwner(w.State.CausalOf(w.ids[i])))
	}
	switch {
	case i >= 0:
		r := aggregate.Result{Outcome: outcome, Evidence: events.Evidence{At: w.At, SHA256: digest}}
		w.describePayout(key, &r)
		if w.applyEvidence(i, aggregate.ReportWebhook{EffectID: w.ids[i], Result: r}) && outcome != paid {
			p.isSetbackKnown = true
		}
	case outcome != paid && p.isListed:
		w.count("a webhook is logged under a listed key")
		w.must(aggregate.ReportKey{Operation: "pay", KeyReported: events.KeyReported{Fingerprint: digest, IdempotencyKey: string(w.stepKeys[key]), Outcome: outcome}})
		p.isSetbackKnown = true
	}
}

func queryPayout(w *world, i int) {
	before, key := *w, w.keyOf(i)
	if key < 0 || len(w.effect(i).Attempts) > 0 {
		return
	}
	w.Tick(10 * time.Millisecond)
	if w.Do(w.Start(rehearsal.Operator, w.ids[i], events.MethodQuery)).Refusal != nil {
		*w = before
		return
	}
	outcome := w.payouts[key].news()
	c := w.End(w.ids[i], outcome, outcome == "")
	if outcome != "" {
		w.describePayout(key, &c.Result)
	}
	if !w.applyEvidence(i, c) {
		w.fail("the result of a query is refused")
	}
	if is(wire.StateUnknown)(w, i) && len(w.effect(i).Deferred) == len(before.effect(i).Deferred) { // it has proved nothing
		*w = before
	}
}

func refuseResubmission(w *world, i int) {
	w.count(w.history.move.name)
	trial := *w
	if trial.Do(trial.Start(rehearsal.Operator, w.ids[i], events.MethodResubmitSameKey)).Refusal == nil {
		w.fail("a request that the gap may have sent is resubmitted")
	}
}

// recordTruth has an operator settle or correct an attempt from the bank's records, and close its alarm.
func recordTruth(w *world, i int) {
	var p payout
	key, operator := w.keyOf(i), rehearsal.Operator
	if key >= 0 && w.lastWithKey(key) == i {
		p = w.payouts[key]
	}
	cost := events.Amounts{"usd_cents": p.cost()}
	if is(wire.StateUnknown)(w, i) && !p.isReturned {
		c := w.SettleAt(operator, w.ids[i], events.OutcomeNoEffect, nil)
		if p.outcome != "" {
			c = w.SettleAt(operator, w.ids[i], p.outcome, cost)
		}
		w.must(c)
	}
	v := w.State.View(w.effect(i), w.At)
	lacksReturn := p.isReturned && !v.Undone
	if v.Charged["usd_cents"] != p.cost() || lacksReturn {
		if p.isReturned && v.State == wire.StateSettled && v.Charged["usd_cents"] <= returnFee { // a fee must be below the charge
			w.must(w.Correct(operator, w.ids[i], events.Amounts{"usd_cents": p.amount}, false))
		}
		w.must(w.Correct(operator, w.ids[i], cost, p.isReturned))
	}
	if w.effect(i).OpenContradictions() > 0 {
		w.must(aggregate.Acknowledge{Caller: operator, EffectID: w.ids[i], Reason: "checked"})
	}
}

func dismissBeforeGap(w *world, i int) {
	dismissKeys(w, i)
	beginGap(w, i)
}

func dismissKeys(w *world, _ int) {
	var newest events.Instant
	for key := range w.State.ListedKeys("pay") {
		newest = max(newest, key.ListedAt)
	}
	w.must(aggregate.DismissDenials{Caller: rehearsal.Operator, Cause: wire.AttentionAlreadySent, Operation: "pay", Through: newest, Reason: "checked"})
	for key, p := range w.payouts {
		w.payouts[key].isDismissed = p.isListed
	}
}
