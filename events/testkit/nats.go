package testkit

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit/porttest"
)

// startTimeout only ends a test that hangs.
const startTimeout = 5 * time.Minute

// NATS is a real NATS server in this process.
type NATS struct {
	*server.Server
	Options *server.Options // for the next Restart
	t       testing.TB
}

// StartNATS starts a server without logging or signal handlers, and waits until it is ready. Unless o
// sets a port, each start picks a random one.
func StartNATS(t testing.TB, o *server.Options) *NATS {
	t.Helper()
	o.Host, o.Port, o.NoLog, o.NoSigs = "127.0.0.1", cmp.Or(o.Port, server.RANDOM_PORT), true, true
	n := &NATS{Options: o, t: t}
	t.Cleanup(n.Stop)
	n.Restart()
	return n
}

// Stop shuts the server down, if it is running, and waits until it has stopped.
func (n *NATS) Stop() {
	if n.Server != nil {
		n.Shutdown()
		n.WaitForShutdown()
	}
}

// Restart replaces the running or stopped server with a new one, and waits until that is ready.
func (n *NATS) Restart() {
	n.t.Helper()
	n.Stop()
	s, err := server.NewServer(n.Options.Clone())
	if err != nil {
		n.t.Fatal(err)
	}
	n.Server = s
	s.Start()
	if !s.ReadyForConnections(startTimeout) {
		n.t.Fatalf("the NATS server is not ready after %v", startTimeout)
	}
}

// Connect opens a connection until the test ends. It uses TCP unless DontListen is set.
func (n *NATS) Connect(options ...nats.Option) *nats.Conn {
	n.t.Helper()
	url, defaults := n.ClientURL(), []nats.Option{nats.Timeout(time.Minute)}
	if n.Options.DontListen {
		url, defaults = "", append(defaults, nats.InProcessServer(n.Server))
	}
	conn, err := nats.Connect(url, append(defaults, options...)...)
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(conn.Close)
	return conn
}

// ConnectJetStream returns a JetStream client on a new connection.
func (n *NATS) ConnectJetStream(options ...jetstream.JetStreamOpt) jetstream.JetStream {
	n.t.Helper()
	js, err := jetstream.New(n.Connect(), options...)
	if err != nil {
		n.t.Fatal(err)
	}
	return js
}

// A Cluster is three NATS servers with JetStream.
type Cluster [3]*NATS

// StartCluster starts servers with copies of o, and waits until they can create replicated streams.
// Each keeps its name, ports and store across restarts.
func StartCluster(t testing.TB, o *server.Options) (c Cluster) {
	t.Helper()
	var ports [len(c)]int
	var routes []string
	for i := range ports {
		ports[i] = porttest.Free(t)
		routes = append(routes, fmt.Sprint("nats://127.0.0.1:", ports[i]))
	}
	for i, port := range ports {
		own := o.Clone()
		own.ServerName, own.Port, own.JetStream, own.StoreDir = fmt.Sprint("s", i), porttest.Free(t), true, t.TempDir()
		own.Cluster = server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: port}
		own.Routes = server.RoutesFromStr(strings.Join(routes, ","))
		c[i] = StartNATS(t, own)
	}
	c.AwaitMetaLeader(len(c))
	return c
}

// AwaitMetaLeader waits for a meta leader that has at least that many peers, including itself.
func (c Cluster) AwaitMetaLeader(peers int) {
	t := c[0].t
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), startTimeout)
	defer cancel()
	isLeader := func(n *NATS) bool {
		return n.Running() && n.JetStreamIsLeader() && len(n.JetStreamClusterPeers()) >= peers
	}
	for !slices.ContainsFunc(c[:], isLeader) {
		if ctx.Err() != nil {
			t.Fatalf("timed out, want a meta leader with %d peers", peers)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// URLs returns the client URLs of all servers, separated by commas.
func (c Cluster) URLs() string {
	var urls []string
	for _, n := range c {
		urls = append(urls, n.ClientURL())
	}
	return strings.Join(urls, ",")
}
