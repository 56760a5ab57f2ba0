package aggregate_test

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestBacklogLeavesCapacityForOtherPrincipals(t *testing.T) {
	limits := rehearsal.Limits
	limits.LiveBytes, limits.EffectRecords = 2<<20, 1000
	w := rehearsal.NewLimited(limits)
	mustSucceed(t, w.Do(w.OpenTask(rehearsal.Operator, "shared", "", events.Amounts{"effects": 1000}, rehearsal.Producer, rehearsal.Other)))
	submit := func(step int, byOther bool) *wire.Error {
		c := prepareNote(fmt.Sprint(step), 0)
		c.Admit, c.Request.TaskID = true, "shared"
		if byOther {
			c.Caller, c.Request.SealedContext = rehearsal.Other, rehearsal.Sealed("other", "1")
		}
		return w.Do(c).Refusal
	}
	step := 0
	for submit(step, false) == nil {
		step++
	}
	if refusal := submit(step, false); step <= 32 || refusal.Code != wire.CapacityExhausted {
		t.Fatalf("effect %d was refused with %v", step, refusal)
	}
	if got := w.State.BacklogReserve(); got != limits.LiveBytes/8 {
		t.Errorf("the reserve is %d bytes", got)
	}
	if refusal := submit(0, true); refusal != nil {
		t.Errorf("the other principal was refused: %v", refusal)
	}
}
