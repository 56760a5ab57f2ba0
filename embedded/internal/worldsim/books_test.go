package worldsim

import (
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks the invariants that compare the books with the world: X3 and X4.

// noteEvidence records that the ledger has received a fact.
func (w *world) noteEvidence(f fact) {
	if f.charge != nil && f.charge.isReturned() {
		w.noteReturnReport(f)
	}
	if c := f.charge; c != nil && f.status == c.status && c.told != c.status {
		s := c.effect.step
		c.told, s.hasNewEvidence = c.status, true
		if c.isLive() && c.provenAt == 0 && !slices.ContainsFunc(s.attempts, w.isCollected) {
			c.provenAt = w.nextMoment()
		}
		w.countIf(c.isReturned() && c.effect.isUndone() && c.effect.isWrittenOff, returnReportedLate)
		w.countIf(c.effect.key != s.latest().key, earlierKeyReported)
		w.countIf(s.isShredded, evidenceAfterShredding)
		w.countIf(w.isCollected(c.effect), evidenceAfterCollection)
	}
}

// hasAlarm reports whether the ledger's status asks an operator to look at the effect.
func (w *world) hasAlarm(e *effect) bool {
	state, found := w.node.ledger.State(), w.isIn(wire.StateUnknown)(e)
	state.EachContradicted(func(other *aggregate.Effect) bool {
		found = found || other.ID == e.id
		return !found
	})
	state.EachUnapplied(func(u *aggregate.Unapplied) bool {
		found = found || u.EffectID == e.id
		return !found
	})
	return found
}

// differs reports whether the books differ from the world in a way that no operator has accepted.
func (s *step) differs() bool {
	if s.differsInOutcome() && !s.isReviewed {
		return true
	}
	// Evidence is never compared with a correction, because it may be a redelivery. A difference
	// that consists of the corrections alone is therefore the operators' own. Nor is a cost
	// compared unless both sides state it ("Contradictions" in specification section 9).
	agrees := func(booked int64) bool { return booked == s.cost() || booked > s.cost() && s.isDefaulted }
	return !s.isTolerated && !s.isUnderstated && !agrees(s.booked()) && !agrees(s.booked()-s.corrected())
}

func (s *step) hasSeveralAmounts() bool {
	return slices.ContainsFunc(s.attempts, func(e *effect) bool { return e.amount != s.latest().amount })
}

// checkCollection checks that the books do not become final while a job may still fail (invariant
// X4). The job is kept only for as long as its task lasts ("Retention" in specification section
// 14).
func (w *world) checkCollection(e *effect) {
	w.tell("  log: %v collected", e)
	w.checkKeptForReturn(e)
	if e.isUnfinishedJob && w.now().Before(e.step.task.expires) {
		w.violate("X4", "the unfinished job %v was collected, want it kept until %s expires", e, e.step.task.id)
	}
}

// checkBooks compares the books with the world for the steps that have new evidence (invariant X3).
// It waits until the node has logged the responses that it has received.
func (w *world) checkBooks() {
	// The evidence for the key of a call can reach any of its attempts ("Retries" in specification
	// section 5).
	if w.node.waiting > 0 || w.traits.contract.isByCaller {
		return
	}
	for _, f := range w.node.unrecorded {
		w.noteEvidence(f)
	}
	w.node.unrecorded = nil
	for _, s := range w.steps {
		if !s.hasNewEvidence || slices.ContainsFunc(s.attempts, w.isIn(wire.StateDispatched)) {
			continue
		}
		s.hasNewEvidence = false
		switch {
		case !s.differs(), slices.ContainsFunc(s.charges, func(c *charge) bool { return c.told != c.status || c.toldFee != c.fee && !c.wasUnclear }):
		case !s.withoutInventions().differs():
			// The ledger has to believe an operator ("Operator settlement" in specification section
			// 9).
		case s.hasPendingCharge() && slices.ContainsFunc(s.attempts, func(e *effect) bool { return e.lowestStated != nil }):
			// An acceptance may be older than the operator's information. The job's result will
			// tell ("Contradictions" in specification section 9, and "Webhooks" there).
		case s.isPromiseBroken && !w.traits.contract.statesCost && !s.differsInOutcome() && s.hasSeveralAmounts():
			// A replacement was credited with the charge of a rejected request, whose amount no
			// rule reads ("Replacements" in specification section 5).
		case s.hasWrittenOffCharge() && !w.traits.contract.statesCost && !s.differsInOutcome() && s.hasSeveralAmounts():
			// The same, for a request that an operator has wrongly settled as having had no effect.
		case s.hasAmbiguousDecline():
			// A query that an operator's settlement has overtaken may have found an earlier
			// attempt's decline ("Queries" in specification section 9).
		case slices.ContainsFunc(s.attempts, w.hasAlarm):
			w.count(differenceAlarmed)
		default:
			w.violate("X3", "the books have %d for %v and the service took %d, or their outcomes differ, but no alarm is open", s.booked(), s, s.cost())
		}
	}
}

// stopFaults stops the faults, and waits until the node and the service have nothing left to do.
func (w *world) stopFaults() {
	w.tell("the faults stop")
	w.isCalm = true
	w.setCapacity(w.limits().EffectRecords)
	w.applyPolicy(policyTerms{})
	w.pass(2 * settlingWindow)
	for _, c := range w.service.charges {
		w.finishJob(c)
	}
	w.drain()
}

// repairBooks lets an operator bring every effect to the truth.
func (w *world) repairBooks() {
	for _, e := range w.effects {
		w.repair(e)
	}
}

func (w *world) repair(e *effect) {
	if w.isUnresolved(e) {
		w.settleTruthfully(e)
	}
	// A correction to zero does not release the key unless the operator says so.
	if w.needsCorrection(e) || w.isIn(wire.StateSettled)(e) && e.taken() == 0 && !e.isKeyReleased && len(w.view(e).Corrections) > 0 {
		w.correctTruthfully(e)
	}
	if w.hasAlarm(e) {
		w.acknowledgeAlarm(e)
	}
}

// closeBooks ends the tasks, and checks the operator's work (invariant X4).
func (w *world) closeBooks() {
	for _, t := range w.tasks {
		w.close(t, w.operator())
	}
	w.pass(2 * sweepEvery)
	w.checkTotals()
	w.checkUnpaidInvoices()
}

func (w *world) isCollected(e *effect) bool { return w.node.ledger.State().Effect(e.id) == nil }

func (w *world) checkTotals() {
	want := map[*task]int64{}
	for _, s := range w.steps {
		if slices.ContainsFunc(s.attempts, w.hasAlarm) {
			w.violate("X4", "the operator could not close the alarm for %v", s)
		}
		// The cost of a collected effect is final ("Retention" in specification section 14).
		if s.booked() != s.cost() && !slices.ContainsFunc(s.attempts, w.isCollected) {
			w.violate("X4", "the operator could not bring %v from %d to %d", s, s.booked(), s.cost())
		}
		for _, t := range s.task.chain() {
			want[t] += s.booked()
		}
	}
	state := w.node.ledger.State()
	for _, t := range w.tasks {
		if got := state.TaskView(state.Task(tenant, t.id)).Budgets[cents]; got.Spent != want[t] || got.Reserved != 0 {
			w.violate("X4", "%s has spent %d and reserved %d, want %d and 0", t.id, got.Spent, got.Reserved, want[t])
		}
	}
}

// checkUnpaidInvoices checks that every invoice for which no money has left can still be paid. A
// collected effect may hold its key forever ("Retention" in specification section 14).
func (w *world) checkUnpaidInvoices() {
	w.openTask()
	t := w.tasks[len(w.tasks)-1]
	var payments []*step
	for _, inv := range filter(w.invoices, func(inv *invoice) bool { return !inv.isReported }) {
		if !inv.isRefund() && len(inv.handPayments) == 0 && !slices.ContainsFunc(w.steps, func(s *step) bool {
			return s.invoice == inv && (s.taken() > 0 || s.isReported || slices.ContainsFunc(s.attempts, w.isCollected))
		}) {
			s := w.newStep(t.holders[0], t, inv)
			*s.request.RunID = "last-run"
			w.tell("%s requests %v for the unpaid %s", s.producer.name, s, inv.id)
			w.submit(s, false)
			payments = append(payments, s)
			if w.traits.contract.isPaced { // a long backlog could expire
				w.drain()
			}
		}
	}
	w.drain()
	for _, s := range payments {
		if s.taken() == 0 {
			w.violate("X4", "%s is unpaid, and %v could not pay it", s.invoice.id, s)
		}
	}
}

func (s *step) hasWrittenOffCharge() bool {
	return slices.ContainsFunc(s.charges, func(c *charge) bool {
		return c.status == statusPaid && c.effect.isWrittenOff && c.effect.outcome == events.OutcomeNoEffect
	})
}

// hasAmbiguousDecline reports whether an operator has settled a declined attempt whose key had been
// sent before.
func (s *step) hasAmbiguousDecline() bool {
	return slices.ContainsFunc(s.charges, func(c *charge) bool {
		earlier := s.attempts[:slices.Index(s.attempts, c.effect)]
		isShared := slices.ContainsFunc(earlier, func(e *effect) bool { return e.wasSent && e.key == c.effect.key })
		return c.status == statusDeclined && c.effect.reason == events.ReasonOperatorEstablished && isShared
	})
}
