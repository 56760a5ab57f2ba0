package worldsim

import (
	"cmp"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file checks invariants X32 to X36.

var (
	lostDuringRecovery  = expect("the disk was lost again before a restore was finished")
	backupRestoredTwice = expect("one backup was restored twice")

	paidInGap           = expect("a gap had the whole of a paid step")
	declinedInGap       = expect("a gap had a decline")
	correctedInGap      = expect("a gap had the payment of a corrected amount")
	replacedInGap       = expect("a gap had the paid replacement of an attempt that the backup has")
	retriedInGap        = expect("a gap had the paid retry of an attempt that the backup has")
	approvedInGap       = expect("a gap had a payment and its approval")
	returnedInGap       = expect("a gap had the return of a payment that the backup has")
	paidAndBackInGap    = expect("a gap had a payment and its return")
	paidUnderTwoInGap   = expect("a gap had two payments of one step")
	returnedWhileAbsent = expect("the return of a listed payment arrived before its step was repeated")

	repeatedWithoutTask = expect("a request was repeated before its lost task was opened again")
	lostEffectNamed     = expect("a repeated correction named a lost effect")
	repeatedOnRequest   = expect("a finished request was repeated because listed keys needed attention")
	adviceRestored      = expect("an old step got its advice back after an allowance with a list")
	adviceWithheld      = expect("an old step stayed in doubt after a list without business keys")
	keysDismissed       = expect("an operator dismissed listed keys")
	feeBookedByHand     = expect("an operator booked the fee of a return that had no effect")
	doubtEnded          = expect("an operator released an old attempt that a webhook from a gap had contradicted")
	paidAsContradiction = expect("a payment from a gap contradicted an attempt that had no effect")
	paidAndDoubted      = expect("a decline from a gap contradicted the later payment with its key")
	movedToNewStep      = expect("an unpaid step from a gap had to be requested under a new name")

	adopted             = expect("a repeated request became unknown because its key was listed")
	adoptedWithTwoKeys  = expect("a step with two listed keys was repeated")
	adoptedAndConfirmed = expect("a payment from a gap was charged without an operator")
	repeatDiffered      = expect("a payment from a gap was repeated with another amount, which no rule reads")
)

// observeAttempts is [world.observe] for the runs with restores. It learns which attempts a step has.
func (w *world) observeAttempts(ev *events.Event) {
	if d, isPrepared := ev.Data.(events.Prepared); isPrepared {
		name, b := ev.CausalID, &d.Binding
		if b.Retry != nil {
			name = b.Retry.FirstCausalID
		}
		s := filter(w.steps, func(s *step) bool { return *s.request.CausalID == name })[0]
		e := &effect{id: ev.EffectID, name: ev.CausalID, step: s, version: b.OperationVersion, key: b.IdempotencyKey, amount: b.MaxCost[cents],
			prepared: w.nextMoment(), restoresBefore: w.history.restores}
		w.effects, w.byID[e.id], s.attempts = append(w.effects, e), e, append(s.attempts, e)
		w.site.firstEffects.LoadOrStore(e.key, ev)
	}
	e := w.byID[ev.EffectID]
	if e == nil {
		w.tell("  log: %s %s", ev.Type, ev.TaskID)
		return
	}
	record := w.node.ledger.State().Effect(e.id)
	w.tell("  log: %v %s%s, key %.12s, charged %d", e, ev.Type, summarize(ev.Data), e.key, w.view(e).Charged[cents])
	if record.Admission != nil {
		e.receipt = &record.Admission.Receipt
	}
	switch d := ev.Data.(type) {
	case events.Dispatched:
		e.wasClaimed = true
	case events.Unknown:
		e.wasClaimed, e.isFromGap = true, e.isFromGap || d.Reason == events.ReasonHistoryMissing
		if d.Reason == events.ReasonHistoryMissing && e.restoresBefore == w.history.restores {
			e.isAdopted = true
			w.count(adopted)
			w.countIf(len(w.listedKeysOf(e.step)) > 1, adoptedWithTwoKeys)
		}
	case events.Settled:
		if e.isAdopted && d.Reason != events.ReasonOperatorEstablished {
			w.checkSettledByEvidence(e, d)
		}
	}
}

func (w *world) hasSucceeded(e *effect) bool {
	return finalOutcome(w.view(e)) == events.OutcomeSucceeded
}

func (w *world) isContradictedBySuccess(e *effect) bool {
	return slices.ContainsFunc(w.view(e).Contradicted, func(c events.Contradicted) bool { return c.Outcome == events.OutcomeSucceeded })
}

// listedKeysOf omits the keys of the payments that the log has, because the ledger does not record them as listed.
func (w *world) listedKeysOf(s *step) (keys []events.IdempotencyKey) {
	for _, c := range s.charges {
		isKnown := slices.ContainsFunc(s.attempts, func(e *effect) bool { return e.key == c.effect.key && !e.isAdopted && w.hasSucceeded(e) })
		if key := c.effect.key; w.history.isListed[key] && !isKnown && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// countGap counts what the service has recorded since the backup.
func (w *world) countGap() {
	since := w.history.backup.at
	for _, c := range w.service.charges {
		s, isInGap := c.effect.step, c.at.After(since)
		w.countIf(!isInGap && c.isReturned() && c.returnedAt.After(since), returnedInGap)
		if !isInGap {
			continue
		}
		earlier := filter(s.attempts, func(e *effect) bool { return e != c.effect && e.prepared < w.history.backup.moment })
		isNew := len(earlier) == 0 && c.effect.prepared > w.history.backup.moment
		w.countIf(c.status == statusFailed, declinedInGap)
		w.countIf(c.isReturned(), paidAndBackInGap)
		if c.isLive() {
			w.countIf(isNew, paidInGap)
			w.countIf(c.effect.amount != s.invoice.amount, correctedInGap)
			w.countIf(len(earlier) > 0 && earlier[len(earlier)-1].key != c.effect.key, replacedInGap)
			w.countIf(len(earlier) > 0 && earlier[len(earlier)-1].key == c.effect.key, retriedInGap)
			w.countIf(len(c.signatures) > 0, approvedInGap)
			w.countIf(isNew && slices.ContainsFunc(s.charges, (*charge).isReturned), paidUnderTwoInGap)
		}
	}
}

// checkUnlisted checks a request that leaves (invariant X32).
func (w *world) checkUnlisted(d *departure) {
	if w.history.isListed[d.effect.key] {
		w.violate("X32", "%v leaves with a key that the owner has listed, want it never sent", d)
	}
}

// checkPaidOnce checks a new charge (invariant X32).
func (w *world) checkPaidOnce(c *charge) {
	for _, other := range w.service.charges {
		if other != c && other.isLive() && other.effect.step.invoice == c.effect.step.invoice {
			w.violate("X32", "%s was charged by %v and by %v, want it paid once", c.effect.step.invoice.id, other, c)
		}
	}
}

func invites(advice wire.Advice) bool {
	return advice == wire.AdviceRetry || advice == wire.AdviceNewStep
}

// checkInvitations checks that the producer is not invited to pay an invoice that is paid, even if it does not
// look (invariant X32).
func (w *world) checkInvitations() {
	if w.offered == w.observed || w.history.isLost {
		return
	}
	w.offered = w.observed
	for _, r := range w.history.rows {
		if s := r.step; w.isInvoicePaid(s.invoice) && s.isAccepted() && invites(w.lookUpStep(s).Advice) {
			w.violate("X32", "%s, although the service has paid %s", w.describe(s), s.invoice.id)
		}
	}
}

// checkSettledByEvidence checks that a payment from a gap can be settled without an operator (invariant X34).
func (w *world) checkSettledByEvidence(e *effect, d events.Settled) {
	w.count(adoptedAndConfirmed)
	if keys := w.listedKeysOf(e.step); d.Outcome != events.OutcomeSucceeded || len(keys) != 1 {
		w.violate("X34", "%v has %d listed keys, and was settled as %s from %s, want it left to an operator", e, len(keys), d.Outcome, d.Evidence.Source)
	}
}

// checkOperatorNeeded checks that a payment from a gap could not have been settled automatically (invariant X34).
func (w *world) checkOperatorNeeded(e *effect) {
	isPlain := len(e.step.charges) == 1 && e.step.charges[0].status == statusPaid
	if e.isAdopted && isPlain && w.isIn(wire.StateUnknown)(e) && w.traits.contract.isAutomatic && e.prepared > w.history.calmSince && w.isCalm {
		w.violate("X34", "%v needs an operator, want a query to confirm its one payment", e)
	}
}

// noteDelivery records the node's answer to a webhook that it has accepted (invariant X35).
func (w *world) noteDelivery(f fact, isUnmatched bool) {
	h, key := w.history, f.charge.effect.key
	isBadNews := f.status == statusReturned || f.status == statusFailed
	isOwed := isBadNews && h.hasList && h.isListed[key]
	w.countIf(isOwed && f.status == statusReturned && !f.charge.effect.step.isAccepted(), returnedWhileAbsent)
	if isOwed && isUnmatched {
		w.violate("X35", "the webhook that the listed %s is %s was unmatched, want it logged", f.charge.ref, f.status)
	}
	h.heard = slices.DeleteFunc(h.heard, func(d delivery) bool { return string(d.body) == string(f.body) })
	h.heard = append(h.heard, delivery{f, w.now(), h.restores, isOwed})
}

// isInvited reports whether a step has provably not happened, and its producer may request it again.
func (w *world) isInvited(s *step) bool {
	v := w.lookUpStep(s)
	return v != nil && invites(v.Advice) && !v.Undone
}

// checkAdviceRestored checks the old steps that the service's list does not mention (invariant X36).
func (w *world) checkAdviceRestored() {
	isComplete := !w.rules.newest().unique.isDeclared || !w.traits.restore.omitsBusinessKeys
	for _, s := range w.history.backup.invited {
		isMentioned := slices.ContainsFunc(w.service.charges, func(c *charge) bool { return c.effect.step.invoice == s.invoice && w.history.isListed[c.effect.key] })
		switch v := w.lookUpStep(s); {
		case isMentioned, v.State == wire.StateUnknown, len(v.Contradicted) > 0:
		case isComplete != invites(v.Advice):
			w.violate("X36", "%s, want its earlier advice if and only if the list has every kind of key (%v)", w.describe(s), isComplete)
		default:
			w.countIf(isComplete, adviceRestored)
			w.countIf(!isComplete, adviceWithheld)
		}
	}
}

// checkListedKeys checks that attention counts each listed key that no unknown or successful effect has (invariant X35).
func (w *world) checkListedKeys() {
	var got, atLeast, atMost int64
	for _, item := range w.readAttention() {
		if item.Cause == wire.AttentionAlreadySent {
			got += item.Count
		}
	}
	for key := range w.history.isListed {
		isClaimed := slices.ContainsFunc(filter(w.effects, func(e *effect) bool { return e.key == key }), func(e *effect) bool {
			return w.isUnresolved(e) || w.hasSucceeded(e) || w.isContradictedBySuccess(e)
		})
		if !isClaimed {
			atMost++
		}
		if !isClaimed && !w.history.isDismissed[key] { // a dismissal covers only the keys that needed attention
			atLeast++
		}
	}
	if got < atLeast || got > atMost {
		w.violate("X35", "attention counts %d listed keys, want from %d to %d", got, atLeast, atMost)
	}
}

// checkTruth compares the ledger's totals and the producer's table with the service's record (invariant X33).
func (w *world) checkTruth() {
	for _, r := range w.history.rows {
		w.checkRow(r)
	}
	want, costs := map[*task]int64{}, map[*step]int64{}
	for _, c := range w.service.charges {
		costs[cmp.Or(w.attemptFor(c), c.effect).step] += c.taken() + c.fee
	}
	for _, s := range w.steps {
		charged, cost := int64(0), costs[s]
		for _, e := range s.attempts {
			charged += w.view(e).Charged[cents]
		}
		if charged != cost && w.isRepeatUnread(s) {
			w.count(repeatDiffered)
			cost = charged
		}
		want[s.task] += cost
		if charged != cost {
			w.violate("X33", "the ledger has charged %d for %v, want the service's %d: %s", charged, s, cost, w.describe(s))
		}
	}
	state := w.node.ledger.State()
	for _, t := range w.tasks {
		if got := state.TaskView(state.Task(tenant, t.id)).Budgets[cents]; got.Spent != want[t] || got.Reserved != 0 {
			w.violate("X33", "%s has spent %d and reserved %d, want the service's %d and 0", t.id, got.Spent, got.Reserved, want[t])
		}
	}
	if left := w.readAttention(); len(left) > 0 {
		w.violate("X33", "%v still need attention, want nothing", left)
	}
}

// isRepeatUnread reports whether a payment from a gap had another amount than the request that the ledger has for it, and no
// rule reads the amount ("Effects from a gap" in specification section 9).
func (w *world) isRepeatUnread(s *step) bool {
	return !w.traits.contract.statesCost && slices.ContainsFunc(s.charges, func(c *charge) bool {
		e := w.attemptFor(c)
		return c.isLive() && e != nil && e.isFromGap && e.amount != c.amount && e.lowestStated == nil
	})
}

// isBookedAsContradiction reports whether a listed payment has contradicted an attempt with its key that had no effect.
func (w *world) isBookedAsContradiction(c *charge) bool {
	e := w.attemptFor(c)
	return e != nil && w.history.isListed[e.key] && w.view(e).Outcome == events.OutcomeNoEffect && w.isContradictedBySuccess(e)
}

// isContradictedByLostDecline reports whether a payment was contradicted by an earlier decline of its key that no effect has.
func (w *world) isContradictedByLostDecline(c *charge) bool {
	e := w.attemptFor(c)
	return e != nil && slices.ContainsFunc(w.view(e).Contradicted, func(d events.Contradicted) bool {
		return slices.ContainsFunc(e.step.charges, func(other *charge) bool {
			return other.ref == d.ProviderRef && !other.isLive() && !other.isReturned() && other.effect != e && other.effect.key == e.key
		})
	})
}

func (w *world) checkRow(r *row) {
	inv := r.step.invoice
	paid := filter(w.service.charges, func(c *charge) bool { return c.isLive() && c.effect.step.invoice == inv })
	switch {
	case len(paid) == 0 && r.status == rowDenied:
	case len(paid) == 0:
		w.violate("X33", "%s is unpaid, and the table has it as %s, want it paid: %s", inv.id, r.status, w.describe(r.step))
	// The webhook has arrived before the repeat ("Contradictions" in specification section 9).
	case r.status == rowEscalated && w.isBookedAsContradiction(paid[0]):
		w.count(paidAsContradiction)
	// The ledger cannot tell that decline from a reversal ("Effects from a gap" in specification section 9).
	case r.status == rowEscalated && w.isContradictedByLostDecline(paid[0]):
		w.count(paidAndDoubted)
	case r.status != rowPaid:
		w.violate("X33", "the table has %s as %s, want it paid by %v: %s", inv.id, r.status, paid[0], w.describe(r.step))
	case r.reference != "" && r.reference != paid[0].ref:
		w.violate("X33", "the table has the payment %s for %s, want %v: %s", r.reference, inv.id, paid[0], w.describe(r.step))
	}
}
