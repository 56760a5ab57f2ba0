package roster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A client may use one reply subject for all of its requests (invariant Q5).
func TestReusedReplySubjectGetsEveryReply(t *testing.T) {
	w := newCluster(t, "a", "b", "c")
	for i := range 20 {
		reply := fmt.Sprint("inbox ", i)
		for n, isCommand := range []bool{false, false, true, true, false, true} {
			for range 2 { // both within one heartbeat
				w.deliver(reply, isCommand)
			}
			w.advance(200 * time.Millisecond)
			if got := w.acts[IDOf(reply)]; len(got) != 2*(n+1) {
				t.Fatalf("%s: replies = %v, want %d", reply, got, 2*(n+1))
			}
		}
	}
	w.advance(5 * time.Second)
	for id, acts := range w.acts {
		if len(acts) != 12 {
			t.Errorf("%d: replies = %v, want 12", id, acts)
		}
	}
}

// The leader serves a retry on the subject on which a standby has replied "unknown" (invariant Q5).
func TestRetryWithSameReplySubjectIsServed(t *testing.T) {
	w := newCluster(t, "a", "b")
	id := w.deliver("inbox", true, "a")
	for range 3 {
		w.advance(2 * time.Second)
		w.deliver("inbox", true)
	}
	w.advance(2 * time.Second)
	if got, want := w.acts[id][len(w.acts[id])-1], fmt.Sprint("a", Serve); got != want || len(w.acts[id]) != 4 {
		t.Errorf("replies = %v, want 4, of which the last is %s", w.acts[id], want)
	}
}

// A heartbeat can overtake its request, however often the ID was used long ago.
func TestReportBeforeRequestPreventsSecondReply(t *testing.T) {
	w := newCluster(t, "a", "b")
	id := w.deliver("inbox", true)
	w.advance(30 * time.Second)
	w.nodes["b"].RecordHeartbeat(wire.NodeBeat{Incarnation: events.Incarnation("a"), Taken: []ID{id}, Answered: []ID{id}})
	w.deliver("inbox", true, "a")
	w.advance(5 * time.Second)
	if got, want := w.acts[id], []string{fmt.Sprint("a", Serve)}; !slices.Equal(got, want) {
		t.Errorf("replies = %v, want %v", got, want)
	}
}
