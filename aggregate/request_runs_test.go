package aggregate_test

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// submitInTask opens a task, and returns the request for a step in the task's own run.
func submitInTask(t *testing.T, w *rehearsal.World, task events.TaskID, step events.CausalID) aggregate.Prepare {
	t.Helper()
	mustSucceed(t, w.Do(w.OpenTask(rehearsal.Operator, task, "", events.Amounts{"usd_cents": 100}, rehearsal.Producer)))
	r := rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":5}`, events.RunID("agent-"+task), step).Request
	r.TaskID = task
	c := rehearsal.PrepareAs(rehearsal.Producer, r)
	c.Admit, c.RunPrefix = true, "agent-"
	return c
}

func paySharedStep(t *testing.T, w *rehearsal.World, c aggregate.Prepare) {
	t.Helper()
	d := w.Do(c)
	mustSucceed(t, d)
	mustSucceed(t, w.Do(w.Claim(d.EffectID)))
	mustSucceed(t, w.Do(w.Report(d.EffectID, events.OutcomeSucceeded, nil)))
}

func TestStepThatBeginsAfterTheSearchIsFound(t *testing.T) {
	for name, meanwhile := range map[string]func(*rehearsal.World){
		"in memory": func(*rehearsal.World) {},
		"evicted":   func(w *rehearsal.World) { w.State.Evict(rehearsal.NewSnapshot(w.State), 0) },
		"restored":  func(w *rehearsal.World) { w.State, _ = aggregate.Restore(rehearsal.NewSnapshot(w.State), 0) },
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			first, second := submitInTask(t, w, "a", "pay"), submitInTask(t, w, "b", "pay")
			second = w.State.Evaluate(second)
			paySharedStep(t, w, first)
			meanwhile(w)
			d := w.Do(second)
			if d.Refusal != nil && d.Refusal.Code == wire.LedgerUnavailable && w.State.Evicted() {
				d = w.Do(w.State.Evaluate(second)) // the producer repeats its request
			}
			if d.Refusal == nil || d.Refusal.OtherRun != "agent-a" || len(d.Events) > 0 {
				t.Errorf("refusal = %v with %d events, want one for the run agent-a, and no event", d.Refusal, len(d.Events))
			}
		})
	}
}

type readCountingSnapshot struct {
	aggregate.Snapshot
	reads *int
}

func (s readCountingSnapshot) Record(k aggregate.Key) ([]byte, error) {
	*s.reads++
	return s.Snapshot.Record(k)
}

func TestWriterDoesNotReadEveryEarlierRun(t *testing.T) {
	const runs = 100
	w, reads := rehearsal.New(), 0
	for i := range runs {
		paySharedStep(t, w, submitInTask(t, w, events.TaskID(fmt.Sprint("t", i)), events.CausalID(fmt.Sprint("s", i))))
	}
	old, fresh := submitInTask(t, w, "a", "s7"), submitInTask(t, w, "b", "new")
	w.State.Evict(readCountingSnapshot{rehearsal.NewSnapshot(w.State), &reads}, 0)
	old, fresh = w.State.Evaluate(old), w.State.Evaluate(fresh)
	reads = 0
	mustSucceed(t, w.Do(fresh))
	if d := w.Do(old); d.Refusal == nil || d.Refusal.OtherRun != "agent-t7" {
		t.Errorf("refusal = %v, want one for the run agent-t7", d.Refusal)
	}
	if reads >= runs {
		t.Errorf("the decisions read %d stored records, want fewer than one for each of %d runs", reads, runs)
	}
}
