package worldsim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the corrections that cannot be applied at once, and checks invariant X23.

var (
	correctedByFirstID  = expect("a correction named an attempt that the ledger or an operator had continued")
	correctedInFlight   = expect("a correction found its step in flight")
	correctedInQueue    = expect("a waiting queue was read ahead, and a correction stopped an admitted payment")
	replacedAfterStop   = expect("a stopped request was replaced")
	paidBeforeCorrected = expect("a payment needed attention because its correction had come too late")
)

// An impatientWatcher lets every direct request time out at once, so that the driver never waits.
type impatientWatcher struct{ n *node }

func (impatientWatcher) Await(context.Context, *wire.Effect, func(*wire.Effect) bool) (*wire.Effect, error) {
	return nil, errors.New("the request has timed out")
}

func (i impatientWatcher) Collected(id events.EffectID) *aggregate.Causal {
	return must(i.n.collected(id))
}

// currentRequest returns the producer's latest replacement, or else the first attempt, and the attempts after it.
func (s *step) currentRequest() []*effect {
	for i, e := range slices.Backward(s.attempts) {
		if e.isSuperseded {
			return s.attempts[i+1:]
		}
	}
	return s.attempts
}

// namedAttempt returns the attempt that a producer names in a correction. Most keep only the ID of their own.
func (w *world) namedAttempt(s *step) *effect {
	if w.chance(0.7) {
		return s.currentRequest()[0]
	}
	return s.latest()
}

// corrects reports whether a request with the given `replaces` and amount counts as a correction.
func (w *world) corrects(named *effect, amount int64) bool {
	s := named.step
	isNew := !slices.ContainsFunc(s.attempts, func(e *effect) bool { return e.amount == amount })
	return isNew
}

func (s *step) correction(named *effect, amount int64) wire.SubmitRequest {
	r := wire.SubmitRequest{PrepareRequest: s.request, Replaces: named.id}
	r.Version, r.Payload = 0, events.CanonicalOf(map[string]any{"invoice": s.invoice.id, "vendor": s.invoice.vendor, "amount": amount})
	return r
}

// correctInFlight corrects a payment that is being sent.
func (w *world) correctInFlight() {
	if e := pickRecent(w, w.effects, func(e *effect) bool { return e.isInFlight && e.step.isWanted() }); e != nil {
		w.replaceAttempt(w.namedAttempt(e.step), w.correctedAmount(e.step))
	}
}

// awaitResult checks that a correction has stopped the attempt in flight, and sends it again a little later.
func (w *world) awaitResult(named *effect, amount int64) {
	s := named.step
	if w.count(correctedInFlight); !s.latest().isCorrected && !s.isStopped {
		w.violate("X23", "the correction of %v was lost while it was in flight, want its request stopped", s.latest())
	}
	if w.strays(0.8) {
		w.after(w.upTo(2*sendTimeout), func() {
			if s.isWanted() {
				w.replaceAttempt(named, amount)
			}
		})
	}
}

// queueCorrection queues the correction of a recent step, or of a payment that a pause holds.
func (w *world) queueCorrection() {
	if !w.traits.hasQueue {
		return
	}
	s := pickRecent(w, filter(w.steps, (*step).isAccepted), func(s *step) bool { return s.isWanted() && s.taken() == 0 })
	if w.chance(0.3) {
		s = w.newStep(w.anyone(events.RoleProducer), w.tasks[len(w.tasks)-1], w.newInvoice())
		w.submit(s, false)
		w.pause()
		w.publish(w.newStep(s.producer, s.task, w.newInvoice()), "") // it may block the queue
	}
	if s == nil || !s.isAccepted() {
		return
	}
	amount := w.correctedAmount(s)
	w.tell("%s will correct %v to %d", s.producer.name, s, amount)
	w.enqueue(published{step: s, correctedAmount: amount, QueuedRequest: ledger.QueuedRequest{Request: s.correction(w.namedAttempt(s), amount)}})
}

// logStops does what the intake does with the requests that it has read, and has not applied. Of
// several corrections, only the last has to stop the step ("Corrections that cannot be applied at
// once" in specification section 5).
func (w *world) logStops(read []*published) {
	for _, r := range filter(read, (*published).isCorrection) {
		e := r.step.latest()
		mustStop := e.admitted != 0 && e.ended == 0 && !r.step.isStopped && !r.step.producer.isGone && w.corrects(w.byID[r.Request.Replaces], r.correctedAmount)
		w.countIf(mustStop && !e.wasClaimed && r != read[0], correctedInQueue)
		r.step.lastCorrected = w.nextMoment()
		w.node.endpoints.Supersede(context.Background(), r.step.producer.caller(), r.QueuedRequest)
		r.hasStopped = r.hasStopped || e.isCorrected
		if mustStop && !r.hasStopped && !r.isOvertaken {
			w.violate("X23", "the queued correction of %v was read without effect, want its request stopped", e)
		}
	}
}

// hasQueuedCorrection reports whether a correction of s waits in the queue. A withdrawal would not take it back.
func (w *world) hasQueuedCorrection(s *step) bool { return len(w.queuedCorrections(s)) > 0 }

func (w *world) queuedCorrections(s *step) []*published {
	q := w.queues[s.producer.name]
	if q == nil {
		return nil
	}
	return filter(q.waiting, func(r *published) bool { return r.step == s && r.isCorrection() })
}

func (r *published) isCorrection() bool { return r.Request.Replaces != "" }

// checkNextAttempt checks that e does not bring back a request that a correction has stopped, unless its
// producer returns to it.
func (w *world) checkNextAttempt(e, previous *effect, link *events.Retry) {
	if !previous.isCorrected {
		return
	}
	if w.count(replacedAfterStop); !link.Replaces {
		w.violate("X23", "%v requests %d again, want no attempt with the amount that was corrected", e, e.amount)
	}
}

// repeatLater lets the producer of a closed step correct it, as if nobody had told it.
func (w *world) repeatLater(s *step) {
	w.after(w.upTo(20*time.Second), func() {
		if !s.producer.isGone && !s.invoice.isRefund() {
			w.replaceAttempt(w.namedAttempt(s), w.correctedAmount(s))
		}
	})
}
