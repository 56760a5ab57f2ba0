package aggregate_test

import (
	"math/rand/v2"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
)

// TestCombinedControlsHoldUnderRandomCommands combines limits, business keys, pauses and multiple
// approvers in one random walk, with crashes, takeovers, restores, clock steps and eviction. The
// independent checker for each of the four controls must accept the resulting log, and so must the
// audit.
func TestCombinedControlsHoldUnderRandomCommands(t *testing.T) {
	t.Parallel()
	base, keys, controls, nearLimit := tiertest.Seed(t), map[string]int{}, map[string]int{}, 0
	for n := range tiertest.Pick[uint64](3, 20, 1000) {
		w := rehearsal.Walker{World: rehearsal.New().AddControls(), Controls: true, Calm: true, Pick: rand.New(rand.NewPCG(base, n)).IntN}
		stored, queued := map[aggregate.Key]string{}, queuedEffects{}
		storeRecords(w.State, recordKeys(w.State), stored)
		for range 500 {
			known := len(w.Entries)
			// When history is missing, a real node first marks the effects that another copy may
			// have sent as unknown, so do not submit a bill until that has been done.
			if w.Pick(2) == 0 && len(w.State.Astray(1)) == 0 {
				bill := []aggregate.Command{w.Billing()}
				queued.add(bill, w.Batch(bill...))
			} else {
				queued.add(runRandomStep(t, &w, stored))
			}
			if len(w.Entries) > known {
				storeRecords(w.State, w.Touched, stored)
			}
		}
		newKeyChecker(keys).checkEntries(t, w.Entries)
		newControlsChecker(controls, queued).checkEntries(t, w.Entries)
		limits := limitOracle{tasks: map[events.TaskID]*oracleTask{}, effects: map[events.EffectID]*oracleEffect{}}
		for _, entry := range w.Entries {
			for i := range entry.Events {
				if err := limits.checkEvent(&entry.Events[i]); err != nil {
					t.Fatalf("walk %d, entry %d: %v", n, entry.Seq, err)
				}
			}
		}
		nearLimit += limits.tight
		checkAuditAndDigest(t, w.World)
	}
	if keys["refused"] == 0 || controls["resume"] == 0 || nearLimit == 0 {
		t.Errorf("the walks miss a control: %v, %v, %d admissions near a limit", keys, controls, nearLimit)
	}
}
