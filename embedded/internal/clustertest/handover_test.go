package clustertest

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// sendHandOver sends a handover request to a node, as a leader does, and waits for the reply.
func sendHandOver(t *testing.T, conn *nats.Conn, id events.LedgerID, to events.Incarnation) {
	t.Helper()
	request := events.CanonicalOf(wire.HandOver{From: "01OTHER", To: to})
	if _, err := conn.Request(wire.NodeSubject(id, wire.NodeHandOver), request, testnode.WaitTimeout); err != nil {
		t.Fatal(err)
	}
}

// currentLeader returns the incarnation of the current leader, which is the last node to have
// opened the ledger.
func currentLeader(es *testnode.ExternalServer, t *testing.T, id events.LedgerID) events.Incarnation {
	t.Helper()
	return testnode.FoldAndCheck(t, testnode.ReadAll(t, es.AttachLog(id))).Head().Writer().Incarnation
}

// If a node receives a handover request when it is already the leader, it discards the request. It
// must not act on the request later, after another node has taken over.
func TestLateHandOverIsIgnored(t *testing.T) {
	t.Parallel()
	x, first, second := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	id := first.OpenHome().LedgerID()
	former := currentLeader(x, t, id)
	sendHandOver(t, x.Connect().Conn(), id, former)
	x.Promote(second)
	testnode.Eventually(t, "the first steps down", func() bool { return !first.Node.Writes() || currentLeader(x, t, id) == former })
	producer := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "producer")
	testnode.MustCall(t, testnode.NewSubmitCall(producer, "after"))
	if currentLeader(x, t, id) == former {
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
			x, first, second := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
			id := first.OpenHome().LedgerID()
			former, conn := currentLeader(x, t, id), x.Connect().Conn()
			x.Promote(second)
			if handed {
				sendHandOver(t, conn, id, former)
			} else {
				first.TakeOver() // take over immediately, before this node has stepped down
			}
			if currentLeader(x, t, id) != former {
				t.Error("the first node reported that it leads, but the second one does")
			}
		})
	}
}

// loseProjection deletes a running node's projection, and prevents the rebuild until `allow` is called.
func loseProjection(r *testnode.Fixture) (allow func()) {
	r.Helper()
	dir := r.OpenHome().ProjectionDir()
	testnode.Must(r, errors.Join(os.Rename(dir, dir+".lost"), os.WriteFile(dir, nil, 0o600)))
	embedded.HooksOf(r.Node).ProjectionSnapshot().(interface{ ReportDamage(error) error }).ReportDamage(os.ErrNotExist)
	return func() { testnode.Must(r, os.Remove(dir)) }
}

// A leader that must rebuild its projection hands over, but not to a standby that must do the same.
func TestLeaderHandsOverDuringRebuild(t *testing.T) {
	t.Parallel()
	x, first, second := testnode.StartLeaderAndStandby(t, testnode.NewService(t))
	id, producer := first.OpenHome().LedgerID(), first.UserClient("producer")
	old := testnode.MustCall(t, testnode.NewSubmitCall(producer, "old"))
	operator := first.UserClient("operator")
	for round := 0; embedded.HooksOf(first.Node).ProjectionSnapshot() == nil || embedded.HooksOf(second.Node).ProjectionSnapshot() == nil; round++ {
		var opening sync.WaitGroup
		errs := make([]error, 128)
		for i := range errs {
			opening.Go(func() {
				_, errs[i] = operator.TaskOpen(t.Context(), testnode.NewTaskOpenRequest(events.TaskID(fmt.Sprint(round, "-", i)), 1))
			})
		}
		opening.Wait()
		testnode.Must(t, errors.Join(errs...))
	}

	if embedded.HooksOf(first.Node).IsLastChoice(first.Node) {
		t.Fatal("the healthy leader is the last choice, want it to be eligible")
	}
	allowFirst := loseProjection(first)
	testnode.Eventually(t, "the standby leads", func() bool { return second.Node.Writes() && !first.Node.Writes() })
	testnode.MustCall(t, testnode.NewSubmitCall(producer, "during"))
	testnode.Eventually(t, "the first node is the last choice", func() bool {
		return embedded.HooksOf(first.Node).IsLastChoice(first.Node) && embedded.HooksOf(second.Node).IsLastChoice(first.Node)
	})

	leader := func() any { return testnode.FoldAndCheck(t, testnode.ReadAll(t, x.AttachLog(id))).Head().Writer() }
	before, allowSecond := leader(), loseProjection(second)
	time.Sleep(2 * site.HealthInterval)
	if got := leader(); got != before {
		t.Errorf("leader = %v while both nodes rebuild, want %v", got, before)
	}

	allowFirst()
	testnode.Eventually(t, "the rebuilt node leads", func() bool { return first.Node.Writes() && !second.Node.Writes() })
	if again := testnode.MustCall(t, testnode.NewSubmitCall(producer, "old")); again.EffectID != old.EffectID {
		t.Errorf("the repeated request has effect %s, want %s", again.EffectID, old.EffectID)
	}
	allowSecond()
	testnode.Eventually(t, "the second node has rebuilt its projection", func() bool { return !strings.Contains(second.Node.Standing().Troubles, "being repaired") })
}
