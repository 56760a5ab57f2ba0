package embedded_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events/porttest"
	"github.com/effectd/effectd/events/wire"
)

// A cluster consists of three NATS server processes. The routes between the servers pass through
// proxies, so that tests can simulate network partitions.
type cluster struct {
	testing.TB
	members [3]*clusterServer
	proxies [3][3]*tcpProxy // indexed by source, then destination
	keyFile string
}

// A clusterServer is one NATS server in a cluster.
type clusterServer struct {
	config       string
	client, peer int // TCP ports for clients and for other servers
	cmd          *exec.Cmd
	exited       chan struct{}
}

// stockServerBinary returns the path of an unmodified nats-server binary, which it builds on first
// use.
var stockServerBinary = sync.OnceValues(func() (string, error) {
	if err := createBinDir(); err != nil {
		return "", err
	}
	file := filepath.Join(binDir, "nats-server")
	if out, err := exec.Command("go", "build", "-o", file, "github.com/nats-io/nats-server/v2").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build: %w\n%s", err, out)
	}
	return file, nil
})

// newCluster starts a cluster of three servers, and configures them to accept the keys of the
// partially initialized ledger in h. EFFECTD_BENCH_ROUND_TRIP adds a delay between the servers.
// A server without an entry in stores gets a temporary directory.
func newCluster(t testing.TB, h *home.Home, stores [3]string) *cluster {
	t.Helper()
	c := &cluster{TB: t}
	roundTrip, err := time.ParseDuration(cmp.Or(os.Getenv("EFFECTD_BENCH_ROUND_TRIP"), "0"))
	if err != nil {
		t.Fatal(err)
	}
	if c.keyFile, err = h.LedgerKeyFile(); err != nil {
		t.Fatal(err)
	}
	for i := range c.members {
		c.members[i] = &clusterServer{client: porttest.Free(t), peer: porttest.Free(t)}
	}
	// Advertise an unused port through gossip, so that the servers can connect only through the
	// proxies.
	unusedEndpoint := porttest.Free(t)
	for i, m := range c.members {
		var routes []string
		for j, other := range c.members {
			if i != j {
				c.proxies[i][j] = newTCPProxy(t, fmt.Sprintf("127.0.0.1:%d", other.peer), roundTrip/2)
				routes = append(routes, fmt.Sprintf("nats-route://%s", c.proxies[i][j].address()))
			}
		}
		text, err := h.ServerConfig(c.keyFile, cmp.Or(stores[i], t.TempDir()))
		if err != nil {
			t.Fatal(err)
		}
		text += fmt.Sprintf("\nserver_name: s%d\nlisten: \"127.0.0.1:%d\"\ncluster {\n  name: c\n  listen: \"127.0.0.1:%d\"\n  advertise: \"127.0.0.1:%d\"\n  no_advertise: true\n  pool_size: -1\n  routes: [%s]\n}\n",
			i, m.client, m.peer, unusedEndpoint, strings.Join(routes, ", "))
		m.config = filepath.Join(t.TempDir(), "server.conf")
		if err := os.WriteFile(m.config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.start(i)
	}
	t.Cleanup(func() {
		for i := range c.members {
			c.kill(i)
		}
	})
	return c
}

func (c *cluster) start(i int) {
	c.Helper()
	file, err := stockServerBinary()
	if err != nil {
		c.Fatal(err)
	}
	m := c.members[i]
	m.cmd, m.exited = exec.Command(file, "-c", m.config), make(chan struct{})
	if testing.Verbose() {
		m.cmd.Stderr = io.Discard
	}
	if err := m.cmd.Start(); err != nil {
		c.Fatal(err)
	}
	go func() { _ = m.cmd.Wait(); close(m.exited) }()
}

func (c *cluster) kill(i int) {
	_ = c.members[i].cmd.Process.Kill()
	<-c.members[i].exited
}

func (c *cluster) url(i int) string {
	return fmt.Sprintf("nats://127.0.0.1:%d", c.members[i%len(c.members)].client)
}

// awaitRouting waits until every server routes requests to the ledger. A node is ready once its own
// server has its subscriptions, and the other servers learn of them later.
func (c *cluster) awaitRouting(r *fixture) {
	c.Helper()
	for i := range c.members {
		operator := dial(c, c.url(i), r.dir, "operator")
		eventually(c, "a server routes requests to the ledger", func() bool { _, err := operator.Status(c.Context()); return err == nil })
		operator.Close()
	}
}

// urls returns the URLs of all servers, starting with server i.
func (c *cluster) urls(i int) string {
	var urls []string
	for n := range c.members {
		urls = append(urls, c.url(i+n))
	}
	return strings.Join(urls, ",")
}

// partition disconnects server i from the other two.
func (c *cluster) partition(i int) { c.forEachProxy(i, (*tcpProxy).cut) }

// heal ends a partition by reconnecting server i to the other two servers.
func (c *cluster) heal(i int) { c.forEachProxy(i, (*tcpProxy).restore) }

func (c *cluster) forEachProxy(i int, do func(*tcpProxy)) {
	for j := range c.members {
		if i != j {
			do(c.proxies[i][j])
			do(c.proxies[j][i])
		}
	}
}

// connectJetStream connects to JetStream as the ledger's user, preferring server i.
func (c *cluster) connectJetStream(i int) jetstream.JetStream {
	c.Helper()
	return c.dialJetStream(c.urls(i))
}

// connectToOtherServer connects to JetStream through a server other than i.
func (c *cluster) connectToOtherServer(i int) jetstream.JetStream {
	c.Helper()
	return c.dialJetStream(c.url(i + 1))
}

func (c *cluster) dialJetStream(url string) jetstream.JetStream {
	c.Helper()
	keys, err := home.LoadServiceKeys(c.keyFile)
	if err != nil {
		c.Fatal(err)
	}
	conn, err := natsserver.Dial(c.Context(), url, natsserver.Ledger, keys[natsserver.Ledger], newTestLogger())
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	if err != nil {
		c.Fatal(err)
	}
	return js
}

// leader returns the index of the server that is the leader of the log's stream, as reported by the
// servers that are reachable.
func (c *cluster) leader(js jetstream.JetStream) int {
	c.Helper()
	found := -1
	eventually(c, "a leader of the log", func() bool {
		s, err := js.Stream(c.Context(), wire.LogStream)
		if err != nil || s.CachedInfo().Cluster == nil {
			return false
		}
		_, err = fmt.Sscanf(s.CachedInfo().Cluster.Leader, "s%d", &found)
		return err == nil
	})
	return found
}

// awaitServerLoss waits until the other servers notice that server i is gone, which means that they
// do not list it as the leader or as an up-to-date replica of the log's stream.
func (c *cluster) awaitServerLoss(i int) {
	c.Helper()
	js := c.connectToOtherServer(i)
	eventually(c, "the others notice that a server is lost", func() bool {
		s, err := js.Stream(c.Context(), wire.LogStream)
		if err != nil || s.CachedInfo().Cluster == nil || s.CachedInfo().Cluster.Leader == "" {
			return false
		}
		name := fmt.Sprintf("s%d", i)
		return s.CachedInfo().Cluster.Leader != name && !slices.ContainsFunc(s.CachedInfo().Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == name && p.Current })
	})
}

// stepDown makes the stream's leader hand over to another server while appends are in flight.
func (c *cluster) stepDown(js jetstream.JetStream) {
	c.Helper()
	eventually(c, "the log's leader steps down", func() bool {
		answer, err := js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+wire.LogStream, nil, time.Second)
		return err == nil && strings.Contains(string(answer.Data), `"success":true`)
	})
}

// newClusterFixture creates a ledger whose log has three replicas on a new cluster.
func newClusterFixture(t testing.TB, s *fakePaymentService, edits ...string) (*fixture, *cluster) {
	t.Helper()
	return newClusterFixtureInDirs(t, [3]string{}, s, edits...)
}

// newClusterFixtureInDirs is like newClusterFixture, with a store directory for each server.
func newClusterFixtureInDirs(t testing.TB, stores [3]string, s *fakePaymentService, edits ...string) (*fixture, *cluster) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	begin := embedded.InitOptions{Data: dir, NATSURL: "nats://127.0.0.1:1", Logger: newTestLogger()}
	if _, err := embedded.Init(t.Context(), begin); !errors.Is(err, embedded.ErrServer) {
		t.Fatal(err)
	}
	h, err := home.OpenBegun(dir)
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t, h, stores)
	begin.NATSURL, begin.NKeyFile = c.urls(0), c.keyFile
	eventually(t, "init succeeds on the cluster", func() bool {
		_, err = embedded.Init(t.Context(), begin)
		return err == nil
	})
	r := &fixture{TB: t, dir: dir, opts: embedded.Options{Data: dir, NATSURL: c.urls(0), NKeyFile: c.keyFile, Logger: newTestLogger(), ShutdownBudget: 10 * time.Second}}
	r.writeFile("operations/charge.yaml", strings.NewReplacer(append(edits, "URL", s.URL)...).Replace(chargeContract))
	t.Cleanup(r.stop)
	return r, c
}
