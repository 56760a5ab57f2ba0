package audit_test

import (
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// newFinishedRunLog returns a log with one finished run, whose only effect has the given outcome.
func newFinishedRunLog(t *testing.T, w *rehearsal.World, o events.Outcome, spooled bool, run events.RunOutcome) *sampleLog {
	t.Helper()
	s := &sampleLog{World: w}
	s.sent = s.Do(rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "sent")).EffectID
	s.Do(s.Claim(s.sent))
	report := s.Report(s.sent, o, nil)
	report.AuditIncomplete = spooled
	s.Do(report)
	if d := s.Do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: run}); d.Refusal != nil {
		t.Fatal(d.Refusal)
	}
	return s
}

// The audit detects a run outcome that contradicts the rest of the log. Logs in format 1 are
// exempt, because that format allowed such outcomes (see section 15 of the specification).
func TestAuditDetectsContradictedRunOutcome(t *testing.T) {
	for _, c := range []struct {
		name    string
		effect  events.Outcome
		spooled bool
		run     events.RunOutcome
	}{
		{"rejected, but the effect succeeded", events.OutcomeSucceeded, false, events.RunRejected},
		{"rejected, but the effect is partial", events.OutcomePartial, false, events.RunRejected},
		{"rejected, but the effect is unknown", events.OutcomeUnknown, false, events.RunRejected},
		{"succeeded, but the effect failed", events.OutcomeFailed, false, events.RunSucceeded},
		{"succeeded, but the result was spooled", events.OutcomeSucceeded, true, events.RunSucceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newTamperedLogFromStory(newFinishedRunLog(t, rehearsal.New(), c.effect, c.spooled, events.RunExecutionFailed))
			if r := runAudit(d.rebuildHashChain()); r.First != nil {
				t.Fatalf("first finding = %+v, want none", r.First)
			}
			want := editEvent(d, "", func(_ *event, r *events.RunFinished) { r.Outcome = c.run })
			wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.IllegalTransition, want)
			if r := runAudit(newFinishedRunLog(t, rehearsal.Reenact(t, 1), c.effect, c.spooled, c.run).Entries); r.First != nil {
				t.Fatalf("first finding in log format 1 = %+v, want none", r.First)
			}
		})
	}
}

// An effect is marked as spooled at most once.
func TestSpooledResultIsMarkedOnce(t *testing.T) {
	s := newFinishedRunLog(t, rehearsal.New(), events.OutcomeSucceeded, false, events.RunSucceeded)
	late := s.Report(s.sent, events.OutcomeSucceeded, nil)
	late.AuditIncomplete = true
	for range 2 {
		if d := s.Do(late); d.Refusal != nil {
			t.Fatal(d.Refusal)
		}
	}
	if r, v := runAudit(s.Entries), s.State.View(s.State.Effect(s.sent), s.At); r.First != nil || !v.AuditIncomplete || v.State != wire.StateSettled {
		t.Fatalf("%+v %+v", r.First, v)
	}
	d := newTamperedLogFromStory(s)
	want := duplicateEvent[events.Spooled](d, s.sent)
	wantFinding(t, runAudit(d.rebuildHashChain()).First, audit.IllegalTransition, want)
}

// If an effect is garbage-collected while the log is in format 1, its run does not record that the
// effect's result was spooled. The run is therefore allowed to succeed, but only if the effect was
// collected before the log was upgraded to a newer format.
func TestRunIgnoresSpooledEffectCollectedInFormat1(t *testing.T) {
	for _, before := range []bool{true, false} {
		w := rehearsal.Reenact(t, 1)
		do := func(c aggregate.Command) aggregate.Decision {
			t.Helper()
			d := w.Do(c)
			if d.Refusal != nil {
				t.Fatal(d.Refusal)
			}
			return d
		}
		id := do(rehearsal.Submit(rehearsal.Producer, "charge", chargePayload, "run", "sent")).EffectID
		do(w.Claim(id))
		report := w.Report(id, events.OutcomeSucceeded, nil)
		report.AuditIncomplete = true
		do(report)
		w.Tick(48 * time.Hour)
		upgrade := w.Takeover().(aggregate.OpenLedger)
		upgrade.Upgrade = true
		steps := []aggregate.Command{aggregate.Collect{Limit: 10}, upgrade}
		if !before {
			slices.Reverse(steps)
		}
		for _, c := range steps {
			do(c)
		}
		if w.State.Effect(id) != nil {
			t.Fatal("the effect was not collected")
		}
		finished := w.Do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunSucceeded}).Refusal
		if before != (finished == nil) {
			t.Errorf("collected before the upgrade: %t; the run succeeds: %v", before, finished)
		}
		if r := runAudit(w.Entries); r.First != nil {
			t.Errorf("collected before the upgrade: %t: %+v", before, r.First)
		}
	}
}
