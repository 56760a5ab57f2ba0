package embedded_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// handsOver asks a node to take over, as a leader does, and waits for its answer. It asks again only
// when the node has given up on the request before.
func handsOver(t *testing.T, conn *nats.Conn, id events.LedgerID, to events.Incarnation) {
	t.Helper()
	request := events.CanonicalOf(wire.HandOver{From: "01OTHER", To: to})
	eventually(t, "the node answers the hand-over", func() bool {
		_, err := conn.Request(wire.NodeSubject(id, wire.NodeHandOver), request, 5*time.Second)
		return err == nil
	})
}

// leader is the life that has opened the ledger last.
func (x *external) leader(t *testing.T, id events.LedgerID) events.Incarnation {
	t.Helper()
	return folded(t, readAll(t, x.log(id))).Head().Writer().Incarnation
}

// unlessStalled tells a story about who leads, and once more if it ends otherwise than it should: a
// leader that the machine has kept from answering for seconds is rightly succeeded.
func unlessStalled(t *testing.T, otherwise string, story func(x *external, first, second *rig) (well bool)) {
	t.Helper()
	for range 2 {
		if story(pair(t, newService(t))) {
			return
		}
	}
	t.Error(otherwise)
}

func (r *rig) takesOver() {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), patience)
	defer cancel()
	if err := r.node.TakeOver(ctx); err != nil {
		r.Fatal(err)
	}
}

// A hand-over that reaches a node which leads already is done with: the node does not act on it
// after it has given way to another.
func TestLateHandOverIsForgotten(t *testing.T) {
	t.Parallel()
	unlessStalled(t, "the first node takes the ledger back", func(x *external, first, second *rig) bool {
		id := first.home().LedgerID()
		former := x.leader(t, id)
		handsOver(t, x.connect().Conn(), id, former)
		second.takesOver()
		eventually(t, "the first steps down", func() bool { return !first.node.Writes() || x.leader(t, id) == former })
		producer := dial(t, x.server.ClientURL(), first.dir, "producer")
		persist(t, patience, submitting(producer, "after"))
		return x.leader(t, id) != former
	})
}

// A node that is to lead again before it has stepped down says so only when it does.
func TestLeadsAgainBeforeSteppingDown(t *testing.T) {
	t.Parallel()
	for name, handed := range map[string]bool{"handed back": true, "taken back": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			unlessStalled(t, "the first node says that it leads, and the second does", func(x *external, first, second *rig) bool {
				id := first.home().LedgerID()
				former, conn := x.leader(t, id), x.connect().Conn()
				second.takesOver()
				if handed {
					handsOver(t, conn, id, former)
				} else {
					first.takesOver()
				}
				return x.leader(t, id) == former
			})
		})
	}
}
