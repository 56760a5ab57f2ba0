package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded/internal/site"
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

// loseProjection deletes a running node's projection, and prevents the rebuild until `allow` is called.
func (r *fixture) loseProjection() (allow func()) {
	r.Helper()
	dir := r.openHome().ProjectionDir()
	must(r, errors.Join(os.Rename(dir, dir+".lost"), os.WriteFile(dir, nil, 0o600)))
	r.node.ProjectionSnapshot().(interface{ ReportDamage(error) error }).ReportDamage(os.ErrNotExist)
	return func() { must(r, os.Remove(dir)) }
}

// A leader that must rebuild its projection hands over, but not to a standby that must do the same.
func TestLeaderHandsOverDuringRebuild(t *testing.T) {
	t.Parallel()
	x, first, second := startLeaderAndStandby(t, newService(t))
	id, producer := first.openHome().LedgerID(), first.userClient("producer")
	old := mustCall(t, newSubmitCall(producer, "old"))
	operator := first.userClient("operator")
	for round := 0; first.node.ProjectionSnapshot() == nil || second.node.ProjectionSnapshot() == nil; round++ {
		var opening sync.WaitGroup
		errs := make([]error, 128)
		for i := range errs {
			opening.Go(func() {
				_, errs[i] = operator.TaskOpen(t.Context(), newTaskOpenRequest(events.TaskID(fmt.Sprint(round, "-", i)), 1))
			})
		}
		opening.Wait()
		must(t, errors.Join(errs...))
	}

	if first.node.IsLastChoice(first.node) {
		t.Fatal("the healthy leader is the last choice, want it to be eligible")
	}
	allowFirst := first.loseProjection()
	eventually(t, "the standby leads", func() bool { return second.node.Writes() && !first.node.Writes() })
	mustCall(t, newSubmitCall(producer, "during"))
	eventually(t, "the first node is the last choice", func() bool { return first.node.IsLastChoice(first.node) && second.node.IsLastChoice(first.node) })

	leader := func() any { return foldAndCheck(t, readAll(t, x.attachLog(id))).Head().Writer() }
	before, allowSecond := leader(), second.loseProjection()
	time.Sleep(2 * site.HealthInterval)
	if got := leader(); got != before {
		t.Errorf("leader = %v while both nodes rebuild, want %v", got, before)
	}

	allowFirst()
	eventually(t, "the rebuilt node leads", func() bool { return first.node.Writes() && !second.node.Writes() })
	if again := mustCall(t, newSubmitCall(producer, "old")); again.EffectID != old.EffectID {
		t.Errorf("the repeated request has effect %s, want %s", again.EffectID, old.EffectID)
	}
	allowSecond()
	eventually(t, "the second node has rebuilt its projection", func() bool { return !strings.Contains(second.node.Standing().Troubles, "being repaired") })
}
