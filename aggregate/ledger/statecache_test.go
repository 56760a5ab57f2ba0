package ledger

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// The cached state that the writer passes to the projection is identical to the state that results
// from applying the entry, including its set of modified records (invariant W10). Each state is
// passed only once, and only if its entry was stored in the log.
func TestCachedStateMatchesAppliedEntry(t *testing.T) {
	w := newWriteLoop(t, "o")
	state, trace := aggregate.New(), aggregate.Trace{}
	fold := func() (last events.Stored) {
		t.Helper()
		entries, err := w.log.Read(t.Context(), state.Seq()+1, 0)
		if err != nil {
			t.Fatal(err)
		}
		for i := range entries {
			last = entries[i]
			handed := w.Folded(last.SHA256)
			opened, err := events.Open(last.Body)
			if err != nil {
				t.Fatal(err)
			}
			state.Apply(&opened)
			if handed == nil {
				t.Fatalf("entry %d is not handed over", last.Seq)
			}
			want, changed := state.Trace(trace)
			got, touched := handed.Trace(trace)
			trace = want
			if got != want || fmt.Sprint(touched) != fmt.Sprint(changed) || handed.Digest() != state.Digest() {
				t.Errorf("entry %d: touched %v, want %v", last.Seq, touched, changed)
			}
			if w.Folded(last.SHA256) != nil {
				t.Errorf("entry %d is handed over twice", last.Seq)
			}
			state.ClearTouched()
		}
		return last
	}
	fold()
	for n := range 20 {
		for i := range n {
			w.enqueueTask(t, "o", fmt.Sprint(n-i%3))
		}
		if w.enqueueTask(t, "o", fmt.Sprint("last-", n)); n%4 != 0 {
			w.mustStartAppend(t)
			w.awaitAppend(t)
			fold()
			continue
		}
		release := w.blockAppend()
		w.mustStartAppend(t)
		flying := w.inFlight
		for i := range 3 {
			w.enqueueTask(t, "o", fmt.Sprint("behind-", n, i))
		}
		w.step(t.Context())
		// failing this append forces the writer to decide the next batch again
		release(eventlog.ErrUnavailable)
		w.awaitAppend(t)
		if w.inFlight == flying {
			t.Fatal("the append did not finish")
		}
		w.mustStartAppend(t)
		w.awaitAppend(t)
		fold()
	}
}
