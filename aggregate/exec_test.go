package aggregate_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const programContract = `name: program
version: 1
input: {type: object}
resource: things
adapter: {kind: exec, argv: [/bin/true], sha256: aa00000000000000000000000000000000000000000000000000000000000000}
idempotency: {scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: response.status == 0, outcome: succeeded}
reconcile:
  query: {url: "http://127.0.0.1:8099/things?key=${idempotency_key}"}
  rules:
    - {when: response.status == 404, not_found: true}
  not_found_is_conclusive: true
  resubmit_same_key: true
`

// A send by the exec adapter does not count as ended while any of the program's child processes are
// still running. This applies in every log format.
func TestSendDoesNotEndWhileChildProcessesRun(t *testing.T) {
	for name, w := range map[string]*rehearsal.World{"format 1": rehearsal.NewInFormat1(), "format 2": rehearsal.New()} {
		for _, over := range []bool{true, false} {
			id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, "run", events.CausalID(strconv.FormatBool(over))))).EffectID
			mustSucceed(t, w.Do(w.Claim(id)))
			report := w.Report(id, events.OutcomeUnknown, nil)
			report.Result.Evidence.Cleanup = &events.Cleanup{By: "cgroup", Over: over}
			mustSucceed(t, w.Do(report))
			if u := w.State.Effect(id).Unknown; u.SendEnded != over || (u.Evidence.Cleanup != nil) != (w.State.Format() >= 2) {
				t.Errorf("%s, over %v: %+v", name, over, u)
			}
		}
	}
}

// A program started by the exec adapter can keep running after its node dies. A "not found" result
// is therefore conclusive only after the program's exit has been reported.
func TestNotFoundIsInconclusiveUntilProgramExits(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*rehearsal.World, events.EffectID)
		proves bool
	}{
		"exit was reported": {proves: true, before: func(w *rehearsal.World, id events.EffectID) {
			w.Do(w.Report(id, events.OutcomeUnknown, nil))
		}},
		"the node was killed": {before: func(w *rehearsal.World, id events.EffectID) {
			w.Restart()
			w.Do(aggregate.Orphaned{EffectID: id})
		}},
		"resubmitted": {before: func(w *rehearsal.World, id events.EffectID) {
			w.Do(w.Report(id, events.OutcomeUnknown, nil))
			w.Do(w.Start(rehearsal.Operator, id, events.MethodResubmitSameKey))
			w.Do(w.End(id, events.OutcomeUnknown, false))
			w.Restart()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.New()
			mustSucceed(t, w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(programContract)}))
			mustSucceed(t, w.Do(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`}))
			id := mustSucceed(t, w.Do(rehearsal.Submit(rehearsal.Producer, "program", `{}`, "run", "1"))).EffectID
			mustSucceed(t, w.Do(w.Claim(id)))
			c.before(w, id)
			if e := w.State.Effect(id); e.State != wire.StateUnknown {
				t.Fatalf("state = %s, want unknown", e.State)
			}
			w.Tick(time.Hour)
			mustSucceed(t, w.Do(w.Start(rehearsal.Operator, id, events.MethodQuery)))
			mustSucceed(t, w.Do(w.End(id, events.OutcomeUnknown, true)))
			if settled := w.State.Effect(id).State == wire.StateSettled; settled != c.proves {
				t.Fatalf("settled: %v", settled)
			}
		})
	}
}
