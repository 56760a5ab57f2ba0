package worldsim

import (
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
		inv = &invoice{id: fmt.Sprint("inv-", len(w.invoices)+1), vendor: pick(w, vendors...), amount: pick[int64](w, 1000, 3000, 5000)}
		w.invoices = append(w.invoices, inv)
	}
	w.startStep(inv)
}

func (w *world) startStep(inv *invoice) {
	p := w.anyone(events.RoleProducer)
	if inv.isRefund() && !inv.payment.step.producer.isGone {
		p = inv.payment.step.producer
	}
	t := pickRecent(w, w.tasks, func(t *task) bool { return w.isOpen(t) && t.isHeldBy(p) })
	if t == nil {
		w.openTask()
		t = w.tasks[len(w.tasks)-1]
	}
	s := w.newStep(p, t, inv)
	if !inv.isRefund() && w.chance(0.2) { // the producer has pinned a version
		s.request.Version = 1 + w.random.Int64N(int64(len(w.rules.versions)))
	}
	w.tell("%s requests %v: %d for %s to %s in %s, version %d", p.name, s, inv.amount, inv.id, inv.vendor, t.id, s.request.Version)
	if w.chance(0.15) {
		w.succeeds(p, wire.EffectPrepare, s.request)
		return
	}
	w.submit(s, false)
}

func (w *world) newStep(p *person, t *task, inv *invoice) *step {
	run := events.RunID(fmt.Sprint("run-", p.key.public[:8], "-", len(w.steps)/5))
	name, payload := events.OperationName(payOperation), map[string]any{"invoice": inv.id, "vendor": inv.vendor, "amount": inv.amount}
	if inv.isRefund() {
		name, payload["payment"] = refundOperation, inv.payment.id
	}
	s := &step{invoice: inv, producer: p, task: t, request: wire.PrepareRequest{TaskID: t.id, Operation: name, Payload: events.CanonicalOf(payload),
		SealedContext: rehearsal.Sealed(run, events.CausalID(fmt.Sprint("step-", len(w.steps)+1)))}}
	w.steps = append(w.steps, s)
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
		w.count(advised(v.Advice))
		w.checkAdvice(s, v.Advice)
		switch v.Advice {
		case wire.AdviceRepeat:
			if len(s.attempts) > 1 || w.chance(0.5) {
				w.submit(s, false)
			} else {
				w.succeeds(s.producer, wire.EffectAdmit, wire.AdmitRequest{EffectID: v.EffectID, BindingDigest: v.BindingDigest, SealedContext: s.request.SealedContext})
			}
		case wire.AdviceRetry:
			w.tell("%s retries %v", s.producer.name, s)
			w.submit(s, true)
		case wire.AdviceNewStep:
			s.isFinished = true
			if w.chance(0.7) {
				w.startStep(s.invoice)
			}
		case wire.AdviceDone, wire.AdviceStop:
			s.isFinished = true
		}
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
	if s := pickRecent(w, w.steps, func(s *step) bool { return s.isFollowed() && len(s.attempts) > 0 }); s != nil {
		w.stopStep(s.producer, wire.EffectWithdraw, s)
	}
}

// stopStep withdraws or revokes the latest attempt of a step.
func (w *world) stopStep(p *person, verb wire.Verb, s *step) {
	w.tell("%s sends %s for %v", p.name, verb, s.latest())
	if w.succeeds(p, verb, wire.EffectReasonRequest{EffectID: s.latest().id, Reason: "a mistake"}) {
		s.isStopped = true
	}
}

func (w *world) endRun() {
	s := pickRecent(w, w.steps, func(s *step) bool { return !s.producer.isGone })
	switch {
	case s == nil:
	case w.chance(0.5):
		w.succeeds(s.producer, wire.RunCancel, wire.RunRequest{RunID: *s.request.RunID})
	default:
		w.succeeds(s.producer, wire.RunFinish, wire.RunRequest{RunID: *s.request.RunID, Outcome: pick(w, events.RunOutcomeCancelled, events.RunApplicationFailed, events.RunSucceeded, events.RunRejected)})
	}
}
