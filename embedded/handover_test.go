package embedded_test

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// handsOver asks a node to take over, as a leader does, and waits for its answer.
func handsOver(t *testing.T, conn *nats.Conn, id events.LedgerID, to events.Incarnation) {
	t.Helper()
	persist(t, patience, func(ctx context.Context) (*nats.Msg, error) {
		return conn.RequestWithContext(ctx, wire.NodeSubject(id, wire.NodeHandOver), events.CanonicalOf(wire.HandOver{From: "01OTHER", To: to}))
	})
}

// leader is the life that has opened the ledger last.
func (x *external) leader(t *testing.T, id events.LedgerID) events.Incarnation {
	t.Helper()
	return folded(t, readAll(t, x.log(id))).Head().Writer().Incarnation
}

// A hand-over that reaches a node which leads already is done with: the node does not act on it
// after it has given way to another.
func TestLateHandOverIsForgotten(t *testing.T) {
	t.Parallel()
	x, first, second := pair(t, newService(t))
	id := first.home().LedgerID()
	former := x.leader(t, id)
	handsOver(t, x.connect().Conn(), id, former)
	if err := second.node.TakeOver(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the first steps down", func() bool { return !first.node.Writes() || x.leader(t, id) == former })
	producer := dial(t, x.server.ClientURL(), first.dir, "producer")
	settledAs(t, endOf(t, producer, persist(t, patience, submitting(producer, "after")).EffectID), events.OutcomeSucceeded)
	if x.leader(t, id) == former {
		t.Error("the first node has taken the ledger back")
	}
}

// A node that is handed the ledger back before it has stepped down answers only when it leads again.
func TestHandOverBeforeSteppingDown(t *testing.T) {
	t.Parallel()
	x, first, second := pair(t, newService(t))
	id := first.home().LedgerID()
	former, conn := x.leader(t, id), x.connect().Conn()
	if err := second.node.TakeOver(t.Context()); err != nil {
		t.Fatal(err)
	}
	handsOver(t, conn, id, former)
	if got := x.leader(t, id); got != former {
		t.Errorf("the first node says that it has taken over, and %s leads", got)
	}
}
