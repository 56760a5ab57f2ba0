package attention

import (
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/rehearsal"
)

// Each report checks the indexed requests of a standing queue, because their expiry depends on the time.
func BenchmarkStuckBehindAPause(b *testing.B) {
	w, watch := rehearsal.New(), &QueueWatch{}
	var q fakeQueue
	for seq := range uint64(20_000) {
		q = append(q, intake.Undecided{Caller: rehearsal.Producer, Seq: seq + 1, QueuedAt: w.At, Operation: "charge", TaskID: "t"})
	}
	w.Do(aggregate.Pause{Caller: rehearsal.Operator, Reason: "review"})
	w.Tick(2 * time.Minute)
	for b.Loop() {
		if _, err := watch.Stuck(b.Context(), q, w.State, w.At); err != nil {
			b.Fatal(err)
		}
	}
}
