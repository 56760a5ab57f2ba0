package notify

import (
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
)

// A guarded tool's error (status 1) raises no alarm, but a missing answer (status 5) does.
func TestGuardedToolErrorRaisesNoAlarm(t *testing.T) {
	for status, want := range map[int64]bool{1: false, 5: true} {
		w := rehearsal.New()
		w.Do(aggregate.RegisterOperation{Contract: rehearsal.Contract(`{name: call, version: 1, input: {type: object}, resource: files/edit,
  adapter: {kind: nats, guarded: true}, outcomes: [{when: response.status == 0, outcome: succeeded}]}`)})
		w.Do(aggregate.ChangePolicy{Text: `permit(principal, action, resource);`})
		id := w.Do(rehearsal.Submit(rehearsal.Producer, "call", `{}`, "run", "1")).EffectID
		w.Do(w.Claim(id))
		r := w.Report(id, events.OutcomeUnknown, nil)
		r.Result.Reason, r.Result.Evidence.Status = events.ReasonUnclassified, status
		w.Do(r)
		if got := new(subscriber).describeEffect(w.State, w.State.Effect(id), events.TypeUnknown) != nil; got != want {
			t.Errorf("status %d: notified = %t, want %t", status, got, want)
		}
		v := monitor.View{State: w.State, Now: w.At.Add(2 * time.Hour)}
		if got := slices.ContainsFunc(v.Findings(monitor.Owner()), func(f monitor.Finding) bool { return f.Alert == "EffectdUnknownForLong" }); got != want {
			t.Errorf("status %d: alert = %t, want %t", status, got, want)
		}
	}
}
