package ledger

import (
	"fmt"
	"testing"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// W10: what is handed over for the bytes of an entry is what folding them leads to, and what
// they changed; once, and for no entry that the log does not have.
func TestFolded(t *testing.T) {
	w := newWriting(t, "o")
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
			if trace = want; got != want || fmt.Sprint(touched) != fmt.Sprint(changed) || handed.Digest() != state.Digest() {
				t.Errorf("entry %d: %v was changed instead of %v", last.Seq, touched, changed)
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
			w.asks(t, "o", fmt.Sprint(n-i%3))
		}
		if w.asks(t, "o", fmt.Sprint("last-", n)); n%4 != 0 {
			w.launches(t)
			w.lands(t)
			fold()
			continue
		}
		let := w.holds()
		w.launches(t)
		flying := w.inFlight
		for i := range 3 {
			w.asks(t, "o", fmt.Sprint("behind-", n, i))
		}
		w.step(t.Context())
		let(eventlog.ErrUnavailable) // what was decided behind it is decided anew
		w.lands(t)
		if w.inFlight == flying {
			t.Fatal("it did not land")
		}
		w.launches(t)
		w.lands(t)
		fold()
	}
}
