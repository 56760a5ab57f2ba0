package worldsim

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the actions of the operators. Those that change the books are in
// bookkeeper_test.go.

// isUnresolved reports whether the effect is unknown or is an unfinished job.
func (w *world) isUnresolved(e *effect) bool {
	record := w.node.ledger.State().Effect(e.id)
	return record != nil && (record.State == wire.StateUnknown || record.Accepted())
}

func (w *world) query() { w.reconcile(pickRecent(w, w.effects, w.isUnresolved), events.MethodQuery) }

// resubmit resubmits an unknown effect. Most operators do so only if the hint suggests it.
func (w *world) resubmit() {
	if e := pickRecent(w, w.effects, w.isIn(wire.StateUnknown)); e != nil && (w.view(e).Resubmittable || w.chance(0.5)) {
		w.reconcile(e, events.MethodResubmitSameKey)
	}
}

func (w *world) reconcile(e *effect, m events.Method) {
	if e != nil {
		w.tell("an operator reconciles %v by %s", e, m)
		w.requestInBackground(w.operator(), wire.EffectReconcile, wire.ReconcileRequest{EffectID: e.id, Method: m, DeadlineMS: 5000})
	}
}

func (w *world) revoke() {
	isOpen := func(s *step) bool { return !s.isFinished || s.latest().isInterrupted }
	if s := pickRecent(w, filter(w.steps, (*step).isAccepted), isOpen); s != nil {
		w.stopStep(w.operator(), wire.PermitRevoke, s)
	}
}

func (w *world) shred() {
	if e := pickRecent(w, w.effects, w.isIn(wire.StateSettled)); e != nil && w.traits.contract.isProtected {
		w.shredPayload(e)
	}
}

func (w *world) shredPayload(e *effect) {
	w.tell("an operator shreds %v", e)
	// The request also fails if only the record is missing.
	_, refusal := w.request(w.operator(), wire.PayloadShred, wire.EffectReasonRequest{EffectID: e.id, Reason: "erasure"})
	if refusal == nil || strings.HasPrefix(refusal.Message, "the data is erased") {
		e.step.isShredded = true
	}
}

func (w *world) collect() {
	p := w.operator().caller()
	must(directLedger{w.node.ledger, w}.Do(context.Background(), p.Actor(), aggregate.Collect{Caller: p, Limit: aggregate.MaxCollected}))
}

// pause pauses a scope, and resumes it later.
func (w *world) pause() {
	scope := pick(w, wire.PauseScope{}, wire.PauseScope{Operation: payOperation}, wire.PauseScope{TaskID: pick(w, w.tasks...).id},
		wire.PauseScope{Principal: w.anyone(events.RoleProducer).name})
	r := wire.PauseRequest{PauseScope: scope, Reason: "an incident"}
	if slices.Contains(w.rules.pauses, scope) || !w.succeeds(w.operator(), wire.LedgerPause, r) {
		return
	}
	w.tell("an operator has paused %+v", scope)
	w.rules.pauses = append(w.rules.pauses, scope)
	w.after(w.upTo(pick(w, 2*time.Second, 12*time.Second)), func() { w.resume(scope) })
}

func (w *world) resume(scope wire.PauseScope) {
	w.tell("an operator resumes %+v", scope)
	if scope.Operation == payOperation {
		holdAfter := w.rules.newest().holdAfter
		w.countIf(holdAfter > 0 && w.holdOf(len(w.rules.versions)).failures >= holdAfter, holdResumed)
		w.pacing.endHold()
	}
	if w.succeeds(w.operator(), wire.LedgerResume, wire.PauseRequest{PauseScope: scope, Reason: "the incident is over"}) {
		w.rules.pauses = slices.DeleteFunc(w.rules.pauses, func(s wire.PauseScope) bool { return s == scope })
	}
}
