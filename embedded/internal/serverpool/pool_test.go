package serverpool

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/natsconn"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

// The replies to a request for the stream's information. Active is in nanoseconds.
const (
	healthy    = `{"cluster": {"leader": "x", "replicas": [{"name": "y", "active": 1}, {"name": "s0", "active": 9000000000}]}}`
	leaderless = `{"cluster": {"replicas": [{"name": "y", "active": 1}, {"name": "z", "active": 1}]}}`
	deposed    = `{"cluster": {"leader": "x", "replicas": [{"name": "y", "active": 9000000000}, {"name": "z"}]}}`
	missing    = `{"error": {"code": 404, "err_code": 10059}}`
)

// A site is a real server, on which a client plays the log's stream.
type site struct {
	*testkit.NATS
	info    atomic.Pointer[string]
	onProbe atomic.Pointer[func()]
}

func (s *site) report(info string) { s.info.Store(&info) }

func (s *site) playLog(t *testing.T, opts ...nats.Option) {
	t.Helper()
	conn := s.Connect(opts...)
	_, err := conn.Subscribe("$JS.API.STREAM.INFO."+wire.LogStream, func(m *nats.Msg) {
		if f := s.onProbe.Load(); f != nil {
			(*f)()
		}
		m.Respond([]byte(*s.info.Load()))
	})
	if err != nil || conn.Flush() != nil {
		t.Fatal("cannot subscribe: ", err)
	}
}

// startSites starts servers without routes, so each is cut off from the others.
func startSites(t *testing.T, infos ...string) (sites []*site, urls string) {
	var all []string
	for i, info := range infos {
		s := &site{NATS: testkit.StartNATS(t, &server.Options{ServerName: fmt.Sprint("s", i)})}
		s.report(info)
		s.playLog(t)
		sites, all = append(sites, s), append(all, s.ClientURL())
	}
	return sites, strings.Join(all, ",")
}

// A node has a pool with every kind of connection.
type node struct {
	*Pool
	t                         *testing.T
	companion, listener, send *nats.Conn
}

func openNode(t *testing.T, urls string, opts ...nats.Option) *node {
	t.Helper()
	dial := func(_ context.Context, urls string, more ...nats.Option) (*nats.Conn, error) {
		conn, err := nats.Connect(urls, append(append([]nats.Option{nats.Timeout(time.Minute), nats.MaxReconnects(-1), nats.ReconnectWait(time.Millisecond)}, opts...), more...)...)
		t.Cleanup(conn.Close)
		return conn, err
	}
	p, err := Open(t.Context(), Config{URLs: urls, DialLedger: dial, Logger: slog.New(slog.DiscardHandler),
		timers: timers{interval: 20 * time.Millisecond, reply: 2 * time.Second, dial: time.Minute, silence: 100 * time.Millisecond}})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{Pool: p, t: t}
	n.companion = n.must(p.DialCompanion(t.Context(), dial))
	n.listener = n.must(p.Dial(t.Context(), dial))
	n.send = n.dialSend()
	return n
}

func (n *node) must(conn *nats.Conn, err error) *nats.Conn {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
	return conn
}

func (n *node) dialSend() *nats.Conn {
	n.t.Helper()
	return n.must(n.Dial(n.t.Context(), n.cfg.DialLedger, nats.NoReconnect()))
}

func (n *node) run() {
	done := make(chan struct{})
	go func() { defer close(done); n.Run(n.t.Context()) }()
	n.t.Cleanup(func() { <-done })
}

// awaitServer waits until the lasting connections are on a server that isWanted accepts.
func (n *node) awaitServer(isWanted func(name string) bool) {
	n.t.Helper()
	eventually(n.t, "the connections to move", func() bool {
		return isWanted(n.Ledger().ConnectedServerName()) && isWanted(n.companion.ConnectedServerName()) && isWanted(n.listener.ConnectedServerName())
	})
}

func is(want string) func(string) bool { return func(name string) bool { return name == want } }

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	if !wait.Until(t.Context(), time.Minute, 5*time.Millisecond, cond) {
		t.Fatalf("timed out waiting for %s", what)
	}
}

func TestConnectionsLeaveTogetherButSendsStay(t *testing.T) {
	t.Parallel()
	sites, urls := startSites(t, healthy, deposed, healthy)
	n := openNode(t, urls)
	n.awaitServer(is("s0"))
	n.run()
	sites[0].report(deposed)
	n.awaitServer(is("s2"))
	if got := n.send.ConnectedServerName(); got != "s0" {
		t.Errorf("server of the send in flight = %q, want s0", got)
	}
	if got := n.dialSend().ConnectedServerName(); got != "s2" {
		t.Errorf("server of the next send = %q, want s2", got)
	}
	eventually(t, "the doubt to end", func() bool { return !n.IsInDoubt() })
}

func TestConnectionsReconnectToOneServer(t *testing.T) {
	t.Parallel()
	sites, urls := startSites(t, healthy, healthy, healthy, healthy)
	n := openNode(t, urls)
	sites[0].Stop()
	n.awaitServer(is("s1"))
}

// The ledger connection may find a server between two attempts of another connection (invariant S1).
func TestReconnectingConnectionFollowsTheLedgerConnection(t *testing.T) {
	t.Parallel()
	p := &Pool{}
	var servers []nats.Server
	for _, host := range []string{"s0", "s1", "s2", "s3"} {
		u := &url.URL{Scheme: "nats", Host: host}
		p.given, servers = append(p.given, u.String()), append(servers, nats.Server{URL: u})
	}
	for failed := range 2 * len(servers) {
		l := &link{pool: p, pause: time.Hour}
		p.current = route{url: "nats://s0"}
		for range failed {
			l.chooseServer(servers, nats.ServerInfo{})
		}
		p.current = route{url: "nats://s1"}
		for _, want := range []string{"s1", "s0", "s2", "s3"} {
			if got, pause := l.chooseServer(servers, nats.ServerInfo{}); got.URL.Host != want || pause != 0 {
				t.Errorf("after %d failed attempts, server and pause = %s and %v, want %s at once", failed, got.URL.Host, pause, want)
			}
		}
	}
}

func TestConnectionsStay(t *testing.T) {
	t.Parallel()
	longAgo := time.Now().Add(-time.Hour)
	for name, c := range map[string]struct {
		own, other string
		since      time.Time
		electsOwn  bool // the election ends when the other server is probed
	}{
		"no server reaches the log":           {own: leaderless, other: leaderless, since: longAgo},
		"the other leader has lost a quorum":  {own: leaderless, other: deposed, since: longAgo},
		"the other leader may not notice yet": {own: leaderless, other: healthy},
		"the election ends":                   {own: leaderless, other: healthy, since: longAgo, electsOwn: true},
		"the log has not been created":        {own: missing, other: healthy, since: longAgo},
	} {
		t.Run(name, func(t *testing.T) {
			sites, urls := startSites(t, c.own, c.other)
			if c.electsOwn {
				sites[1].onProbe.Store(new(func() { sites[0].report(healthy) }))
			}
			n := openNode(t, urls)
			n.cfg.timers.silence = 5 * time.Second
			n.check(t.Context(), &watch{since: c.since})
			if n.Moves() != 0 {
				t.Errorf("moves = %d, want 0", n.Moves())
			}
			if got, want := n.IsInDoubt(), c.own != missing; got != want {
				t.Errorf("IsInDoubt() = %t, want %t", got, want)
			}
		})
	}
}

func TestAwaitLog(t *testing.T) {
	t.Parallel()
	for other, want := range map[string]string{healthy: "s1", leaderless: "s0"} {
		_, urls := startSites(t, leaderless, other)
		n := openNode(t, urls)
		n.AwaitLog(t.Context(), 0)
		n.awaitServer(is(want))
	}
}

func TestConnectionsAvoidAServerBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	sites, _ := startSites(t, deposed, healthy)
	var dials atomic.Int64
	balancer := testkit.StartProxyFunc(t, func() string { return sites[(dials.Add(1)-1)%2].Addr().String() }, 0)
	n := openNode(t, "nats://"+balancer.Address)
	n.isClustered = true
	n.run()
	n.awaitServer(is("s1"))
	for range 2 {
		if got := n.dialSend().ConnectedServerName(); got != "s1" {
			t.Errorf("server of a send = %q, want s1", got)
		}
	}
}

// startPair starts a cluster of two servers whose route can be cut. Only s1 has the log.
func startPair(t *testing.T, o *server.Options, opts ...nats.Option) (sites [2]*site, route *testkit.Proxy) {
	port := porttest.Free(t)
	route = testkit.StartProxy(t, fmt.Sprint("127.0.0.1:", port), 0)
	for i := range sites {
		own := o.Clone()
		own.ServerName, own.Cluster = fmt.Sprint("s", i), server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: port, PoolSize: -1}
		if i == 1 {
			own.Cluster.Port, own.Routes = porttest.Free(t), server.RoutesFromStr("nats://"+route.Address)
		}
		sites[i] = &site{NATS: testkit.StartNATS(t, own)}
	}
	sites[1].report(healthy)
	sites[1].playLog(t, opts...)
	eventually(t, "the route", func() bool { return sites[0].NumRoutes() > 0 })
	return sites, route
}

// The isolated server withdraws the address of the other, which it has announced by IP address.
func TestConnectionsMoveToADiscoveredServerWithTLS(t *testing.T) {
	t.Parallel()
	ca, dir := certtest.New(t), t.TempDir()
	ca.Issue(t, dir, "localhost", time.Now().Add(time.Hour))
	files := natsconn.Settings{CA: ca.File, Cert: filepath.Join(dir, "server.pem"), Key: filepath.Join(dir, "server.key")}
	config, err := server.GenTLSConfig(&server.TLSConfigOpts{CertFile: files.Cert, KeyFile: files.Key, CaFile: files.CA, Verify: true})
	if err != nil {
		t.Fatal(err)
	}
	sites, route := startPair(t, &server.Options{TLSConfig: config, TLSVerify: true, TLSTimeout: 60}, files.TLSOption())
	requireName := nats.Secure(&tls.Config{VerifyConnection: func(s tls.ConnectionState) error {
		if s.ServerName != "localhost" {
			return fmt.Errorf("server name = %q, want localhost", s.ServerName)
		}
		return nil
	}})
	n := openNode(t, strings.Replace(sites[0].ClientURL(), "127.0.0.1", "localhost", 1), requireName, files.TLSOption())
	isAnnounced := func() bool { return slices.Contains(n.Ledger().DiscoveredServers(), sites[1].ClientURL()) }
	eventually(t, "the announcement", isAnnounced)
	n.rememberDiscovered()
	route.Cut()
	eventually(t, "the withdrawal", func() bool { return !isAnnounced() })
	n.run()
	n.awaitServer(is("s1"))
	if got := n.dialSend().ConnectedServerName(); got != "s1" {
		t.Errorf("server of a send = %q, want s1", got)
	}
}

func TestCompanionElsewhereMovesOnlyWhenCutOff(t *testing.T) {
	t.Parallel()
	sites, route := startPair(t, &server.Options{})
	var dials atomic.Int64
	balancer := testkit.StartProxyFunc(t, func() string {
		if dials.Add(1) == 2 {
			return sites[0].Addr().String()
		}
		return sites[1].Addr().String()
	}, 0)
	n := openNode(t, "nats://"+balancer.Address)
	eventually(t, "the companion to reach the ledger connection", func() bool { return n.Reaches(t.Context(), n.companion) })
	if !n.regroup(t.Context()) || n.companion.ConnectedServerName() != "s0" {
		t.Fatal("the companion was moved, want it to stay on s0")
	}
	route.Cut()
	n.run()
	n.awaitServer(is("s1"))
}
