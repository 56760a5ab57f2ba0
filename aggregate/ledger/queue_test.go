package ledger

import (
	"testing"

	"github.com/effectd/effectd/events"
)

// newQueueWithCommands returns a queue with one command from each actor, in order.
func newQueueWithCommands(t *testing.T, who ...events.Actor) *queue {
	t.Helper()
	q := newQueue()
	for _, w := range who {
		if !q.put(&pendingCommand{who: w}) {
			t.Fatal("the queue is closed")
		}
	}
	return q
}

// The queue serves internal commands first. It then serves the principals in round-robin order,
// regardless of how many commands each one has queued (see section 12 of the specification).
func TestQueueIsRoundRobin(t *testing.T) {
	q := newQueueWithCommands(t, "a", "a", "a", "a", "b", "b", "c", events.SystemActor, "b", events.SystemActor)
	for i, want := range []events.Actor{events.SystemActor, events.SystemActor, "a", "b", "c", "a", "b", "a", "b", "a"} {
		if p := q.next(); p == nil || p.who != want {
			t.Fatalf("command %d is %+v, want one from %s", i, p, want)
		}
	}
	if q.next() != nil {
		t.Fatal("a command was returned twice")
	}
}

// A command can be abandoned only before it is sent to the log (invariant W4).
func TestCommandCanBeAbandonedOnlyBeforeAppend(t *testing.T) {
	q := newQueueWithCommands(t, "a", "a", "a", "a")
	first := q.next()
	second := q.next()
	if !q.abandon(second) || !q.isAbandoned(second) {
		t.Fatal("cannot abandon a command that was not taken")
	}
	if q.markBatchTaken([]*pendingCommand{first, second}) || q.isAbandoned(first) {
		t.Fatal("took a batch with an abandoned command")
	}
	if !q.markBatchTaken([]*pendingCommand{first}) || q.abandon(first) {
		t.Fatal("abandoned a command that was already taken")
	}
	third := q.byPrincipal["a"][0]
	q.abandon(third)
	if fourth := q.next(); fourth == nil || fourth == third {
		t.Fatal("next returned an abandoned command")
	}
	if q.put(&pendingCommand{who: "b"}); len(q.close()) != 1 || q.put(&pendingCommand{who: "b"}) {
		t.Fatal("a closed queue accepted or kept a command")
	}
}
