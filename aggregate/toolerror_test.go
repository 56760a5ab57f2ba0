package aggregate_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// Random calls, settlements and waits, before and after an upgrade, use a limit as a simple model does.
func TestToolErrorCountsForItsHour(t *testing.T) {
	type call struct {
		id      events.EffectID
		at      events.Instant
		status  int64
		outcome events.Outcome
	}
	const most = 4
	seed := tiertest.Seed(t)
	for n := range tiertest.Pick[uint64](4, 20, 500) {
		pick, w := rand.New(rand.NewPCG(seed, n)).IntN, addTools(t, rehearsal.NewInFormat(5))
		limits := []events.TaskLimit{{Unit: aggregate.UnitEffects, Max: most, Window: events.WindowHour}}
		w.must(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Limits: &limits}))
		var calls []call
		for step := range 50 {
			var want int64
			for _, c := range calls {
				isWindowed := c.status == 1 && w.State.Format() >= 6
				switch {
				case c.outcome == events.OutcomeNoEffect:
				case c.outcome == "" && !isWindowed, c.at.Time().Hour() == w.At.Time().Hour():
					want++
				}
			}
			if got := w.State.LimitStatuses(w.State.Task("main", "t"), w.At, aggregate.LimitScope{})[0].Used; got != want {
				t.Fatalf("walk %d, step %d: used = %d, want %d", n, step, got, want)
			}
			switch {
			case step == 15:
				upgrade := w.Takeover().(aggregate.OpenLedger)
				upgrade.Upgrade = true
				w.must(upgrade)
			case want < most:
				c := call{w.request("allowed", "write", digestMember(fmt.Sprint(step))), w.At, []int64{1, 1, 1, 5}[pick(4)], ""}
				w.answer(c.id, c.status)
				calls = append(calls, c)
			case pick(2) == 0:
				w.Tick(25 * time.Minute)
			default:
				if c := &calls[pick(len(calls))]; c.outcome == "" {
					c.outcome = []events.Outcome{events.OutcomeNoEffect, events.OutcomeSucceeded}[pick(2)]
					w.must(w.Settle(rehearsal.Operator, c.id, c.outcome))
				}
			}
		}
		if faults := w.State.Check(); len(faults) > 0 || w.State.Format() < 6 {
			t.Fatalf("walk %d: faults = %v in format %d, want none after an upgrade", n, faults, w.State.Format())
		}
		checkAuditAndDigest(t, w.World)
	}
}
