package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

func (r *fixture) openTask(id events.TaskID, cents int64) {
	r.Helper()
	mustOpenTask(r, r.userClient("operator"), newTaskOpenRequest(id, cents))
}

func mustOpenTask(t testing.TB, operator *client.Client, task wire.TaskOpenRequest) {
	t.Helper()
	if _, err := operator.TaskOpen(t.Context(), task); err != nil {
		t.Fatal(err)
	}
}

func newTaskOpenRequest(id events.TaskID, cents int64) wire.TaskOpenRequest {
	return wire.TaskOpenRequest{TaskID: id, Budgets: events.Amounts{"usd_cents": cents, "effects": 1_000_000},
		Holders: []events.Actor{"main/producer"}, ExpiresAt: time.Now().Add(24 * time.Hour).UTC().Format(time.RFC3339)}
}

func ptr[T any](v T) *T { return &v }

func newSealedContext(run, causal string) wire.SealedContext {
	return wire.SealedContext{RunID: ptr(events.RunID(run)), CausalID: ptr(events.CausalID(causal))}
}

func newChargeRequest(run, causal string, amount int) wire.PrepareRequest {
	return wire.PrepareRequest{TaskID: "shop", Operation: "charge", Payload: events.Raw(fmt.Sprintf(`{"account":"a-1","amount":%d}`, amount)),
		SealedContext: newSealedContext(run, causal)}
}

// trySubmit submits a request as the producer. It does not retry.
func (r *fixture) trySubmit(request wire.PrepareRequest, wait string) (wire.Effect, error) {
	r.Helper()
	return r.userClient("producer").Submit(r.Context(), wire.SubmitRequest{PrepareRequest: request, Wait: wait, TimeoutMS: waitTimeout.Milliseconds()})
}

// submit submits a charge of 5 cents and waits for its outcome.
func (r *fixture) submit(run, causal string) wire.Effect {
	r.Helper()
	e, err := r.trySubmit(newChargeRequest(run, causal, 5), wire.WaitTerminal)
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// submitNoWait submits a charge of 5 cents and returns without waiting for its outcome.
func (r *fixture) submitNoWait(run, causal string) wire.Effect {
	r.Helper()
	e, err := r.trySubmit(newChargeRequest(run, causal, 5), wire.WaitNone)
	if err != nil {
		r.Fatal(err)
	}
	return e
}

func (r *fixture) getEffect(id events.EffectID) wire.Effect {
	r.Helper()
	e, err := r.userClient("operator").Get(r.Context(), wire.GetRequest{EffectID: id})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// awaitOutcome waits until the effect is terminal or unknown.
func (r *fixture) awaitOutcome(id events.EffectID) wire.Effect {
	r.Helper()
	e, err := r.userClient("operator").Get(r.Context(), wire.GetRequest{EffectID: id, Wait: wire.WaitTerminal, TimeoutMS: waitTimeout.Milliseconds()})
	if err != nil {
		r.Fatal(err)
	}
	return e
}

// wantUnknown fails the test unless e is in the `unknown` state with the given reason.
func wantUnknown(t testing.TB, e wire.Effect, reason events.Reason) {
	t.Helper()
	if e.State != wire.StateUnknown || e.Unknown == nil || e.Unknown.Reason != reason {
		t.Fatalf("want unknown(%s): %s", reason, formatEffect(e))
	}
}

// wantSettled checks that e is settled with the given outcome.
func wantSettled(t testing.TB, e wire.Effect, outcome events.Outcome) {
	t.Helper()
	if e.State != wire.StateSettled || e.Outcome != outcome {
		t.Fatalf("want settled(%s): %s", outcome, formatEffect(e))
	}
}

func formatEffect(e wire.Effect) string { return string(events.CanonicalOf(e)) }

// checkBudget checks that the `usd_cents` budget of the "shop" task has the given reserved, spent
// and unknown amounts.
func (r *fixture) checkBudget(reserved, spent, unknown int64) {
	r.Helper()
	b := r.getTask("shop").Budgets["usd_cents"]
	if b.Reserved != reserved || b.Spent != spent || b.Unknown != unknown || b.Available != b.Max-reserved-spent {
		r.Fatalf("%+v, want reserved %d, spent %d, unknown %d", b, reserved, spent, unknown)
	}
}

// getTask returns the task with the given ID. The result reflects every entry that is currently in
// the log.
func (r *fixture) getTask(id events.TaskID) wire.Task {
	r.Helper()
	task, err := r.userClient("operator").TaskGet(r.Context(), wire.TaskGetRequest{TaskID: id, MinPosition: fmt.Sprint(r.lastSeq())})
	if err != nil {
		r.Fatal(err)
	}
	return task
}

func (r *fixture) status() wire.Status {
	r.Helper()
	s, err := r.userClient("auditor").Status(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	return s
}

// refusalCode returns the code of a refusal, or "" if err is not a refusal.
func refusalCode(err error) wire.Code {
	var refusal *wire.Error
	if errors.As(err, &refusal) {
		return refusal.Code
	}
	return ""
}

// wantRefusal checks that err is a refusal with the given code.
func wantRefusal(t testing.TB, err error, code wire.Code) {
	t.Helper()
	if refusalCode(err) != code {
		t.Fatalf("%v, want %s", err, code)
	}
}

// An expiringAdapter makes a send time out as soon as `reached` returns true, so that the result
// does not depend on the speed of the machine. The contract's timeout must be a minute.
type expiringAdapter struct {
	dispatcher.Adapter
	t       *testing.T
	reached func() bool
}

func (a expiringAdapter) Render(send dispatcher.Send) (dispatcher.Shot, error) {
	shot, err := a.Adapter.Render(send)
	return expiringShot{shot, a}, err
}

type expiringShot struct {
	dispatcher.Shot
	adapter expiringAdapter
}

func (s expiringShot) Fire(_ context.Context, deadline time.Time) aggregate.Result {
	if left := time.Until(deadline); left > time.Minute {
		s.adapter.t.Errorf("the send's deadline is in %s, want at most the contract's timeout of a minute", left)
	}
	return s.Shot.Fire(prooftest.ExpireWhen(s.adapter.t, s.adapter.reached), deadline)
}
