package clustertest

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// dialThrough connects through the proxy as the ledger's user.
func dialThrough(p *testkit.Proxy, x *testnode.ExternalServer) *nats.Conn {
	x.Helper()
	keys, err := home.LoadServiceKeys(x.KeyFile)
	if err != nil {
		x.Fatal(err)
	}
	conn, err := natsserver.Dial(x.Context(), "nats://"+p.Address, natsserver.Ledger, keys[natsserver.Ledger], testnode.NewLogger())
	if err != nil {
		x.Fatal(err)
	}
	x.Cleanup(conn.Close)
	return conn
}

// A claim request reaches the writer, but the reply is lost and the connection breaks. After
// reconnecting, the dispatcher finds its claim in the log and sends the effect exactly once.
func TestEffectIsSentOnceAfterDisconnectDuringClaim(t *testing.T) {
	t.Parallel()
	d := newPeerServer(t)
	o := newRemoteDispatcher(d.x, d.id)
	f := testkit.StartProxy(t, d.x.Server.Addr().String(), 0)
	f.Arm(testkit.DropReplies, wire.NodeSubject(d.id, wire.NodeClaim))
	// This short timeout is meant for the requests that the proxy loses. If a slow machine makes
	// another request time out, the test takes longer but has the same outcome, because the
	// dispatcher keeps watching the log for its claim and keeps retrying to report the result.
	o.conn.Conn, o.conn.timeout = dialThrough(f, d.x), 500*time.Millisecond
	e := d.admit("cut").ID
	o.start(t)
	testnode.Eventually(t, "the claim is in the log", func() bool { return d.State().Effect(e).Claim != nil })
	f.Cut()
	f.Restore()
	testnode.Eventually(t, "it settles", func() bool { return d.State().Effect(e).Settled != nil })
	if got := d.State().Effect(e); got.Settled.Outcome != events.OutcomeSucceeded || got.Claim.Dispatcher != o.self {
		t.Fatalf("%+v %+v", got.Settled, got.Claim)
	}
	d.service.CheckSends(t, 1)
	testnode.Eventually(t, "the connection is restored", func() bool { return o.conn.Stats().Reconnects > 0 && o.conn.IsConnected() })
	after := d.admit("after").ID
	testnode.Eventually(t, "the next effect settles", func() bool { return d.State().Effect(after).Settled != nil })
	if got := d.State().Effect(after).Settled; got.Outcome != events.OutcomeSucceeded {
		t.Fatalf("%+v", got)
	}
	d.service.CheckSends(t, 2)
	entries := testnode.ReadAll(t, d.Log)
	if n := testnode.CountEvents(entries, events.TypeDispatched, e); n != 1 {
		t.Fatalf("%d claims", n)
	}
	testnode.FoldAndCheck(t, entries)
}

// A request that cannot be sent immediately must not be buffered and sent after a reconnect. In
// this test, the writer keeps running while the peer's connection breaks and recovers.
func TestPeerRequestsAreNotBuffered(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	d := newPeerServer(t)
	// Admit the effect first, because the remote created below does not follow the log.
	e := d.admit("c")
	f := testkit.StartProxy(t, d.x.Server.Addr().String(), 0)
	conn := dialThrough(f, d.x)
	remote := peer.NewRemote(peer.Config{Timeout: 2 * time.Second, Logger: testnode.NewLogger()}, conn, d.Log, d.State())
	d.awaitServing(remote)
	f.Cut()
	testnode.Eventually(t, "the connection is lost", conn.IsReconnecting)
	_, err := remote.Do(t.Context(), events.SystemActor, newClaimCommand(e, "n"))
	testnode.WantRefusal(t, err, wire.CommitUnknown)
	f.Restore()
	d.awaitServing(remote) // a buffered claim would have been sent before this request
	if n := testnode.CountEvents(testnode.ReadAll(t, d.Log), events.TypeDispatched, ""); n != 0 {
		t.Fatalf("%d claims were sent after the reconnect", n)
	}
}

// A claim that is retried with the same nonce is granted only once. The replies to the retries
// still show that the caller owns the claim, which allows the caller to prove later that it never
// sent the effect.
func TestRetriedClaimIsGrantedOnce(t *testing.T) {
	t.Parallel()
	d := newPeerServer(t)
	o := newRemoteDispatcher(d.x, d.id)
	e := d.admit("c")
	testnode.Eventually(t, "the remote dispatcher sees the effect", func() bool { return o.State().Effect(e.ID) != nil })
	c := newClaimCommand(e, "n")
	var won atomic.Int64
	var group sync.WaitGroup
	for range 8 {
		group.Go(func() {
			got, err := o.Do(t.Context(), events.SystemActor, c)
			if err != nil || got.State.Effect(e.ID).Claim.NonceSHA256 != c.NonceSHA256 {
				t.Errorf("error = %v, want a state with the caller's claim", err)
			}
			if got.Claimed {
				won.Add(1)
			} else if !got.Repeat {
				t.Errorf("decision = %+v, want a claim or a repeat", got.Decision)
			}
		})
	}
	group.Wait()
	if n := testnode.CountEvents(testnode.ReadAll(t, d.Log), events.TypeDispatched, ""); won.Load() != 1 || n != 1 {
		t.Fatalf("won %d times by %d claims", won.Load(), n)
	}
}
