package worldsim

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the producers who correct a step in place, and checks invariant X18.

var (
	openReplaced          = expect("an open attempt was replaced")
	openStopped           = expect("a refused correction stopped an open attempt")
	staleReplacement      = expect("an outdated replacement arrived when a later attempt was replaceable")
	gapStoppedReplacement = expect("an attempt from before a gap was not replaced")
	paidUnderSameKey      = expect("a corrected amount was charged under the key of an earlier request")
	paidUnderNewKey       = expect("a replacement was charged under a new key")
	paidWithoutUnique     = expect("a replacement without a business key was charged")
	returnReplaced        = expect("a returned payment was replaced")
	earlierKeyReported    = expect("evidence about an earlier key arrived after a replacement")
)

// replaceActions are added to the runs whose producers know `replaces`.
var replaceActions = []action{
	{(*world).correctAmount, 25, everyTheme},
	{(*world).correctInFlight, 10, everyTheme},
	{(*world).queueCorrection, 25, everyTheme},
}

// addReplacements lets the producers of a run correct their steps, many of which are declined.
func (t *traits) addReplacements() {
	t.hasReplacements, t.faults[decline] = true, max(t.faults[decline], 0.2)
}

// followsHint replaces an ended attempt, and reports whether that has worked. Some producers take a new
// step instead, like the clients of 0.5.0.
func (w *world) followsHint(s *step, v *wire.Effect) bool {
	if !w.traits.hasReplacements || !v.Replaceable || !s.isWanted() || w.strays(0.2) {
		return false
	}
	return w.replaceAttempt(w.namedAttempt(s), w.correctedAmount(s))
}

func (w *world) correctedAmount(s *step) int64 { return s.invoice.amount - pick[int64](w, 0, 200, 400) }

// correctAmount replaces a recent attempt, sometimes without reading whether it is replaceable.
func (w *world) correctAmount() {
	isBlind := w.chance(0.3)
	s := pickRecent(w, filter(w.steps, (*step).isAccepted), func(s *step) bool {
		isCandidate := isBlind || w.isReplaceable(s.latest())
		return isCandidate && s.isWanted()
	})
	if s != nil {
		w.replaceAttempt(w.namedAttempt(s), w.correctedAmount(s))
	}
}

// planReplacement returns a function that tries to replace the newest attempt that is replaceable now.
func (w *world) planReplacement() func() {
	for _, s := range slices.Backward(w.steps) {
		if s.isAccepted() && s.isWanted() && w.isReplaceable(s.latest()) {
			return func() { w.replaceAttempt(s.latest(), s.invoice.amount-200) }
		}
	}
	return func() {}
}

func (w *world) isReplaceable(e *effect) bool {
	v := w.view(e)
	return v != nil && v.Replaceable
}

// replaceAttempt sends a replacement of e, and reports whether that has created an attempt.
func (w *world) replaceAttempt(e *effect, amount int64) bool {
	s := e.step
	latest, wasReplaceable, wasOpen := s.latest(), w.isReplaceable(s.latest()), s.latest().ended == 0
	isCurrent := slices.Contains(s.currentRequest(), e)
	findsFlight := latest.isInFlight && w.corrects(e, amount)
	r := s.correction(e, amount)
	r.Wait, s.lastCorrected = wire.WaitNone, w.nextMoment()
	w.tell("%s replaces the attempt %v with %d", s.producer.name, e, amount)
	earlierStops := latest.stops
	_, refusal := w.request(s.producer, wire.EffectSubmit, r)
	if latest.stops > earlierStops {
		for _, queued := range w.queuedCorrections(s) {
			queued.isOvertaken = true
		}
	}
	if s.latest() == latest {
		w.countIf(refusal != nil && wasOpen && latest.reason == events.ReasonSuperseded, openStopped)
		w.countIf(!isCurrent && wasReplaceable, staleReplacement)
		w.countIf(e == latest && e.prepared < w.rules.gapDeclared, gapStoppedReplacement)
		if wasOpen && latest.reason == events.ReasonWithdrawn {
			w.violate("X18", "%v was withdrawn by a refused replacement, want it unchanged", latest)
		}
		if findsFlight {
			w.awaitResult(e, amount)
		}
		return false
	}
	switch {
	case !isCurrent, !wasReplaceable, latest.prepared < w.rules.gapDeclared:
		w.violate("X18", "the replacement of %v created %v, want no attempt", e, s.latest())
	case s.latest().amount != amount:
		w.violate("X18", "%v is for %d, want %d", s.latest(), s.latest().amount, amount)
	}
	w.checkUnpaid(s, "a replacement")
	w.countIf(wasOpen && latest.reason == events.ReasonWithdrawn, openReplaced)
	w.countIf(latest.isUndone(), returnReplaced)
	w.countIf(e != latest && latest.retriedBy != "", correctedByFirstID)
	s.request, s.isFinished = r.PrepareRequest, false
	if w.strays(0.5) { // a copy of the request arrives, or that of a second worker who read the same hint
		w.after(w.upTo(pick(w, 10*time.Millisecond, 20*time.Second)), func() {
			if !s.producer.isGone {
				w.replaceAttempt(e, pick(w, amount, w.correctedAmount(s)))
			}
		})
	}
	return true
}

// noteChargedReplacement counts the situations in which e has been charged.
func (w *world) noteChargedReplacement(e *effect) {
	first := e.step.attempts[0]
	w.countIf(e.key != first.key && !e.isReissue, paidUnderNewKey)
	w.countIf(e.isReissue, paidByReissue)
	w.countIf(first.isSuperseded && e != first && !e.hasKey, paidWithoutUnique)
	w.countIf(slices.ContainsFunc(e.step.attempts, func(other *effect) bool {
		return other.wasSent && other.key == e.key && other.amount != e.amount
	}), paidUnderSameKey)
}
