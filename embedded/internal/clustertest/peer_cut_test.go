package clustertest

import (
	"bytes"
	"net"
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
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A lossyProxy sits between a client and the NATS server. Once the client has sent a trigger
// string, the proxy drops all replies, although the server still receives the request.
//
// [lossyProxy.cutConnections] closes all connections and stops dropping replies. The proxy then
// rejects new connections until [lossyProxy.allowConnections] is called.
type lossyProxy struct {
	listener net.Listener
	server   string
	trigger  []byte
	wg       sync.WaitGroup

	mu       sync.Mutex
	dropping bool
	disarmed bool
	closed   bool
	conns    []net.Conn
}

func newLossyProxy(t *testing.T, server, word string) *lossyProxy {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &lossyProxy{listener: l, server: server, trigger: []byte(word)}
	f.wg.Go(f.accept)
	t.Cleanup(func() {
		l.Close()
		f.cutConnections()
		f.wg.Wait()
	})
	return f
}

func (p *lossyProxy) accept() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		if !p.forward(client) {
			client.Close()
		}
	}
}

func (p *lossyProxy) forward(client net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	server, err := net.Dial("tcp", p.server)
	if err != nil {
		return false
	}
	p.conns = append(p.conns, client, server)
	p.wg.Go(func() { copyFiltered(server, client, p.filterRequest) })
	p.wg.Go(func() { copyFiltered(client, server, p.filterReply) })
	return true
}

func copyFiltered(to, from net.Conn, filter func([]byte) []byte) {
	defer to.Close()
	defer from.Close()
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if n > 0 {
			if _, err := to.Write(filter(buf[:n])); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

func (p *lossyProxy) filterRequest(b []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.dropping = p.dropping || !p.disarmed && bytes.Contains(b, p.trigger)
	return b
}

func (p *lossyProxy) filterReply(b []byte) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dropping {
		return nil
	}
	return b
}

// cutConnections closes all connections.
func (p *lossyProxy) cutConnections() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.Close()
	}
	p.conns, p.dropping, p.disarmed, p.closed = nil, false, true, true
}

func (p *lossyProxy) allowConnections() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = false
}

// dial connects through the proxy as the ledger's user.
func (p *lossyProxy) dial(x *testnode.ExternalServer) *nats.Conn {
	x.Helper()
	keys, err := home.LoadServiceKeys(x.KeyFile)
	if err != nil {
		x.Fatal(err)
	}
	conn, err := natsserver.Dial(x.Context(), "nats://"+p.listener.Addr().String(), natsserver.Ledger, keys[natsserver.Ledger], testnode.NewLogger())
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
	f := newLossyProxy(t, d.x.Server.Addr().String(), wire.NodeSubject(d.id, wire.NodeClaim))
	// This short timeout is meant for the requests that the proxy loses. If a slow machine makes
	// another request time out, the test takes longer but has the same outcome, because the
	// dispatcher keeps watching the log for its claim and keeps retrying to report the result.
	o.conn.Conn, o.conn.timeout = f.dial(d.x), 500*time.Millisecond
	e := d.admit("cut").ID
	o.start(t)
	testnode.Eventually(t, "the claim is in the log", func() bool { return d.State().Effect(e).Claim != nil })
	f.cutConnections()
	f.allowConnections()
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
	f := newLossyProxy(t, d.x.Server.Addr().String(), "no word")
	conn := f.dial(d.x)
	remote := peer.NewRemote(peer.Config{Timeout: 2 * time.Second, Logger: testnode.NewLogger()}, conn, d.Log, d.State())
	d.awaitServing(remote)
	f.cutConnections()
	testnode.Eventually(t, "the connection is lost", conn.IsReconnecting)
	_, err := remote.Do(t.Context(), events.SystemActor, newClaimCommand(e, "n"))
	testnode.WantRefusal(t, err, wire.CommitUnknown)
	f.allowConnections()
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
