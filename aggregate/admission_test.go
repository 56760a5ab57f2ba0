package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Log format 1 does not record why an approved effect was not admitted. The reason outlasts its cause.
func TestAdmitErrorOfFormat1IsDerived(t *testing.T) {
	both := events.Amounts{"usd_cents": 500, "wires": 1}
	for want, c := range map[string]struct {
		budgets, exposure events.Amounts
		isRunFinished     bool
	}{
		"usd_cents: task small has 99 left and the effect may cost 100":            {budgets: events.Amounts{"usd_cents": 99, "wires": 1}},
		"wires: task small has no budget in this unit, only in effects, usd_cents": {budgets: usdCents(500)},
		"usd_cents: task small would be exposed beyond its cap":                    {budgets: both, exposure: usdCents(99)},
		"run_id: the run has its outcome":                                          {budgets: both, isRunFinished: true},
	} {
		t.Run(want, func(t *testing.T) {
			w := rehearsal.Reenact(t, 1)
			open := w.OpenTask(rehearsal.Operator, "small", "", c.budgets, rehearsal.Producer)
			open.Request.Exposure = c.exposure
			w.Do(open)
			submit := rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "small", Operation: "wire",
				Payload: events.Raw(`{"account":"a","amount":100}`), SealedContext: rehearsal.Sealed("run", "step")})
			submit.Admit = true
			id := w.Do(submit).EffectID
			if c.isRunFinished {
				w.Do(aggregate.FinishRun{Caller: rehearsal.Producer, RunID: "run", Outcome: events.RunApplicationFailed})
			}
			w.Do(w.Approve(rehearsal.Approver, id))
			w.Upgrade()
			w.Tick(2 * time.Hour)
			w.Do(aggregate.Sweep{Limit: 1})
			if got := w.State.View(w.State.Effect(id), w.At).AdmitError; got == nil || got.Message != want {
				t.Errorf("admit error = %+v, want %q", got, want)
			}
		})
	}
}
