package explorer

import (
	"slices"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// This file searches the histories in which an operator pays the invoice by hand, and revokes its step.

// A handPayment is a payment that the bank does not know.
type handPayment struct {
	stands    bool
	attempt   int // the one that was revoked
	period    int
	requested int // the number of attempts before it
}

var byHand = subject{setUp: setUpSends, judge: judgeHandPayment, moves: handMoves(), situations: []string{
	"a request meets the key of a payment by hand",
	"paid again after a payment by hand, with an approval",
	"paid again after a payment by hand, on a request after `within`",
	"paid after a revoked step's key was released",
}}

func handMoves() []move {
	shared := []string{"request 900 as a new step", "request 60 as a new step", "retry", "an operator retries with `replace`", "replace with 60",
		"approve", "claim", "settle as no_effect", "the bank pays", "the bank declines", "the bank throttles", "the request is lost",
		"version 2 changes the business key", "`within` passes", "a day passes, and ended effects are collected"}
	return append(slices.DeleteFunc(slices.Clone(moves), func(m move) bool { return !slices.Contains(shared, m.name) }),
		move{"an operator pays by hand, and revokes the step", free, isOnlyUnpaidWork, payAndRevoke},
		move{"the payment by hand comes back, and its key is released", rare, isPaidByHand, releaseHandPayment})
}

func TestEveryPlainHistoryOfAPaymentByHand(t *testing.T) {
	byHand.explore(t, bounds{attempts: 2}.in(refusing, approvingWithin))
}

func TestEveryShortHistoryOfAPaymentByHand(t *testing.T) {
	tiertest.System(t)
	byHand.cover(t, bounds{attempts: 2, rare: 1, changes: 1}.in(refusing, refusingWithin, approvingWithin))
}

// isOnlyUnpaidWork reports whether attempt i is the latest of its step, and nothing else has paid the invoice or is
// about to ("Revoking a step" in specification section 5).
func isOnlyUnpaidWork(w *world, i int) bool {
	for other := range w.used.attempts {
		if other != i && is(wire.StatePrepared, wire.StateAdmitted, wire.StateUnknown)(w, other) {
			return false
		}
	}
	return isLatest(w, i) && w.hand.requested == 0 && !w.isSending() && w.paidAmount() == 0
}

func isPaidByHand(w *world, i int) bool { return w.hand.stands && w.hand.attempt == i }

func (w *world) revokeAttempt(i int, releasesKey bool) {
	c := w.State.CausalOf(w.ids[i])
	w.Do(aggregate.Revoke{Caller: rehearsal.Operator, EffectID: c.EffectID, RunID: c.RunID, CausalID: c.CausalID, ReleaseKey: releasesKey})
}

func payAndRevoke(w *world, i int) {
	w.hand = handPayment{stands: true, attempt: i, period: w.period, requested: w.used.attempts}
	w.revokeAttempt(i, false)
}

func releaseHandPayment(w *world, i int) {
	w.hand.stands = false
	w.revokeAttempt(i, true)
}

func judgeHandPayment(w *world) {
	if w.hand.requested == 0 {
		return
	}
	for i := range w.used.attempts {
		// While the revoked attempt is unknown, it holds the key itself, so a refusal is judged when that ends.
		isSettled := w.history.move.name == "settle as no_effect" && w.hand.stands && i >= w.hand.requested
		e, isDue := w.effect(i), (w.history.move.cost == creates || isSettled) && isNewest(w, i) && !is(wire.StateUnknown)(w, w.hand.attempt)
		switch {
		case e == nil:
		case e.State == wire.StateDispatched:
			w.judgeSendAfterHandPayment(i)
		case !isDue || e.Refused == nil || e.Refused.Reason != events.ReasonDuplicate:
		case !w.hand.stands:
			w.fail("a released key refuses a request")
		case w.State.ConcernAt(e.ID, aggregate.Wait{}, w.At) == nil:
			w.fail("a request meets a reserved key, and nobody is told")
		default:
			w.count("a request meets the key of a payment by hand")
		}
	}
}

func (w *world) judgeSendAfterHandPayment(i int) {
	a := w.attempts[i]
	switch {
	case !w.hand.stands:
		w.count("paid after a revoked step's key was released")
	case a.approved[w.attempts[w.hand.attempt].key]:
		w.count("paid again after a payment by hand, with an approval")
	case w.hasWithin() && a.step >= w.hand.requested && w.attempts[a.step].period > w.hand.period:
		w.count("paid again after a payment by hand, on a request after `within`")
	default:
		w.fail("the invoice is paid again after a payment by hand")
	}
}
