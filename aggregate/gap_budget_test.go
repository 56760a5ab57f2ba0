package aggregate_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// After a gap in the history, an effect that is too expensive to have been admitted without
// amending its task becomes unknown, but does not reserve any budget. Topping up the budget later
// does not cause the effect to be sent. Each charge in this test has a maximum cost of 100.
func TestGapReservesBudgetOnlyForAdmissibleEffects(t *testing.T) {
	t.Parallel()
	cents := func(n int64) events.Amounts { return events.Amounts{"usd_cents": n} }
	for name, c := range map[string]struct {
		format           int
		budget, exposure events.Amounts
		earlier          string // the outcome of an earlier charge, if there is one
		holds            bool
	}{
		"fits exactly":         {3, cents(100), nil, "", true},
		"above the budget":     {3, cents(99), nil, "", false},
		"above the exposure":   {3, cents(500), cents(99), "", false},
		"budget is spent":      {3, cents(150), nil, "spent", false},
		"budget only reserved": {3, cents(150), nil, "reserved", true},
		"format 2":             {2, cents(99), nil, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			w := rehearsal.NewInFormat(c.format)
			open := w.OpenTask(rehearsal.Operator, "small", "", c.budget, rehearsal.Producer)
			open.Request.Exposure = c.exposure
			mustSucceed(t, w.Do(open))
			prepare := func(causal events.CausalID) events.EffectID {
				return mustSucceed(t, w.Do(rehearsal.PrepareAs(rehearsal.Producer, wire.PrepareRequest{TaskID: "small", Operation: "charge",
					Payload: events.Raw(plainPayload), SealedContext: rehearsal.Sealed("run", causal)}))).EffectID
			}
			if c.earlier != "" {
				id := prepare("earlier")
				mustSucceed(t, w.Do(w.Admit(rehearsal.Producer, id)))
				if c.earlier == "spent" {
					mustSucceed(t, w.Do(w.Claim(id)))
					mustSucceed(t, w.Do(w.Report(id, events.OutcomeSucceeded, nil)))
				}
			}
			id := prepare("open")
			mustSucceed(t, w.Do(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: rehearsal.Node, Place: "elsewhere"}, HistoryMissing: true, Since: w.At}))
			mustSucceed(t, w.Do(aggregate.LoseTrack{Limit: 8}))
			if x := w.State.View(w.State.Effect(id), w.At); x.State != wire.StateUnknown || len(x.Reservation) > 0 != c.holds {
				t.Errorf("the effect is %s and holds %v", x.State, x.Reservation)
			}
			if !c.holds {
				if held := w.State.Task("main", "small").Accounts["usd_cents"].Reserved; held != 0 {
					t.Errorf("the task holds %d", held)
				}
				mustSucceed(t, w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "small", Budgets: cents(9000), Exposure: cents(9000)})))
				if d := w.Do(w.Admit(rehearsal.Producer, id)); len(d.Events) > 0 {
					t.Errorf("the effect is admitted after the gap: %+v", d.Events)
				}
				mustSucceed(t, w.Do(w.Settle(rehearsal.Operator, id, events.OutcomeSucceeded)))
			}
			w.Tick(48 * time.Hour)
			mustSucceed(t, w.Do(aggregate.Sweep{Limit: 8}))
			a := audit.New()
			for _, s := range w.Entries {
				a.Entry(s)
			}
			if first := a.Report().First; first != nil {
				t.Errorf("%+v", first)
			}
		})
	}
}
