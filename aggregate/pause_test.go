package aggregate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// controlsFixture is a test fixture for pauses and for approvals that require several approvers.
type controlsFixture struct {
	*testing.T
	*rehearsal.World
	steps int
}

func newControlsFixture(t *testing.T) *controlsFixture {
	return &controlsFixture{T: t, World: rehearsal.New().AddControls()}
}

// runAndExpect runs a command and checks that it is refused with the given code. If code is empty,
// runAndExpect checks that the command succeeds instead.
func (w *controlsFixture) runAndExpect(code wire.Code, c aggregate.Command) aggregate.Decision {
	w.Helper()
	d := w.Do(c)
	if d.Refusal == nil && code != "" || d.Refusal != nil && d.Refusal.Code != code {
		w.Fatalf("%T: refusal %v, want %q", c, d.Refusal, code)
	}
	return d
}

// newSubmitCommand returns a submit command for a new step.
func (w *controlsFixture) newSubmitCommand(c aggregate.Caller, o events.OperationName, task events.TaskID, account string) aggregate.Prepare {
	w.steps++
	cmd := rehearsal.PrepareAs(c, wire.PrepareRequest{TaskID: task, Operation: o, Payload: events.Raw(`{"account":"` + account + `","amount":1}`),
		SealedContext: rehearsal.Sealed(events.RunID(c.Principal), events.CausalID(fmt.Sprint(w.steps)))})
	cmd.Admit = true
	return cmd
}

func (w *controlsFixture) submit(o events.OperationName, account string) events.EffectID {
	w.Helper()
	return w.runAndExpect("", w.newSubmitCommand(rehearsal.Producer, o, "t", account)).EffectID
}

func (w *controlsFixture) sendCharge(outcome events.Outcome) events.EffectID {
	w.Helper()
	id := w.submit("charge", "a")
	w.runAndExpect("", w.Claim(id))
	w.runAndExpect("", w.Report(id, outcome, nil))
	return id
}

func (w *controlsFixture) view(id events.EffectID) *wire.Effect {
	return w.State.View(w.State.Effect(id), w.At)
}

func pauseCommand(s wire.PauseScope) aggregate.Pause {
	return aggregate.Pause{Caller: rehearsal.Operator, Scope: s, Reason: "outage"}
}

func resumeCommand(s wire.PauseScope) aggregate.Resume {
	return aggregate.Resume{Caller: rehearsal.Operator, Scope: s}
}

// A pause blocks the effects in its scope, and no others, until that scope is resumed (invariant
// A14).
func TestPauseStopsOnlyEffectsInScope(t *testing.T) {
	for _, scope := range []wire.PauseScope{{}, {Operation: "charge"}, {TaskID: "child"}, {Principal: "producer"}, {Principal: "main/producer"}} {
		w := newControlsFixture(t)
		w.runAndExpect("", w.OpenTask(rehearsal.Operator, "child", "t", events.Amounts{"usd_cents": 100}, rehearsal.Producer))
		w.runAndExpect("", w.OpenTask(rehearsal.Producer, "grandchild", "child", events.Amounts{"usd_cents": 100}))
		w.runAndExpect("", w.OpenTask(rehearsal.Foreman, "child", "", events.Amounts{"usd_cents": 100}, rehearsal.Stranger))
		first := w.newSubmitCommand(rehearsal.Producer, "charge", "grandchild", "a")
		id := w.runAndExpect("", first).EffectID
		w.runAndExpect("", pauseCommand(scope))

		for _, c := range []aggregate.Command{w.Claim(id), w.newSubmitCommand(rehearsal.Producer, "charge", "grandchild", "a")} {
			if d := w.runAndExpect(wire.Paused, c); len(d.Events) > 0 || !strings.Contains(d.Refusal.Message, "outage") {
				t.Errorf("%+v: %T: %+v", scope, c, d)
			}
		}
		if !w.runAndExpect("", first).Repeat || !w.runAndExpect("", pauseCommand(scope)).Repeat || w.view(id).HeldBy != wire.HeldByPause {
			t.Errorf("%+v: a repeat changed something, or the effect is not held: %+v", scope, w.view(id))
		}
		w.runAndExpect("", w.newSubmitCommand(rehearsal.Stranger, "charge", "child", "a"))
		if scope != (wire.PauseScope{}) {
			w.runAndExpect("", w.newSubmitCommand(rehearsal.Other, "note", "t", "a"))
		}
		if !w.runAndExpect("", resumeCommand(wire.PauseScope{TaskID: "grandchild"})).Repeat {
			t.Errorf("%+v: resuming another scope changed something", scope)
		}
		w.runAndExpect(wire.Paused, w.Claim(id))
		w.runAndExpect("", resumeCommand(scope))
		if !w.runAndExpect("", w.Claim(id)).Claimed {
			t.Errorf("%+v: the effect was not claimed after the resume", scope)
		}
	}
}

func TestInvalidPauseRequestsAreRefused(t *testing.T) {
	w := newControlsFixture(t)
	w.runAndExpect(wire.Forbidden, aggregate.Pause{Caller: rehearsal.Producer, Reason: "why"})
	w.runAndExpect(wire.Forbidden, aggregate.Resume{Caller: rehearsal.Approver})
	w.runAndExpect(wire.InvalidRequest, aggregate.Pause{Caller: rehearsal.Operator, Reason: " "})
	for scope, code := range map[wire.PauseScope]wire.Code{{Operation: "chrage"}: wire.UnknownOperation, {TaskID: "none"}: wire.UnknownTask,
		{Principal: "approver"}: wire.InvalidRequest, {Principal: "side/producer"}: wire.InvalidRequest} {
		w.runAndExpect(code, pauseCommand(scope))
		w.runAndExpect(code, resumeCommand(scope))
	}
}

// During a pause, in-flight work finishes as usual, but no new request reaches a service.
func TestPauseLetsInFlightWorkFinish(t *testing.T) {
	w := newControlsFixture(t)
	lost, sent, admitted, waiting := w.sendCharge(events.OutcomeUnknown), w.submit("charge", "a"), w.submit("charge", "a"), w.submit("wire", "a")
	permitted := w.runAndExpect("", rehearsal.Prepare(rehearsal.Producer, "note", `{}`, "run", "held")).EffectID
	w.runAndExpect("", w.Claim(sent))
	w.runAndExpect("", w.Start(rehearsal.Operator, lost, events.MethodResubmitSameKey))
	w.runAndExpect("", pauseCommand(wire.PauseScope{}))

	if w.State.Revoked(w.State.Effect(lost), w.At) == "" {
		t.Error("a resubmission that was started before the pause may still be sent")
	}
	w.runAndExpect("", w.End(lost, events.OutcomeUnknown, false))
	w.runAndExpect(wire.Paused, w.Start(rehearsal.Operator, lost, events.MethodResubmitSameKey))
	w.runAndExpect("", w.Start(rehearsal.Operator, lost, events.MethodQuery))
	w.runAndExpect("", w.End(lost, events.OutcomeSucceeded, false))
	w.runAndExpect("", w.Report(sent, events.OutcomeSucceeded, nil))
	w.runAndExpect(wire.Paused, w.Admit(rehearsal.Producer, permitted))
	w.runAndExpect("", w.Approve(rehearsal.Ann, waiting))
	w.runAndExpect("", w.Approve(rehearsal.Ben, waiting))
	w.runAndExpect(wire.Paused, w.Claim(waiting))

	w.Tick(6 * time.Minute)
	w.runAndExpect("", aggregate.Sweep{Limit: 10})
	if v := w.view(admitted); v.Outcome != events.OutcomeNoEffect || v.Reason != events.ReasonExpired || v.HeldBy != "" {
		t.Errorf("%+v", v)
	}
}

func TestConsecutiveUnknownsPauseOperation(t *testing.T) {
	w := newControlsFixture(t)
	wantPauses := func(n int) {
		t.Helper()
		if got := w.State.AllPauses(); len(got) != n || n == 1 && (got[0].AfterUnknown != 2 || got[0].Operation != "charge") {
			t.Fatalf("pauses %+v, want %d", got, n)
		}
	}
	w.sendCharge(events.OutcomeUnknown)
	w.sendCharge(events.OutcomeFailed)
	reconciled := w.sendCharge(events.OutcomeUnknown)
	w.runAndExpect("", w.Settle(rehearsal.Operator, reconciled, events.OutcomeSucceeded))
	wantPauses(0)
	w.sendCharge(events.OutcomeUnknown)
	wantPauses(1)
	w.runAndExpect(wire.Paused, w.newSubmitCommand(rehearsal.Producer, "charge", "t", "a"))

	w.runAndExpect("", resumeCommand(wire.PauseScope{Operation: "charge"}))
	w.sendCharge(events.OutcomeUnknown)
	wantPauses(0)
	w.runAndExpect("", w.Claim(w.submit("charge", "a")))
	w.Tick(time.Minute)
	// The sweep treats the effect as lost, so it becomes unknown.
	w.runAndExpect("", aggregate.Sweep{Limit: 10})
	wantPauses(1)
}

var narrowScopes = []wire.PauseScope{{Operation: "bill"}, {TaskID: "t"}}

func (w *billFixture) pauseScope(s wire.PauseScope) {
	w.mustDo(aggregate.Pause{Caller: rehearsal.Operator, Scope: s, Reason: "check"})
}

func (w *billFixture) wantPaused(id events.EffectID) events.EffectID {
	w.t.Helper()
	if got := w.view(id).HeldBy; got != wire.HeldByPause {
		w.t.Fatalf("held_by = %q, want paused", got)
	}
	wantRefusal(w.t, w.Do(w.claimWithOwnSecret(id)), wire.Paused)
	return id
}

// Invariant A14.
func TestNarrowPauseHoldsAQueuedRequest(t *testing.T) {
	for _, scope := range narrowScopes {
		w := newKeepTryingFixture(t)
		w.pauseScope(scope)
		wantRefusal(t, w.Do(invoiceRequest(9, "")), wire.Paused)
		first := w.wantPaused(w.mustDo(w.queued(invoiceRequest(9, ""))))
		w.wantRepeat(w.queued(invoiceRequest(9, "")), first)
		w.mustDo(revocation(w.mustDo(w.queued(billFor("a", "unwanted", 9)))))

		retry := invoiceRequest(9, "")
		retry.RetryOf = w.expire(first)
		if c := w.State.ConcernAt(first, aggregate.Wait{}, w.At); c == nil {
			t.Error("no concern about an effect that expired during the pause, want one")
		}
		wantRefusal(t, w.Do(retry), wire.Paused)
		second := w.wantPaused(w.mustDo(w.queued(retry)))
		third := w.wantPaused(w.mustDo(invoiceRequest(6, second)))
		w.mustDo(aggregate.Resume{Caller: rehearsal.Operator, Scope: scope})
		w.mustDo(w.claimWithOwnSecret(third))
	}
}

func TestNarrowPauseDoesNotKeepARefusedRequestQueued(t *testing.T) {
	w := newKeepTryingFixture(t)
	w.pauseScope(wire.PauseScope{TaskID: "t"})
	wantRefusal(t, w.Do(w.queued(rehearsal.Submit(rehearsal.Producer, "typo", `{}`, "run", "typo"))), wire.UnknownOperation)
	w.limitTask(events.TaskLimit{Unit: "usd_cents", Max: 1, Window: "60s"})
	for range 2 { // the copy finds a permitted effect
		wantRefusal(t, w.Do(w.queued(invoiceRequest(9, ""))), wire.LimitExceeded)
	}
	w.limitTask()
	wantRefusal(t, w.Do(invoiceRequest(9, "")), wire.Paused)
	w.wantPaused(w.mustDo(w.queued(invoiceRequest(9, ""))))
}

// Invariant A14.
func TestOtherPausesStopTheQueue(t *testing.T) {
	for _, narrow := range narrowScopes {
		for _, wide := range []wire.PauseScope{{}, {Principal: rehearsal.Producer.Principal}} {
			w := newKeepTryingFixture(t)
			w.pauseScope(narrow)
			w.pauseScope(wide)
			d := w.Do(w.queued(invoiceRequest(9, "")))
			if wantRefusal(t, d, wire.Paused); d.Refusal != nil && !strings.HasPrefix(d.Refusal.Message, wide.Describe()) {
				t.Errorf("refusal = %v, want the pause of %s", d.Refusal, wide.Describe())
			}
		}
		w := newInvoiceFixture(t, billHasNoKey)
		w.pauseScope(narrow)
		wantRefusal(t, w.Do(w.queued(invoiceRequest(9, ""))), wire.Paused)
	}
}
