package worldsim

import (
	"cmp"
	"fmt"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the actions of the producers, who pay invoices.

var vendors = []string{"acme", "globex"}

// payInvoice requests the payment of a new invoice or, by mistake, of an earlier one.
func (w *world) payInvoice() {
	inv := pickRecent(w, w.invoices, always)
	if inv == nil || !w.chance(w.traits.reuse) {
		inv = w.newInvoice()
	}
	w.startStep(inv)
}

func (w *world) newInvoice() *invoice {
	inv := &invoice{id: fmt.Sprint("inv-", len(w.invoices)+1), vendor: pick(w, vendors...), amount: pick[int64](w, 1000, 3000, 5000)}
	w.invoices = append(w.invoices, inv)
	return inv
}

// payBatch requests the payment of many new invoices at once.
func (w *world) payBatch() {
	for range pick(w, 6, 14) {
		w.startStep(w.newInvoice())
	}
}

// replaceStep follows the advice new_step, unless the step has a fixed name and nothing is wrong.
func (w *world) replaceStep(s *step) {
	if w.traits.hasFixedNames && !w.hasCauseToFix(s) {
		w.tell("%s has no other name for %v", s.producer.name, s)
		return
	}
	w.tell("%s replaces %v", s.producer.name, s)
	s.isReplaced = true
	w.startStep(s.invoice).origin = s.origin
}

// hasCauseToFix reports whether anything has happened to a step, apart from time passing.
func (w *world) hasCauseToFix(s *step) bool {
	if len(s.attempts) == 0 || len(s.attempts) >= events.MaxStepAttempts {
		return true
	}
	e := s.latest()
	return w.view(e).Reason != events.ReasonExpired || s.invoice.isRefund() || len(w.view(e).Corrections) > 0 ||
		!w.isOpen(s.task) || e.hasLostTask() || w.hasRunEnded(s) || w.rules.versions[e.version-1].isRetired
}

func (w *world) startStep(inv *invoice) *step {
	p := w.anyone(events.RoleProducer)
	if inv.isRefund() && !inv.payment.step.producer.isGone {
		p = inv.payment.step.producer
	}
	t := pickRecent(w, w.tasks, func(t *task) bool {
		if w.isCalm {
			return w.canUse(p, t)
		}
		return w.isOpen(t) && t.isHeldBy(p) // perhaps not its parent
	})
	if t == nil {
		w.openTask()
		t = w.tasks[len(w.tasks)-1]
	}
	s := w.newStep(p, t, inv)
	if !inv.isRefund() && w.strays(0.2) { // the producer has pinned a version
		s.request.Version = 1 + w.random.Int64N(int64(len(w.rules.versions)))
	}
	w.tell("%s requests %v: %d for %s to %s in %s, version %d", p.name, s, inv.amount, inv.id, inv.vendor, t.id, s.request.Version)
	defer w.checkOpenVersion(s)
	switch {
	case w.usesQueue():
		w.publish(s, "")
	case w.traits.hasRetryLoops:
		w.submit(s, false)
		w.retryBriefly(s, 20)
	case !w.traits.isUnattended && w.strays(0.15):
		w.succeeds(p, wire.EffectPrepare, s.request)
	default:
		w.submit(s, false)
	}
	return s
}

func (w *world) newStep(p *person, t *task, inv *invoice) *step {
	run := events.RunID(fmt.Sprint("run-", p.key.public[:8], "-", len(w.steps)/5))
	if w.isCalm { // the earlier runs may have ended
		run += "-calm"
	}
	name, payload := events.OperationName(payOperation), map[string]any{"invoice": inv.id, "vendor": inv.vendor, "amount": inv.amount}
	if inv.isRefund() {
		name, payload["payment"] = refundOperation, inv.payment.id
	}
	s := &step{invoice: inv, producer: p, task: t, request: wire.PrepareRequest{TaskID: t.id, Operation: name, Payload: events.CanonicalOf(payload),
		SealedContext: rehearsal.Sealed(run, events.CausalID(fmt.Sprint("step-", len(w.steps)+1)))}}
	s.origin, w.steps = s, append(w.steps, s)
	return s
}

// submit sends the step's request, and returns the effect that the reply describes, if any.
func (w *world) submit(s *step, retry bool) *wire.Effect {
	reply, refusal := w.request(s.producer, wire.EffectSubmit, wire.SubmitRequest{PrepareRequest: s.request, Wait: wire.WaitNone, Retry: retry})
	if refusal != nil {
		if refusal.Code == wire.ConditionUnmet {
			w.checkRefusedRefund(s, refusal)
		}
		return refusal.Effect
	}
	return reply.(*wire.Effect)
}

func (s *step) isFollowed() bool { return !s.isFinished && !s.producer.isGone }

func (s *step) isAccepted() bool { return len(s.attempts) > 0 }

func (w *world) hasRunEnded(s *step) bool { return w.endedRuns[*s.request.RunID] != "" }

func (s *step) latest() *effect { return s.attempts[len(s.attempts)-1] }

// followAdvice looks up some unfinished steps, and does what the replies advise.
func (w *world) followAdvice() {
	for _, s := range filter(w.steps, (*step).isFollowed) {
		if w.chance(0.5) {
			continue
		}
		var v *wire.Effect
		if len(s.attempts) > 0 {
			v = w.view(s.latest())
		}
		if v == nil {
			s.isFinished = w.submit(s, false) == nil || len(s.attempts) > 0 && w.view(s.latest()) == nil
			continue
		}
		w.follow(s, v)
	}
}

// follow does what the view of a step's latest attempt advises.
func (w *world) follow(s *step, v *wire.Effect) {
	w.count(advised(v.Advice))
	w.checkAdvice(s, v.Advice)
	switch v.Advice {
	case wire.AdviceRepeat:
		if len(s.attempts) > 1 || w.strays(0.5) {
			w.submit(s, false)
		} else {
			w.succeeds(s.producer, wire.EffectAdmit, wire.AdmitRequest{EffectID: v.EffectID, BindingDigest: v.BindingDigest, SealedContext: s.request.SealedContext})
		}
	case wire.AdviceRetry:
		w.tell("%s retries %v", s.producer.name, s)
		if w.usesQueue() {
			w.publish(s, v.EffectID)
		} else {
			w.submit(s, true)
		}
	case wire.AdviceNewStep:
		if w.hasQueuedCorrection(s) { // the producer has already done what the advice asks for
			return
		}
		s.isFinished = true
		if !w.followsHint(s, v) && !w.strays(0.3) {
			w.replaceStep(s)
		}
	case wire.AdviceWait:
		if v.State == wire.StateUnknown {
			w.checkWait(s.latest())
		}
	case wire.AdviceDone, wire.AdviceStop:
		s.isFinished = true
	}
}

// repeatBlindly sends an earlier request again without reading the advice, as a restarted job does.
func (w *world) repeatBlindly() {
	isUnpaid := func(s *step) bool { return len(s.attempts) > 0 && s.latest().outcome == events.OutcomeNoEffect }
	if s := pickRecent(w, w.steps, func(s *step) bool { return !s.producer.isGone && (isUnpaid(s) || w.chance(0.2)) }); s != nil {
		w.tell("%s repeats %v", s.producer.name, s)
		w.submit(s, w.chance(0.7))
	}
}

func (w *world) withdraw() {
	if s := pickRecent(w, w.steps, func(s *step) bool { return s.isFollowed() && s.isAccepted() && !w.hasQueuedCorrection(s) }); s != nil {
		w.stopStep(s.producer, wire.EffectWithdraw, s)
	}
}

// stopStep withdraws or revokes the latest attempt of a step.
func (w *world) stopStep(p *person, verb wire.Verb, s *step) {
	w.tell("%s sends %s for %v", p.name, verb, s.latest())
	e := s.latest()
	r := wire.RevokeRequest{EffectID: e.id, Reason: "a mistake", ReleaseKey: verb == wire.PermitRevoke && !s.isPaidByHand()}
	switch _, refusal := w.request(p, verb, r); {
	case refusal == nil:
		s.isStopped = true
	case refusal.Code != wire.TooLate:
	case e.ended == 0 && w.keepsTrying(e):
		s.isStopped, e.isStoppedInFlight = true, true
	case verb == wire.PermitRevoke && !w.isCollected(e):
		s.isStopped, e.isStoppedInFlight = true, e.ended == 0
	}
}

func (w *world) endRun() {
	s := pickRecent(w, w.steps, func(s *step) bool { return !s.producer.isGone })
	if s == nil {
		return
	}
	verb, r := wire.RunCancel, wire.RunRequest{RunID: *s.request.RunID}
	if w.chance(0.5) {
		verb, r.Outcome = wire.RunFinish, pick(w, events.RunOutcomeCancelled, events.RunApplicationFailed, events.RunSucceeded, events.RunRejected)
	}
	w.tell("%s sends %s for the run of %v", s.producer.name, verb, s)
	if w.succeeds(s.producer, verb, r) {
		w.endedRuns[r.RunID] = cmp.Or(r.Outcome, events.RunOutcomeCancelled)
	}
}
