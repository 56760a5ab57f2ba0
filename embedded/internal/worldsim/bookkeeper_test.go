package worldsim

import (
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the actions with which operators change the books. They can read the service's
// dashboard, which shows the true charges, and they sometimes misread it.

var dashboard = events.Raw(`{"reference":"today's list","source":"the dashboard"}`)

// carelessActions are added to the runs with careless operators.
var carelessActions = []action{
	{ifAttended((*world).settleByHand), 50, everyTheme},
	{ifAttended((*world).correctByHand), 60, everyTheme},
}

// addCarelessOperators makes it likely that one effect gets several wrong statements.
func (w *world) addCarelessOperators() {
	t := &w.traits
	t.isCareless = true
	t.faults[humanError], t.faults[slowJob], t.faults[responseLost] = 0.6, pick(w, 0.2, 0.6), pick(w, 0.1, 0.4)
}

func (s *step) hasPendingCharge() bool {
	return slices.ContainsFunc(s.charges, func(c *charge) bool { return c.status == statusPending })
}

func (w *world) settleByHand() {
	e := pickRecent(w, w.effects, w.isUnresolved)
	switch {
	case e == nil:
	case w.strikes(humanError):
		r := wire.SettleRequest{Outcome: pick(w, events.OutcomeSucceeded, events.OutcomeFailed, events.OutcomePartial, events.OutcomeNoEffect)}
		if r.Outcome != events.OutcomeNoEffect && w.chance(0.5) {
			r.Cost = events.Amounts{cents: pick(w, 0, e.amount/10, e.amount)}
		}
		e.step.isMisstated = true
		w.settle(e, r)
	case !e.step.hasPendingCharge() && e.backlogged == 0:
		w.settleTruthfully(e)
	}
}

func (w *world) settleTruthfully(e *effect) {
	if i := slices.IndexFunc(e.step.charges, func(c *charge) bool { return c.effect == e && c.isReturned() }); i >= 0 && w.returnRuleOf(e) != returnIsFailure {
		w.settleReturned(e.step.charges[i])
		return
	}
	r := wire.SettleRequest{Outcome: events.OutcomeNoEffect}
	for _, c := range e.step.charges {
		if c.effect == e {
			r = wire.SettleRequest{Outcome: events.OutcomeFailed, Cost: events.Amounts{cents: c.taken()}, ProviderRef: pick(w, c.ref, "")}
			if c.isLive() {
				r.Outcome = events.OutcomeSucceeded
			}
		}
	}
	w.settle(e, r)
}

// settleReturned records a payment and its return, in one command if the verdict or the manual offers that.
func (w *world) settleReturned(c *charge) {
	e := c.effect
	remedy := w.view(e).Verdict.Remedy(wire.EffectCorrect, false)
	isOffered := remedy != nil && remedy.ReleaseKey && remedy.EffectID == "" && e == e.step.latest()
	if w.isIn(wire.StateUnknown)(e) && e.taken() == 0 && (isOffered || w.chance(0.5)) {
		refusal := w.correct(e, e.cost(), true)
		w.countIf(refusal == nil, releasedUnknown)
		if isOffered && refusal != nil && refusal.Code == wire.IllegalTransition {
			w.violate("X20", "the release of the unknown %v is refused, want its remedy accepted", e)
		}
		if refusal == nil {
			return
		}
	}
	w.settle(e, wire.SettleRequest{Outcome: events.OutcomeSucceeded, Cost: events.Amounts{cents: c.amount}, ProviderRef: pick(w, c.ref, "")})
	if w.needsCorrection(e) {
		w.correctTruthfully(e)
	}
}

func (w *world) settle(e *effect, r wire.SettleRequest) {
	p, s := w.operator(), e.step
	e.call.isRunning = false // the operator ends the process first
	statement := policy.Settlement{V: events.Format, LedgerID: rehearsal.LedgerID, EffectID: e.id, BindingDigest: w.view(e).BindingDigest,
		Outcome: r.Outcome, ProviderRef: r.ProviderRef, EvidenceSHA256: events.DigestBytes(dashboard), Operator: p.actor(), IssuedAt: w.wall()}
	if r.Cost != nil {
		statement.Cost = &r.Cost
	}
	r.EffectID, r.Evidence, r.Statement, r.PublicKey = e.id, dashboard, statement.Text(), p.key.public
	r.Signature = p.sign(r.Statement)
	w.tell("%s settles %v as %s at %v, reference %q", p.name, e, r.Outcome, r.Cost, r.ProviderRef)
	if !w.succeeds(p, wire.EffectSettle, r) {
		return
	}
	cost, isStated := r.Cost[cents]
	if !isStated && r.Outcome != events.OutcomeNoEffect {
		cost, s.isDefaulted = e.amount, true
	}
	// If the contract does not read the amount, no evidence can reveal a wrong one.
	s.isUnderstated = s.isUnderstated || !w.traits.contract.statesCost && cost < e.amount && r.Outcome == events.OutcomeSucceeded
	e.noteStated(cost, cost == 0 && (r.Outcome == events.OutcomeNoEffect || r.Outcome == events.OutcomeFailed))
}

func (e *effect) noteStated(cost int64, isUnpaid bool) {
	if e.lowestStated == nil || cost < *e.lowestStated {
		e.lowestStated = &cost
	}
	e.isWrittenOff = e.isWrittenOff || isUnpaid
}

// needsCorrection reports whether a settled effect has the wrong cost, or keeps its invoice from
// being paid although nothing was taken.
func (w *world) needsCorrection(e *effect) bool {
	if !w.isIn(wire.StateSettled)(e) {
		return false
	}
	return e.booked != e.cost() ||
		e.taken() == 0 && !e.isKeyReleased && (e.outcome == events.OutcomeSucceeded || w.view(e).Advice == wire.AdviceAskOperator)
}

func (w *world) correctByHand() {
	if w.strikes(humanError) {
		if e := pickRecent(w, w.effects, w.isIn(wire.StateSettled)); e != nil {
			e.step.isMisstated = true
			w.correct(e, pick(w, 0, 0, e.amount/10, e.amount), w.chance(0.3))
		}
	} else if e := pickRecent(w, w.effects, w.needsCorrection); e != nil && !e.step.hasPendingCharge() {
		w.correctTruthfully(e)
	}
}

// hearOfReturn lets an operator sometimes correct a returned payment before its webhook arrives.
func (w *world) hearOfReturn(e *effect) {
	if w.chance(0.3) && w.needsCorrection(e) && !e.step.hasPendingCharge() {
		w.correctTruthfully(e)
	}
}

// correctTruthfully states the cost on the dashboard, and does what a refusal says.
func (w *world) correctTruthfully(e *effect) {
	refusal := w.correct(e, e.cost(), e.taken() == 0)
	if refusal != nil && strings.Contains(refusal.Message, "correct it to that cost first") {
		w.correct(e, e.amount, false)
		w.correct(e, e.cost(), true)
	}
}

func (w *world) correct(e *effect, cost int64, releaseKey bool) *wire.Error {
	p, v := w.operator(), w.view(e)
	e.call.isRunning = false // as before a settlement
	r := wire.CorrectRequest{EffectID: e.id, Cost: events.Amounts{cents: cost}, ReleaseKey: releaseKey, Evidence: dashboard, PublicKey: p.key.public}
	r.JobFinished = v.LateJob && !e.step.hasPendingCharge()
	r.Statement = policy.Correction{V: events.Format, LedgerID: rehearsal.LedgerID, EffectID: e.id, BindingDigest: v.BindingDigest, Cost: r.Cost,
		EvidenceSHA256: events.DigestBytes(dashboard), Number: len(v.Corrections) + 1, ReleaseKey: releaseKey, JobFinished: r.JobFinished,
		Operator: p.actor(), IssuedAt: w.wall()}.Text()
	r.Signature = p.sign(r.Statement)
	w.tell("%s corrects %v to %d, releasing the key: %v", p.name, e, cost, releaseKey)
	if _, refusal := w.request(p, wire.EffectCorrect, r); refusal != nil {
		return refusal
	}
	w.countIf(releaseKey && cost > 0 && cost == e.cost(), releasedWithFee)
	w.countIf(releaseKey && v.BusinessKey != "", keyReleased)
	e.noteStated(cost, releaseKey || cost == 0 && e.outcome == events.OutcomeFailed)
	e.step.noteReview()
	if releaseKey && !e.step.isReplaced { // the operator tells the producer to look again
		e.step.isFinished = false
	}
	if w.strikes(requestDuplicated) {
		w.after(w.upTo(20*time.Second), func() {
			before := e.booked
			if w.succeeds(p, wire.EffectCorrect, r); e.booked != before {
				w.violate("X4", "a delayed repeat of a correction changed %v from %d to %d, want no change", e, before, e.booked)
			}
		})
	}
	return nil
}

func (s *step) noteReview() { s.isReviewed, s.isTolerated = true, s.booked() != s.cost() }

func (w *world) acknowledge() {
	if e := pickRecent(w, w.effects, w.hasAlarm); e != nil {
		w.acknowledgeAlarm(e)
	}
}

func (w *world) acknowledgeAlarm(e *effect) {
	w.tell("an operator acknowledges %v", e)
	if w.succeeds(w.operator(), wire.EffectAcknowledge, wire.EffectReasonRequest{EffectID: e.id, Reason: "seen"}) && !w.hasAlarm(e) {
		e.step.noteReview()
	}
}
