package ledger

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// A batch counts against the log's capacity even while it is still being decided. If the append
// fails, that capacity is released (invariant W7).
func TestBatchCountsAgainstCapacity(t *testing.T) {
	w := newWriteLoop(t, "o")
	before := w.Appended()
	room := Capacity{Free: spareBytes + entryOverheadBytes + 10<<10, Appended: before}
	w.cfg.Capacity = func() Capacity { return room }
	release := w.blockAppend()
	const requests = 50
	for i := range requests {
		w.enqueueTask(t, "o", fmt.Sprint(i))
	}
	w.mustStartAppend(t)
	refused := 0
	for _, o := range w.inFlight.outcomes {
		if o.Refusal != nil && o.Refusal.Code == wire.CapacityExhausted {
			refused++
		}
	}
	if refused == 0 || refused == requests {
		t.Fatalf("%d of %d are refused", refused, requests)
	}
	if w.Appended() <= before {
		t.Fatal("the entry in flight is not counted")
	}
	release(eventlog.ErrUnavailable)
	w.awaitAppend(t)
	if w.Appended() != before {
		t.Fatalf("%d bytes are still counted for an entry that was not stored", w.Appended()-before)
	}
}
