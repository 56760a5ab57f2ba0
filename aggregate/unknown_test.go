package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// createUnknownCharge creates a charge in the `unknown` state and returns its effect ID. The
// charge's contract allows automatic reconciliation attempts after a settling window of 5 seconds.
func createUnknownCharge(t *testing.T, w *rehearsal.World, causal string) events.EffectID {
	t.Helper()
	id := mustSucceed(t, w.Do(submitCharge(causal))).EffectID
	mustSucceed(t, w.Do(w.Claim(id)))
	mustSucceed(t, w.Do(w.Report(id, events.OutcomeUnknown, nil)))
	return id
}

// startAutoAttempt starts the next automatic attempt at its due time, after checking that the
// attempt is refused one nanosecond earlier.
func startAutoAttempt(t *testing.T, w *rehearsal.World, id events.EffectID) aggregate.Decision {
	t.Helper()
	next, due := w.State.NextAuto()
	if next != id {
		t.Fatalf("next is %q, want %q", next, id)
	}
	cmd := aggregate.AutoAttempt{EffectID: id, Dispatcher: w.Dispatcher()}
	w.At = due - events.Instant(time.Millisecond) - 1 // each decision advances the clock by 1 ms
	if d := mustSucceed(t, w.Do(cmd)); d.AttemptID != "" {
		t.Fatal("the attempt started before it was due")
	}
	w.At = due - events.Instant(time.Millisecond)
	d := mustSucceed(t, w.Do(cmd))
	if d.AttemptID == "" {
		t.Fatal("the attempt did not start when it was due")
	}
	return d
}

// Automatic attempts back off and stop after MaxAutoAttempts, which leaves some attempts for
// operators.
func TestAutoAttemptsBackOff(t *testing.T) {
	w := rehearsal.New()
	id := createUnknownCharge(t, w, "1")
	from := w.State.Effect(id).Unknown.Since.Add(5 * time.Second) // the settling window
	for _, after := range []time.Duration{time.Second, 30 * time.Second, 5 * time.Minute, 30 * time.Minute} {
		if _, due := w.State.NextAuto(); due != from.Add(after) {
			t.Fatalf("due %s after the previous attempt, want %s", due.Sub(from), after)
		}
		startAutoAttempt(t, w, id)
		if next, _ := w.State.NextAuto(); next != "" {
			t.Fatal("an attempt is due while another is running")
		}
		attempts := w.State.Effect(id).Attempts
		a := attempts[len(attempts)-1]
		if a.AuthorizedBy != events.SystemActor || a.Method != events.MethodQuery {
			t.Fatalf("attempt = %+v, want a query that the ledger authorized", a)
		}
		from = a.StartedAt
		mustSucceed(t, w.Do(w.End(id, events.OutcomeUnknown, false)))
	}
	if next, _ := w.State.NextAuto(); next != "" {
		t.Fatal("an automatic attempt is due beyond the limit")
	}
	if d := mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, ""))); d.AttemptID == "" {
		t.Fatal("the operator could not start an attempt")
	}
}

// An automatic attempt treats "not found" as conclusive under the same conditions as a manual
// attempt: the contract must declare it conclusive, and the settling window must have passed.
func TestAutoAttemptSettlesOnConclusiveNotFound(t *testing.T) {
	w := rehearsal.New()
	id := createUnknownCharge(t, w, "1")
	startAutoAttempt(t, w, id)
	mustSucceed(t, w.Do(w.End(id, events.OutcomeUnknown, true)))
	if e := w.State.Effect(id); e.State != wire.StateSettled || e.Settled.Outcome != events.OutcomeNoEffect {
		t.Fatalf("%s", e.State)
	}
	if next, _ := w.State.NextAuto(); next != "" {
		t.Fatal("an attempt is due for a settled effect")
	}
}

// The schedule of automatic attempts survives a restart. No attempt is scheduled unless the
// contract allows automatic attempts.
func TestAutoAttemptsAreOptInAndSurviveRestart(t *testing.T) {
	w := rehearsal.New()
	id := createUnknownCharge(t, w, "1")
	fresh := aggregate.New()
	w.State.EachRecord(func(k aggregate.Key, b []byte) {
		if err := fresh.Load(k, b); err != nil {
			t.Fatal(err)
		}
	})
	wantID, want := w.State.NextAuto()
	if got, at := fresh.NextAuto(); got != id || got != wantID || at != want {
		t.Fatalf("%s at %s, want %s at %s", got, at, wantID, want)
	}
	silent := rehearsal.New()
	other := mustSucceed(t, silent.Do(rehearsal.Submit(rehearsal.Producer, "note", `{}`, "run", "1"))).EffectID
	mustSucceed(t, silent.Do(silent.Claim(other)))
	mustSucceed(t, silent.Do(silent.Report(other, events.OutcomeUnknown, nil)))
	silent.Tick(time.Hour)
	if next, _ := silent.State.NextAuto(); next != "" {
		t.Fatal("due")
	}
	if d := mustSucceed(t, silent.Do(aggregate.AutoAttempt{EffectID: other, Dispatcher: silent.Dispatcher()})); d.AttemptID != "" {
		t.Fatal("asked")
	}
}

// A resubmission is allowed only if the service retains the key until a minute after the attempt's
// deadline (specification section 9).
func TestResubmitRequiresKeyRetention(t *testing.T) {
	for left, allowed := range map[time.Duration]bool{
		time.Minute + 10*time.Second + 1: true,
		time.Minute + 10*time.Second:     false,
		time.Minute + 10*time.Second - 1: false,
		-time.Hour:                       false,
	} {
		w := rehearsal.New()
		id := createUnknownCharge(t, w, "1")
		until := w.State.Effect(id).Claim.IdempotencyUntil
		start := w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey)
		start.DeadlineMS = 10_000
		w.At = until.Add(-left) - events.Instant(time.Millisecond)
		d := w.Do(start)
		if allowed != (d.Refusal == nil) {
			t.Errorf("%s left: %v", left, d.Refusal)
		}
		if !allowed && d.Refusal != nil && d.Refusal.Code != wire.IdempotencyWindowExpired {
			t.Errorf("%s left: %v", left, d.Refusal)
		}
	}
}
