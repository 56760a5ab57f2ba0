package explorer

import (
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file judges a restored ledger by the bank's statement.

// maxKeys bounds the idempotency keys of a step.
const maxKeys = 3

// A statement records what the bank has done for one step, and what people have said about it. It uses none of the
// ledger's rules.
type statement struct {
	payouts    [maxKeys]payout // by the step's keys, in their order
	isInGap    bool            // the owner has not listed the keys yet
	wasInvited bool            // at the latest backup, the step had not happened, and its producer could continue it
}

type payout struct {
	outcome    events.Outcome // empty until the bank processes the key
	amount     int64
	isReturned bool

	isListed, isDismissed bool
	isSetbackKnown        bool // the ledger has accepted the webhook of its decline or its return
}

var gapSituations = []string{
	"a webhook is logged under a listed key",
	"a success settles a payment from the gap",
	"a success settles nothing, because the step has two listed keys",
	"a success settles nothing, because a return came first",
	"a payment from the gap becomes a later attempt",
	"a payment from the gap is older than a second gap",
	"a payment from the gap ends as done",
	"a payment from the gap is booked on an earlier attempt",
	"an old step gets its advice back",
	"a key that is listed after a dismissal needs attention",
}

func (p payout) stands() bool { return p.outcome == paid && !p.isReturned }

// news returns the outcome that the bank reports now.
func (p payout) news() events.Outcome {
	if p.isReturned {
		return events.OutcomeReturned
	}
	return p.outcome
}

func (p payout) cost() int64 {
	switch {
	case p.isReturned:
		return returnFee
	case p.stands():
		return p.amount
	}
	return 0
}

func (s *statement) standingKey() int { return slices.IndexFunc(s.payouts[:], payout.stands) }

// nextKey returns the first key that the bank has not processed, or -1.
func (s *statement) nextKey() int {
	return slices.IndexFunc(s.payouts[:], func(p payout) bool { return p.outcome == "" })
}

func (s *statement) countListed() (n int) {
	for _, p := range s.payouts {
		if p.isListed {
			n++
		}
	}
	return n
}

func (w *world) keyOf(i int) int { return slices.Index(w.stepKeys[:], w.keys[i]) }

func fingerprintOf(key events.IdempotencyKey) string { return operation.KeyFingerprint(string(key)) }

func (w *world) isInvited() bool {
	if w.used.attempts == 0 {
		return false
	}
	advice := w.State.View(w.effect(w.latest()), w.At).Advice
	return advice == wire.AdviceRetry || advice == wire.AdviceNewStep
}

// judgePayout judges a send with a key.
func (w *world) judgePayout(key int) {
	switch {
	case w.payouts[key].isListed:
		w.fail("a listed key is sent")
	case w.standingKey() >= 0:
		w.fail("the invoice is paid twice")
	case w.payouts[key].isReturned:
		w.fail("the bank will swallow the payment, because it remembers a return for the key")
	}
}

// applyEvidence decides a webhook or the end of a query for attempt i, and reports whether it was accepted.
func (w *world) applyEvidence(i int, c aggregate.Command) bool {
	isOpen := is(wire.StateUnknown)(w, i) && w.effect(i).IsFromGap()
	isAccepted := w.Do(c).Refusal == nil
	if !isOpen || !isAccepted {
		return isAccepted
	}
	p, isSettled := w.payouts[w.keyOf(i)], is(wire.StateSettled)(w, i)
	switch {
	case isSettled && w.effect(i).Settled.Outcome != paid, w.effect(i).Returned != nil:
		w.fail("something other than a success has settled a payment from the gap")
	case isSettled && w.countListed() > 1:
		w.fail("a success has settled a step with several listed keys")
	case isSettled && p.isSetbackKnown:
		w.fail("a success has settled a payment whose return was reported")
	case isSettled:
		w.count("a success settles a payment from the gap")
	case p.stands() && w.countListed() > 1:
		w.count("a success settles nothing, because the step has two listed keys")
	case p.stands():
		w.fail("a success does not settle a payment from the gap")
	case p.isReturned && p.isSetbackKnown:
		w.count("a success settles nothing, because a return came first")
	}
	return true
}

// judgeOldAdvice checks the advice for a step that had not happened, once the owner has listed the keys.
func (w *world) judgeOldAdvice() {
	isMentioned := slices.ContainsFunc(w.payouts[:], func(p payout) bool { return p.isListed || p.outcome == paid })
	switch {
	case !w.wasInvited || isMentioned:
	case !w.isInvited():
		w.fail("an old step that the list lacks does not get its advice back")
	default:
		w.count("an old step gets its advice back")
	}
	w.wasInvited = false
}

func judgeGaps(w *world) {
	if w.isInGap {
		return
	}
	if w.isInvited() && w.standingKey() >= 0 {
		w.fail("the producer is invited to pay an invoice that is paid")
	}
	if i := w.latest(); i >= 0 && w.keyOf(i) >= 0 && w.payouts[w.keyOf(i)].isSetbackKnown && w.verdict(i, w.At).Fate == wire.FateDone {
		w.fail("the fate is `done`, although the ledger was told of a decline or a return")
	}
	for i := range w.used.attempts {
		if e := w.effect(i); e.IsFromGap() && i > 0 {
			w.count("a payment from the gap becomes a later attempt")
		} else if e.IsFromGap() && e.PreparedIn.Less(w.State.Head().Gap.Position) {
			w.count("a payment from the gap is older than a second gap")
		}
	}
	w.judgeListedKeys()
	w.tryAnotherStep()
	w.tryToLearn()
}

// judgeListedKeys checks that the ledger has every listed key, and takes none for dismissed that no operator has seen.
func (w *world) judgeListedKeys() {
	through := w.State.KeysDismissedThrough("main", "pay", wire.AttentionAlreadySent)
	listed := slices.Collect(w.State.ListedKeys("pay"))
	for key, p := range w.payouts {
		n := slices.IndexFunc(listed, func(k aggregate.ListedKey) bool { return k.Fingerprint == fingerprintOf(w.stepKeys[key]) })
		switch {
		case !p.isListed:
		case n < 0:
			w.fail("the ledger has lost a listed key")
		case p.isDismissed != (listed[n].ListedAt <= through):
			w.fail(fmt.Sprintf("the dismissal of key %d is %v, but the ledger has the opposite", key+1, p.isDismissed))
		case !p.isDismissed && through != 0:
			w.count("a key that is listed after a dismissal needs attention")
		}
	}
}

// tryAnotherStep checks that the business key keeps another step from paying the invoice.
func (w *world) tryAnotherStep() {
	if w.unique == "" || w.standingKey() < 0 {
		return
	}
	trial := *w
	d := trial.Do(submission(1, small))
	if e := trial.State.Effect(d.EffectID); e != nil && !e.State.Terminal() {
		w.fail("another step can pay an invoice that is paid")
	}
}

// tryToLearn checks that a payment that stands ends as done and charged, if an operator records the truth, the producer
// repeats its request, and the bank redelivers its webhook.
func (w *world) tryToLearn() {
	key := w.standingKey()
	if key < 0 || !w.payouts[key].isListed {
		return
	}
	trial := *w
	trial.clearEarlierAttempts(key)
	trial.repeatFor(key)
	i := trial.lastWithKey(key)
	if i < 0 {
		w.fail("the repeat of a payment from the gap has no effect")
	}
	trial.announce(key, paid)
	recordTruth(&trial, i)
	switch v := trial.State.View(trial.effect(i), trial.At); {
	case v.Charged["usd_cents"] != w.payouts[key].amount:
		w.fail(fmt.Sprintf("a payment from the gap is charged %d, want %d", v.Charged["usd_cents"], w.payouts[key].amount))
	// Its webhook or a correction has come before the repeat ("Effects from a gap" in specification section 9).
	case v.Outcome == events.OutcomeNoEffect && w.effect(i) != nil && len(w.effect(i).Contradicted)+len(w.effect(i).Corrections) > 0:
		w.count("a payment from the gap is booked on an earlier attempt")
	case v.Advice != wire.AdviceDone || i != trial.latest():
		w.fail(fmt.Sprintf("a payment from the gap ends as attempt %d of %d with the advice %s, want the latest, and done", i+1, trial.used.attempts, v.Advice))
	default:
		w.count("a payment from the gap ends as done")
	}
}

// clearEarlierAttempts has an operator record that the attempts with other keys do not stand.
func (w *world) clearEarlierAttempts(key int) {
	for i := range w.used.attempts {
		if w.keyOf(i) == key || !is(wire.StateUnknown, wire.StateSettled)(w, i) {
			continue
		}
		recordTruth(w, i)
		if v := w.State.View(w.effect(i), w.At); v.Contradicted != nil && !v.Undone {
			w.must(w.Correct(rehearsal.Operator, w.ids[i], v.Charged, true))
		}
	}
}

// repeatFor repeats the producer's last request, with `replaces` if the reply is about an attempt without the payment.
func (w *world) repeatFor(key int) {
	amount := w.payouts[key].amount
	if i := w.latest(); i >= 0 && w.effect(i).Stop != nil {
		amount = corrected
	}
	c := submission(0, amount)
	w.submit(c, 0, amount)
	if w.used.attempts == 0 {
		return
	}
	if i := w.latest(); w.keyOf(i) != key || w.State.View(w.effect(i), w.At).Outcome == events.OutcomeNoEffect {
		c.Replaces = w.ids[i]
		w.submit(c, 0, amount)
	}
}
