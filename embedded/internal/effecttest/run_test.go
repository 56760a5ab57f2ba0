package effecttest

import (
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Once a run is canceled, no more of its effects are admitted. Effects that have not been sent yet
// are terminated, while those that have been sent run to completion. The only outcome that the run
// can finish with is "cancelled" (specification section 15).
func TestCanceledRunAdmitsNoMoreEffects(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	r := testnode.Start(t, s, "concurrency: 32", "concurrency: 1")
	p := r.UserClient("producer")
	arrived, unblock := s.HoldResponses()
	sent := r.SubmitNoWait("r", "sent")
	testnode.Receive(t, "the first send arrives", arrived)
	admitted := r.SubmitNoWait("r", "admitted")
	held, err := p.Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	other := r.SubmitNoWait("another", "c")
	for _, repeat := range []bool{false, true} {
		run, err := p.RunCancel(t.Context(), wire.RunRequest{RunID: "r", Reason: "enough"})
		if err != nil || !run.Cancelled || run.Outcome != events.RunOutcomeCancelled || run.Repeat != repeat || run.Effects[wire.StateRefused] != 1 {
			t.Fatal(run, err)
		}
	}
	if e := r.AwaitOutcome(admitted.EffectID); e.State != wire.StateSettled || e.Outcome != events.OutcomeNoEffect || e.Reason != events.ReasonRunCancelled {
		t.Fatal(testnode.FormatEffect(e))
	}
	if e := r.AwaitOutcome(held.EffectID); e.State != wire.StateRefused || e.Reason != events.ReasonRunCancelled {
		t.Fatal(testnode.FormatEffect(e))
	}
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "late", 5)})
	testnode.WantRefusal(t, err, wire.RunCancelled)
	_, err = p.Admit(t.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")})
	testnode.WantRefusal(t, err, wire.RunCancelled)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunSucceeded})
	testnode.WantRefusal(t, err, wire.RunCancelled)
	if run, err := p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunOutcomeCancelled}); err != nil || run.Outcome != events.RunOutcomeCancelled {
		t.Fatal(run, err)
	}
	close(unblock)
	// The effects of a canceled run can still be settled, but that does not change the run's
	// outcome.
	testnode.WantSettled(t, r.AwaitOutcome(sent.EffectID), events.OutcomeSucceeded)
	testnode.WantSettled(t, r.AwaitOutcome(other.EffectID), events.OutcomeSucceeded)
	if run, err := p.RunGet(t.Context(), wire.RunRequest{RunID: "r"}); err != nil || run.Outcome != events.RunOutcomeCancelled || run.Effects[wire.StateSettled] != 2 {
		t.Fatal(run, err)
	}
	s.CheckSends(t, 2)
	r.CheckBudget(0, 10, 0)
	for _, e := range testnode.ReadAll(t, r.AttachLog()) {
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
	s := testnode.NewService(t)
	s.SetHandler(testnode.DropConnection)
	r := testnode.Start(t, s)
	p := r.UserClient("producer")
	e := r.Submit("r", "c")
	testnode.WantUnknown(t, e, events.ReasonResponseLost)
	_, err := p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunSucceeded})
	testnode.WantRefusal(t, err, wire.RunUnresolved)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunRejected})
	testnode.WantRefusal(t, err, wire.RunUnresolved)
	testnode.WantSettled(t, reconcile(r, e.EffectID), events.OutcomeSucceeded)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunRejected})
	testnode.WantRefusal(t, err, wire.OutcomeMismatch)
	for _, repeat := range []bool{false, true} {
		run, err := p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunSucceeded})
		if err != nil || run.Outcome != events.RunSucceeded || run.Repeat != repeat {
			t.Fatal(run, err)
		}
	}
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: events.RunRejected})
	testnode.WantRefusal(t, err, wire.RunFinished)
	_, err = p.RunCancel(t.Context(), wire.RunRequest{RunID: "r"})
	testnode.WantRefusal(t, err, wire.RunFinished)
	_, err = p.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", "late", 5)})
	testnode.WantRefusal(t, err, wire.RunFinished)
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "none", Outcome: events.RunSucceeded})
	testnode.WantRefusal(t, err, wire.UnknownRun)
	_, err = r.UserClient("operator").RunCancel(t.Context(), wire.RunRequest{RunID: "r"})
	if err == nil {
		t.Fatal("an operator canceled a producer's run")
	}
	_, err = p.RunFinish(t.Context(), wire.RunRequest{RunID: "r", Outcome: "fine"})
	testnode.WantRefusal(t, err, wire.InvalidRequest)
	r.Restart()
	if run, err := r.UserClient("producer").RunGet(t.Context(), wire.RunRequest{RunID: "r"}); err != nil || run.Outcome != events.RunSucceeded {
		t.Fatal(run, err)
	}
}
