package aggregate_test

import (
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Invariants A40 and A41: the step may have been paid by hand.
func TestFirstKeyIsRefusedAfterARevocation(t *testing.T) {
	for name, c := range map[string]struct {
		format                            int
		collectsBefore, collectsAfterward bool
	}{"live": {format: 9}, "format 8": {format: 8}, "collected before": {9, true, false}, "collected afterward": {9, false, true}} {
		t.Run(name, func(t *testing.T) {
			w := newVersionFixture(t, c.format)
			id := w.end(w.mustDo(w.request(1)), events.OutcomeNoEffect, 0)
			if c.collectsBefore {
				w.collectEverything(id)
			}
			if refusal := w.State.CheckNewKey(keyedBill(2, "a", "").Contract); refusal != nil {
				t.Fatalf("refusal before the revocation = %v, want none", refusal)
			}
			w.revokeStep(id, false)
			if c.collectsAfterward {
				w.collectEverything(id)
			}
			if w.State.CheckNewKey(keyedBill(2, "a", "").Contract) == nil {
				t.Error("the new key is accepted after the revocation, want a refusal")
			}
			if c.format == 8 { // only the proposing node checks the key in this format
				w.Upgrade()
			}
			wantRefusal(t, w.Do(keyedBill(2, "a", "")), wire.InvalidRequest)
			w.mustDo(keyedBill(2, "a", ", since: 2"))
		})
	}
}
