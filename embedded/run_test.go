package embedded_test

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Once a run is canceled, no more of its effects are admitted. Effects that have not been sent yet
// are terminated, while those that have been sent run to completion. The only outcome that the run
// can finish with is "cancelled" (specification section 15).
func TestCanceledRunAdmitsNoMoreEffects(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := startFixture(t, s, "concurrency: 32", "concurrency: 1")
	p := r.userClient("producer")
	arrived, unblock := s.holdResponses()
	sent := r.submitNoWait("r", "sent")
	receive(t, "the first send arrives", arrived)
	admitted := r.submitNoWait("r", "admitted")
	held, err := p.Prepare(t.Context(), newChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	other := r.submitNoWait("another", "c")
	for _, repeat := range []bool{false, true} {
		run, err := p.RunCancel(t.Context(), wire.RunRequest{RunID: "r", Reason: "enough"})
		if err != nil || !run.Cancelled || run.Outcome != events.RunOutcomeCancelled || run.Repeat != repeat || run.Effects[wire.StateRefused] != 1 {
			t.Fatal(run, err)
		}
	}
	if e := r.awaitOutcome(admitted.EffectID); e.State != wire.StateSettled || e.Outcome != events.OutcomeNoEffect || e.Reason != events.ReasonRunCancelled {
		t.Fatal(formatEffect(e))
	}
	if e := r.awaitOutcome(held.EffectID); e.State != wire.StateRefused || e.Reason != events.ReasonRunCancelled {
		t.Fatal(formatEffect(e))
	}
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "late", 5)})
	wantRefusal(t, err, wire.RunCancelled)
	_, err = p.Admit(t.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: newSealedContext("r", "held")})
	wantRefusal(t, err, wire.RunCancelled)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunSucceeded})
	wantRefusal(t, err, wire.RunCancelled)
	if run, err := p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunOutcomeCancelled}); err != nil || run.Outcome != events.RunOutcomeCancelled {
		t.Fatal(run, err)
	}
	close(unblock)
	// The effects of a canceled run can still be settled, but that does not change the run's
	// outcome.
	wantSettled(t, r.awaitOutcome(sent.EffectID), events.OutcomeSucceeded)
	wantSettled(t, r.awaitOutcome(other.EffectID), events.OutcomeSucceeded)
	if run, err := p.RunGet(t.Context(), wire.RunRequest{RunID: "r"}); err != nil || run.Outcome != events.RunOutcomeCancelled || run.Effects[wire.StateSettled] != 2 {
		t.Fatal(run, err)
	}
	s.checkSends(t, 2)
	r.checkBudget(0, 10, 0)
	for _, e := range readAll(t, r.attachLog()) {
		for _, ev := range e.Events {
			if d, ok := ev.Data.(events.RunCancelled); ok && d.Outcome != events.RunOutcomeCancelled {
				t.Errorf("the log has outcome %q of the cancelled run", d.Outcome)
			}
		}
	}
}

// A run's outcome is final, and a run cannot succeed while one of its effects is unknown.
func TestRunOutcomeIsFinal(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.setHandler(dropConnection)
	r := startFixture(t, s)
	p := r.userClient("producer")
	e := r.submit("r", "c")
	wantUnknown(t, e, events.ReasonResponseLost)
	_, err := p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunSucceeded})
	wantRefusal(t, err, wire.RunUnresolved)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunRejected})
	wantRefusal(t, err, wire.RunUnresolved)
	wantSettled(t, r.reconcile(e.EffectID), events.OutcomeSucceeded)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunRejected})
	wantRefusal(t, err, wire.OutcomeMismatch)
	for _, repeat := range []bool{false, true} {
		run, err := p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunSucceeded})
		if err != nil || run.Outcome != events.RunSucceeded || run.Repeat != repeat {
			t.Fatal(run, err)
		}
	}
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunRejected})
	wantRefusal(t, err, wire.RunFinished)
	_, err = p.RunCancel(t.Context(), wire.RunRequest{RunID: "r"})
	wantRefusal(t, err, wire.RunFinished)
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", "late", 5)})
	wantRefusal(t, err, wire.RunFinished)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "none", Outcome: events.RunSucceeded})
	wantRefusal(t, err, wire.UnknownRun)
	_, err = r.userClient("operator").RunCancel(t.Context(), wire.RunRequest{RunID: "r"})
	if err == nil {
		t.Fatal("an operator canceled a producer's run")
	}
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: "fine"})
	wantRefusal(t, err, wire.InvalidRequest)
	r.restart()
	if run, err := r.userClient("producer").RunGet(t.Context(), wire.RunRequest{RunID: "r"}); err != nil || run.Outcome != events.RunSucceeded {
		t.Fatal(run, err)
	}
}
