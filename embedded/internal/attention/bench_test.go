package attention

import (
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Each status searches all unknown effects for the earliest deadline.
func BenchmarkFindResubmissions(b *testing.B) {
	const unknown = 20_000
	limits := rehearsal.Limits
	limits.EffectRecords, limits.LiveBytes = 2*unknown, 4<<30
	w := rehearsal.NewLimited(limits)
	w.Do(rehearsal.Amend(rehearsal.Operator, wire.TaskAmendRequest{TaskID: "t", Budgets: events.Amounts{"usd_cents": unknown, "effects": unknown}}))
	for i := range unknown {
		id := w.Do(rehearsal.Submit(rehearsal.Producer, "charge", `{"account":"a","amount":1}`, events.RunID(fmt.Sprint(i)), "step")).EffectID
		w.Do(w.Claim(id))
		w.Do(w.Report(id, events.OutcomeUnknown, nil))
		w.Entries = w.Entries[len(w.Entries)-1:]
		w.Tick(time.Millisecond)
	}
	for b.Loop() {
		if got := FindResubmissions(w.State, w.At, &rehearsal.Operator, nil); len(got) != 1 || got[0].count != unknown {
			b.Fatalf("offers = %+v, want one for %d effects", got, unknown)
		}
	}
}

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
