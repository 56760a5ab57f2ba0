package embedded_test

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// sendHandOver sends a handover request to a node, as a leader does, and waits for the reply.
func sendHandOver(t *testing.T, conn *nats.Conn, id events.LedgerID, to events.Incarnation) {
	t.Helper()
	request := events.CanonicalOf(wire.HandOver{From: "01OTHER", To: to})
	if _, err := conn.Request(wire.NodeSubject(id, wire.NodeHandOver), request, waitTimeout); err != nil {
		t.Fatal(err)
	}
}

// currentLeader returns the incarnation of the current leader, which is the last node to have
// opened the ledger.
func (es *externalServer) currentLeader(t *testing.T, id events.LedgerID) events.Incarnation {
	t.Helper()
	return foldAndCheck(t, readAll(t, es.attachLog(id))).Head().Writer().Incarnation
}

// promote makes a running node the leader. It first waits for the node's heartbeat, because the
// other nodes route requests only to a leader that they know is alive.
func (es *externalServer) promote(r *fixture) {
	r.Helper()
	beats, err := es.connect().Conn().SubscribeSync(wire.NodeSubject(r.openHome().LedgerID(), wire.NodeBeatVerb))
	if err != nil {
		r.Fatal(err)
	}
	for beat := (wire.NodeBeat{}); beat.Node != r.node.Name(); {
		m, err := beats.NextMsg(waitTimeout)
		if err != nil {
			r.Fatal(err)
		}
		beat, _ = wire.Decode[wire.NodeBeat](m.Data)
	}
	if err := beats.Unsubscribe(); err != nil {
		r.Fatal(err)
	}
	r.takeOver()
}

func (r *fixture) takeOver() {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), waitTimeout)
	defer cancel()
	if err := r.node.TakeOver(ctx); err != nil {
		r.Fatal(err)
	}
}

// If a node receives a handover request when it is already the leader, it discards the request. It
// must not act on the request later, after another node has taken over.
func TestLateHandOverIsIgnored(t *testing.T) {
	t.Parallel()
	x, first, second := startLeaderAndStandby(t, newService(t))
	id := first.openHome().LedgerID()
	former := x.currentLeader(t, id)
	sendHandOver(t, x.connect().Conn(), id, former)
	x.promote(second)
	eventually(t, "the first steps down", func() bool { return !first.node.Writes() || x.currentLeader(t, id) == former })
	producer := dial(t, x.server.ClientURL(), first.dir, "producer")
	mustCall(t, newSubmitCall(producer, "after"))
	if x.currentLeader(t, id) == former {
		t.Error("the first node took the ledger back")
	}
}

// A leader that has been superseded can take over again before it has even stepped down. In that
// case, TakeOver must not return until the node really is the leader again.
func TestSupersededLeaderCanTakeOverAgain(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for name, handed := range map[string]bool{"handed back": true, "taken back": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			x, first, second := startLeaderAndStandby(t, newService(t))
			id := first.openHome().LedgerID()
			former, conn := x.currentLeader(t, id), x.connect().Conn()
			x.promote(second)
			if handed {
				sendHandOver(t, conn, id, former)
			} else {
				first.takeOver() // take over immediately, before this node has stepped down
			}
			if x.currentLeader(t, id) != former {
				t.Error("the first node reported that it leads, but the second one does")
			}
		})
	}
}
