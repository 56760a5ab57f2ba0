package worldsim

import (
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/sentkeys"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the operator of the runs with restores, who looks only at what needs attention or what the
// producer asks about, and makes no mistake. The service's dashboard shows each charge with its key and its invoice.

func (w *world) resolveAll() {
	w.askForRepeats()
	for _, item := range w.readAttention() {
		for _, v := range item.effects {
			w.resolve(w.byID[v.EffectID])
		}
	}
	for _, r := range w.history.rows {
		if r.status == rowEscalated && r.step.isAccepted() {
			w.resolve(r.step.latest())
		}
	}
}

// A finding is what the dashboard shows for one effect.
type finding struct {
	cost                     int64
	paid, returned, declined *charge
}

// findCharges returns the charges that belong on e.
func (w *world) findCharges(e *effect) (f finding) {
	for _, c := range filter(w.service.charges, func(c *charge) bool { return w.attemptFor(c) == e }) {
		f.cost += c.taken() + c.fee
		switch {
		case c.isLive():
			f.paid = c
		case c.isReturned():
			f.returned = c
		default:
			f.declined = c
		}
	}
	return f
}

// attemptFor returns the attempt that has the key of a charge, or on which an operator has booked it. It may return nil.
func (w *world) attemptFor(c *charge) *effect {
	if found := filter(c.effect.step.attempts, func(e *effect) bool { return e.key == c.effect.key && e.wasClaimed }); len(found) > 0 {
		return found[len(found)-1]
	}
	return w.history.bookedOn[c]
}

// resolve takes the next action for an effect.
func (w *world) resolve(e *effect) {
	v, f := w.view(e), w.findCharges(e)
	isSettling := w.now().Sub(v.UpdatedAt.Time()) < sendTimeout+settlingWindow
	doubted := w.findDoubtedAttempt(e, v)
	awaitsQuery := v.Advice == wire.AdviceWait && v.State == wire.StateUnknown && len(v.Attempts) == 0
	switch {
	case e.step.hasPendingCharge(), isSettling, awaitsQuery:
	case w.isUnresolved(e):
		w.checkOperatorNeeded(e)
		w.settleFinding(e, f)
	case v.State == wire.StateSettled && needsCorrection(v, f):
		w.correctToFinding(e, f)
	case w.hasAlarm(e):
		w.acknowledgeAlarm(e)
	case doubted != nil:
		w.count(doubtEnded)
		w.correctToFinding(doubted, w.findCharges(doubted))
	case slices.ContainsFunc(e.step.charges, w.isUnclaimed) && w.hasListedKeys(): // a repeat may still claim the key
	case e == e.step.latest() && w.isStillWanted(e.step):
		w.continueStep(e, v)
	case v.Verdict.Remedy(wire.EffectDismiss, false) != nil:
		w.dismiss(e)
	}
}

// findDoubtedAttempt returns an attempt that keeps e's step in doubt although it does not stand, or nil.
func (w *world) findDoubtedAttempt(e *effect, v *wire.Effect) *effect {
	for _, a := range e.step.attempts {
		other := w.view(a)
		if v.StepInDoubt && len(other.Contradicted) > 0 && len(other.Corrections) == 0 && w.findCharges(a).paid == nil {
			return a
		}
	}
	return nil
}

func (w *world) settleFinding(e *effect, f finding) {
	cost := events.Amounts{cents: f.cost}
	switch {
	case f.paid != nil:
		w.settle(e, wire.SettleRequest{Outcome: events.OutcomeSucceeded, Cost: cost, ProviderRef: f.paid.ref})
		if w.view(e).LateJob { // an outdated acceptance had been deferred
			w.correctToFinding(e, f)
		}
	case f.returned != nil && w.isIn(wire.StateUnknown)(e) && w.correct(e, f.cost, true) == nil:
	case f.returned != nil:
		w.settle(e, wire.SettleRequest{Outcome: events.OutcomeSucceeded, Cost: events.Amounts{cents: f.returned.amount}, ProviderRef: f.returned.ref})
		w.correctToFinding(e, f)
	case f.declined != nil:
		w.settle(e, wire.SettleRequest{Outcome: events.OutcomeFailed, Cost: cost, ProviderRef: f.declined.ref})
	default:
		w.settle(e, wire.SettleRequest{Outcome: events.OutcomeNoEffect})
	}
}

func needsCorrection(v *wire.Effect, f finding) bool {
	if v.Charged[cents] != f.cost || v.LateJob {
		return true
	}
	remedy := v.Verdict.Remedy(wire.EffectCorrect, false)
	isReleaseOffered := remedy != nil && remedy.ReleaseKey && remedy.EffectID == ""
	isStanding := finalOutcome(v) == events.OutcomeSucceeded && !v.Undone
	mayStand := isStanding || isReleaseOffered
	return f.paid == nil && mayStand
}

func finalOutcome(v *wire.Effect) events.Outcome {
	if v.Completion != nil {
		return v.Completion.Outcome
	}
	return v.Outcome
}

func (w *world) correctToFinding(e *effect, f finding) {
	refusal := w.correct(e, f.cost, f.paid == nil)
	if refusal != nil && strings.Contains(refusal.Message, "correct it to that cost first") {
		w.correct(e, e.amount, false)
		w.correct(e, f.cost, true)
	}
}

// isStillWanted reports whether the producer waits for an operator to get the step's invoice paid.
func (w *world) isStillWanted(s *step) bool {
	r := w.rowOf(s)
	return r != nil && r.status != rowDenied && !w.isInvoicePaid(s.invoice)
}

// rowOf returns the row whose current step is s, or nil.
func (w *world) rowOf(s *step) *row {
	if i := slices.IndexFunc(w.history.rows, func(r *row) bool { return r.step == s }); i >= 0 {
		return w.history.rows[i]
	}
	return nil
}

// continueStep gets an unpaid invoice paid, if its producer cannot ("Steps from before the gap" in docs/reference/restores.md).
func (w *world) continueStep(e *effect, v *wire.Effect) {
	r := w.rowOf(e.step)
	isStuck := v.Advice == wire.AdviceStop || v.Advice == wire.AdviceAskOperator
	if r.status != rowEscalated || !isStuck {
		return
	}
	if w.remedy(e, wire.EffectRetry, true) != nil {
		w.tell("an operator reissues %v", e)
		if !w.succeeds(w.operator(), wire.EffectRetry, wire.RetryRequest{EffectID: e.id, Replace: true}) {
			w.violate("X33", "the reissue of %v is refused, want its remedy accepted", e)
		}
		return
	}
	w.tell("an operator revokes %v, frees its invoice, and asks for a new step", e)
	w.succeeds(w.operator(), wire.PermitRevoke, wire.RevokeRequest{EffectID: e.id, Reason: "to be paid under a new step", ReleaseKey: true})
	// The command fails if the key is not recorded.
	removals, _, _ := sentkeys.Removal([]string{businessKeyOf(e.step.invoice)}, w.node.ledger.State(), payOperation, w.wall())
	for _, c := range removals {
		w.mustCommand(aggregate.RecordAlreadySent(c))
	}
	w.count(movedToNewStep)
	w.startRow(r, e.step.invoice)
}

// isUnclaimed reports whether the key of a charge is listed, and the ledger has charged nothing for it.
func (w *world) isUnclaimed(c *charge) bool {
	if !w.history.isListed[c.effect.key] {
		return false
	}
	e := w.attemptFor(c)
	if e == nil {
		return true
	}
	v := w.view(e)
	return v.Outcome == events.OutcomeNoEffect && v.Charged[cents] == 0
}

func (w *world) hasListedKeys() bool {
	return slices.ContainsFunc(w.readAttention(), func(r report) bool { return r.Cause == wire.AttentionAlreadySent })
}

// askForRepeats has the producer repeat the requests whose keys need attention, even if its table has them as paid.
func (w *world) askForRepeats() {
	w.checkListedKeys()
	if !w.hasListedKeys() {
		return
	}
	for _, s := range w.steps {
		r := w.rowOf(s)
		isLeft := r == nil || r.status == rowDenied
		if isLeft && slices.ContainsFunc(s.charges, w.isUnclaimed) {
			w.tell("the producer repeats %v, which it has given up", s)
			w.succeeds(s.producer, wire.EffectSubmit, wire.SubmitRequest{PrepareRequest: s.request, Wait: wire.WaitNone})
		}
	}
	isAsked := func(r *row) bool { return slices.ContainsFunc(r.step.charges, w.isUnclaimed) }
	for _, r := range filter(w.history.rows, isAsked) {
		w.tell("an operator asks the producer to repeat %v", r.step)
		w.countIf(!r.mustRepeat && r.status == rowPaid && !r.step.isAccepted(), repeatedOnRequest)
		r.mustRepeat = true
	}
	w.followTable(isAsked)
	for _, r := range filter(w.history.rows, isAsked) {
		if v := w.lookUpStep(r.step); v != nil && v.Outcome == events.OutcomeNoEffect { // the gap may have reissued it
			w.requestRow(r, v.EffectID, false)
		}
	}
}

// dismissListedKeys gives up the keys that no repeat has claimed, and reports whether there were any.
func (w *world) dismissListedKeys() bool {
	items := filter(w.readAttention(), func(r report) bool { return r.Cause.ConcernsKeys() })
	if len(items) == 0 {
		return false
	}
	w.bookFees()
	for _, item := range items {
		w.count(keysDismissed)
		w.dismissKeys(item)
	}
	w.history.isDismissed = maps.Clone(w.history.isListed)
	return true
}

// bookFees adds the fee for each return that has no effect to the latest settled attempt for its invoice.
func (w *world) bookFees() {
	for _, c := range filter(w.service.charges, func(c *charge) bool { return c.fee > 0 }) {
		settled := filter(w.effects, func(e *effect) bool {
			return e.step.invoice == c.effect.step.invoice && e.wasClaimed && w.isIn(wire.StateSettled)(e)
		})
		if w.attemptFor(c) == nil && len(settled) > 0 {
			w.history.bookedOn[c] = settled[len(settled)-1]
		}
		if e := w.attemptFor(c); e != nil && e.key != c.effect.key {
			w.count(feeBookedByHand)
			if f := w.findCharges(e); needsCorrection(w.view(e), f) {
				w.correctToFinding(e, f)
			}
		}
	}
}
