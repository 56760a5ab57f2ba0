package aggregate_test

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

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
		older := newBillFixtureInFormat(t, 7)
		older.mustDo(aggregate.RegisterOperation{Contract: rehearsal.Contract(rehearsal.Bill(billHasNoKey).Text + "keep_trying: true\n")})
		for _, w := range []*billFixture{older, newInvoiceFixture(t, billHasNoKey)} {
			w.pauseScope(narrow)
			wantRefusal(t, w.Do(w.queued(invoiceRequest(9, ""))), wire.Paused)
		}
	}
}
