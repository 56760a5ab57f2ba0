package worldsim

import (
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the request queue, which stands in for the stream and the intake, and checks
// invariant X15. It delivers a request at least once, and never again after its denial.

var (
	queuedInBatch    = expect("one call accepted several queued requests")
	queuedRetry      = expect("a queued request retried its step")
	outdatedRetry    = expect("a queued retry arrived when a later attempt could be retried")
	queueRedelivered = expect("an accepted request was delivered again")
	queueBlocked     = expect("a queued request had to wait")
	queuedUnderPause = expect("a queued request was decided under a pause")
	reusedStepDenied = expect("a queued request that reused a step was denied")
)

// queueActions are added to the runs whose producers use the queue.
var queueActions = []action{
	{(*world).queueBurst, 6, everyTheme},
	{ifAttended((*world).republish), 10, everyTheme},
	{ifAttended((*world).retryFirstAttempts), 25, everyTheme},
	{ifAttended((*world).reuseStep), 3, everyTheme},
}

// addQueue lets the producers of a run queue most of their requests, many of which need a retry.
func (t *traits) addQueue() {
	t.hasQueue, t.faults[rateLimit] = true, max(t.faults[rateLimit], 0.35)
}

// A queue holds the requests that have been published under one name.
type queue struct {
	waiting   []*published
	published []*published // all of them, to publish again by mistake
}

type published struct {
	ledger.QueuedRequest
	step     *step
	isReused bool // the request is for another action than its step
	// correctedAmount is set if the request has `replaces`.
	correctedAmount int64
	hasStopped      bool // it has stopped its step, so it must leave a later replacement alone
	isOvertaken     bool // a direct correction has stopped its step while it waited, and the last one wins
}

// A denial is the record that the intake keeps of a refused request.
type denial struct {
	wire.Denial
	step   *step
	isOwed bool // nobody has said no to the request, or has given it up
}

func (w *world) recordDenial(r *published, refusal *wire.Error) {
	s := r.step
	// These denials are decisions ("What needs attention" in specification section 6).
	isRefused := w.endedRuns[*s.request.RunID] == events.RunOutcomeCancelled || s.wasSentElsewhere() || s.producer.isGone
	w.denials = append(w.denials, &denial{step: s, isOwed: !isRefused, Denial: wire.Denial{
		Time: events.InstantOf(w.now()), QueuedAt: r.Since, Tenant: tenant, Principal: s.producer.name, Operation: s.request.Operation,
		RunID: *s.request.RunID, CausalID: *s.request.CausalID, Code: refusal.Code, Field: refusal.Field}})
}

// usesQueue reports whether a producer queues its next request.
func (w *world) usesQueue() bool { return w.traits.hasQueue && w.strays(0.7) }

// publish queues the request of a step, sometimes twice, as after a lost acknowledgment.
func (w *world) publish(s *step, retryOf events.EffectID) {
	for range pick(w, 1, 1, 1, 2) {
		w.enqueue(published{step: s, QueuedRequest: ledger.QueuedRequest{Request: wire.SubmitRequest{PrepareRequest: s.request, RetryOf: retryOf}}})
	}
}

func (w *world) enqueue(r published) {
	p := r.step.producer
	if w.queues[p.name] == nil {
		w.queues[p.name] = &queue{}
	}
	q := w.queues[p.name]
	if len(q.waiting) == 0 {
		w.serveLater(q)
	}
	r.Since, r.isOvertaken = w.wall(), false
	w.tell("%s queues %v, as a retry of %q", p.name, r.step, r.Request.RetryOf)
	q.waiting, q.published = append(q.waiting, &r), append(q.published, &r)
}

func (w *world) queueBurst() {
	for range 3 {
		w.startStep(w.newInvoice())
	}
}

// republish queues an earlier retry or request again, as a restarted producer does.
func (w *world) republish() {
	p := w.anyone(events.RoleProducer)
	if w.queues[p.name] == nil {
		return
	}
	wantsRetry := w.chance(0.8)
	r := pickRecent(w, w.queues[p.name].published, func(r *published) bool {
		return r.step.producer == p && wantsRetry == (r.Request.RetryOf != "")
	})
	if r == nil {
		return
	}
	if isTakenBack := r.isCorrection() && r.step.isStopped; !isTakenBack {
		w.enqueue(*r)
	}
}

// retryFirstAttempts queues a retry of the first attempt of each retryable step, as a producer with an
// outdated record does.
func (w *world) retryFirstAttempts() {
	for _, s := range filter(w.steps, (*step).isFollowed) {
		if w.retryableAttempt(s) != "" {
			w.publish(s, s.attempts[0].id)
		}
	}
}

// reuseStep queues another payment under the name of an existing step.
func (w *world) reuseStep() {
	s := pickRecent(w, w.steps, func(s *step) bool { return s.isAccepted() && !s.producer.isGone && !s.invoice.isRefund() })
	if s == nil {
		return
	}
	r := wire.SubmitRequest{PrepareRequest: s.request, RetryOf: pick(w, "", s.latest().id)}
	r.Payload = events.CanonicalOf(map[string]any{"invoice": s.invoice.id, "vendor": s.invoice.vendor, "amount": s.invoice.amount + 1})
	w.enqueue(published{step: s, isReused: true, QueuedRequest: ledger.QueuedRequest{Request: r}})
}

func (w *world) serveLater(q *queue) {
	w.after(w.upTo(pick(w, 50*time.Millisecond, time.Second, 4*time.Second)), func() {
		if w.serve(q); len(q.waiting) > 0 {
			w.serveLater(q)
		}
	})
}

// serve decides the requests in a queue until one has to wait, or until the intake crashes.
func (w *world) serve(q *queue) {
	for len(q.waiting) > 0 {
		accepted, refusal := w.decideBatch(q.waiting)
		if accepted > 0 && refusal == nil && w.strays(0.2) {
			w.tell("the intake crashes before it has removed %d requests", accepted)
			w.count(queueRedelivered)
			return
		}
		q.waiting = q.waiting[accepted:]
		if refusal == nil {
			continue
		}
		r := q.waiting[0]
		w.tell("the queued request for %v is refused: %v", r.step, refusal)
		if slices.Contains(waitingCodes, refusal.Code) && !w.isStuck(r) {
			w.count(queueBlocked)
			if refusal.Code == wire.Paused && w.alwaysKeepsTrying(r.step) && w.isDecidedUnderPauses(r.step) {
				w.violate("X15", "the pause of a task or an operation keeps %v in the queue, want it decided", r.step)
			}
			w.logStops(q.waiting)
			return
		}
		w.logStops(q.waiting[:1])
		w.countIf(r.isReused && refusal.Code == wire.BindingMismatch, reusedStepDenied)
		w.recordDenial(r, refusal)
		q.waiting = q.waiting[1:]
	}
}

// isDecidedUnderPauses reports whether the current pauses let the queue decide a `keep_trying`
// request for s ("Pauses" in specification section 8).
func (w *world) isDecidedUnderPauses(s *step) bool {
	isWide := slices.Contains(w.rules.pauses, wire.PauseScope{}) || slices.Contains(w.rules.pauses, wire.PauseScope{Principal: s.producer.name})
	return !isWide
}

// alwaysKeepsTrying reports whether every version that s can have has `keep_trying`.
func (w *world) alwaysKeepsTrying(s *step) bool {
	return s.request.Operation == payOperation && w.rules.versions[0].keepsTrying
}

// waitingCodes are the refusals after which the guide promises that a request stays in the queue.
var waitingCodes = []wire.Code{wire.Paused, wire.QuotaExceeded, wire.CapacityExhausted, wire.LedgerUnavailable, wire.WaitTimeout}

// isStuck reports, as a violation, a request that still has to wait long after the faults have stopped.
func (w *world) isStuck(r *published) bool {
	isStuck := w.isCalm && w.wall().Sub(r.Since) > time.Hour
	if isStuck {
		w.violate("X15", "the request for %v is still queued after an hour, want it decided", r.step)
	}
	return isStuck
}

// decideBatch offers the waiting requests to the ledger, and checks the attempts that they create.
func (w *world) decideBatch(waiting []*published) (accepted int, refusal *wire.Error) {
	var requests []ledger.QueuedRequest
	for _, r := range waiting {
		requests = append(requests, r.QueuedRequest)
		if r.isCorrection() {
			r.step.lastCorrected = w.nextMoment()
		}
	}
	first, before := waiting[0], len(w.effects)
	retryable := w.retryableAttempt(first.step)
	accepted, refusal = w.node.endpoints.AcceptInOrder(context.Background(), first.step.producer.caller(), requests)
	created := w.effects[before:]
	w.countIf(accepted > 1, queuedInBatch)

	for _, r := range waiting[:accepted] {
		if r.isReused {
			w.violate("X15", "a request for another action was accepted as %v, want it denied", r.step)
		}
	}
	if accepted > 0 && retryable != "" && first.Request.RetryOf != "" {
		isCurrent := first.Request.RetryOf == retryable
		w.countIf(!isCurrent, outdatedRetry)
		if isCurrent && !slices.ContainsFunc(created, first.asksFor) {
			w.violate("X15", "the queued retry of %v was accepted without an attempt, want one", first.step)
		}
	}
	decided := waiting[:accepted]
	if refusal != nil { // a refusal by the policy or a limit also creates an effect
		decided = waiting[:accepted+1]
	}
	for _, e := range created {
		i := slices.IndexFunc(decided, func(r *published) bool { return r.asksFor(e) })
		if i < 0 {
			w.violate("X15", "the queue created %v, want only the attempts that its requests ask for, in their order", e)
			break
		}
		if w.hasPauseFor(e.step) && !decided[i].isCorrection() {
			if w.count(queuedUnderPause); !w.keepsTrying(e) || !w.isDecidedUnderPauses(e.step) {
				w.violate("X15", "the queue created %v during a pause, want the request to wait", e)
			}
		}
		if w.keepsTrying(e) { // the time in the queue counts
			e.expireBy(decided[i].Since.Time().Add(w.traits.contract.lifetime()))
		}
		if decided[i].isCorrection() {
			w.checkUnpaid(e.step, "a replacement")
			e.step.request, e.step.isFinished = decided[i].Request.PrepareRequest, false
		}
		w.countIf(decided[i].Request.RetryOf != "", queuedRetry)
		decided = decided[i+1:]
	}
	return accepted, refusal
}

// retryableAttempt returns the ID of a step's latest attempt if the ledger advises a retry, or "".
func (w *world) retryableAttempt(s *step) events.EffectID {
	if !s.isAccepted() || w.advice(s.latest()) != wire.AdviceRetry {
		return ""
	}
	return s.latest().id
}

// asksFor reports whether e is the first attempt of the request's step, or follows the attempt that
// the request names.
func (r *published) asksFor(e *effect) bool {
	if r.step != e.step || r.isReused || r.step.producer.isGone {
		return false
	}
	n := slices.Index(e.step.attempts, e)
	if r.isCorrection() {
		return n > 0 && e.step.attempts[n-1].isSuperseded && e.amount == r.correctedAmount
	}
	return n == 0 || r.Request.RetryOf == e.step.attempts[n-1].id
}
