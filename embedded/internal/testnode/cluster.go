package testnode

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

// A Cluster consists of three NATS server processes. The routes between the servers pass through
// proxies, so that tests can simulate network partitions.
type Cluster struct {
	testing.TB
	Members [3]*ClusterServer
	proxies [3][3]*testkit.Proxy // indexed by source, then destination
	KeyFile string
}

// A ClusterServer is one NATS server in a cluster.
type ClusterServer struct {
	Config       string
	Client, peer int // TCP ports for clients and for other servers
	Cmd          *exec.Cmd
	exited       chan struct{}
}

// ClusterOptions configures the servers of a [Cluster].
type ClusterOptions struct {
	Stores    [3]string // a server without an entry gets a temporary directory
	Announces bool      // the servers tell their clients about each other
}

// NewCluster starts a cluster of three servers, and configures them to accept the keys of the
// partially initialized ledger in h. EFFECTD_BENCH_ROUND_TRIP adds a delay between the servers.
func NewCluster(t testing.TB, h *home.Home, o ClusterOptions) *Cluster {
	t.Helper()
	c := &Cluster{TB: t}
	roundTrip, err := time.ParseDuration(cmp.Or(os.Getenv("EFFECTD_BENCH_ROUND_TRIP"), "0"))
	Must(t, err)
	if c.KeyFile, err = h.LedgerKeyFile(); err != nil {
		t.Fatal(err)
	}
	for i := range c.Members {
		c.Members[i] = &ClusterServer{Client: porttest.Free(t), peer: porttest.Free(t)}
	}
	// Advertise an unused port through gossip, so that the servers can connect only through the
	// proxies.
	unusedEndpoint := porttest.Free(t)
	for i, m := range c.Members {
		var routes []string
		for j, other := range c.Members {
			if i != j {
				c.proxies[i][j] = testkit.StartProxy(t, fmt.Sprintf("127.0.0.1:%d", other.peer), roundTrip/2)
				routes = append(routes, fmt.Sprintf("nats-route://%s", c.proxies[i][j].Address))
			}
		}
		text, err := h.ServerConfig(c.KeyFile, cmp.Or(o.Stores[i], t.TempDir()))
		Must(t, err)
		text += fmt.Sprintf("\nserver_name: s%d\nlisten: \"127.0.0.1:%d\"\ncluster {\n  name: c\n  listen: \"127.0.0.1:%d\"\n  advertise: \"127.0.0.1:%d\"\n  no_advertise: %t\n  pool_size: -1\n  routes: [%s]\n}\n",
			i, m.Client, m.peer, unusedEndpoint, !o.Announces, strings.Join(routes, ", "))
		m.Config = filepath.Join(t.TempDir(), "server.conf")
		Must(t, os.WriteFile(m.Config, []byte(text), 0o600))
		c.Start(i)
	}
	t.Cleanup(func() {
		for i := range c.Members {
			c.Kill(i)
		}
	})
	return c
}

func (c *Cluster) Start(i int) {
	c.Helper()
	m := c.Members[i]
	m.Cmd, m.exited = exec.Command(testkit.NATSBinary(c), "-c", m.Config), make(chan struct{})
	Must(c, m.Cmd.Start())
	go func() { _ = m.Cmd.Wait(); close(m.exited) }()
}

func (c *Cluster) Kill(i int) {
	_ = c.Members[i].Cmd.Process.Kill()
	<-c.Members[i].exited
}

func (c *Cluster) URL(i int) string {
	return fmt.Sprintf("nats://127.0.0.1:%d", c.Members[i%len(c.Members)].Client)
}

// AwaitRouting waits until every server routes requests to the ledger. A node is ready once its own
// server has its subscriptions, and the other servers learn of them later.
func (c *Cluster) AwaitRouting(r *Fixture) {
	c.Helper()
	for i := range c.Members {
		operator := Dial(c, c.URL(i), r.Dir, "operator")
		Eventually(c, "a server routes requests to the ledger", func() bool { _, err := operator.Status(c.Context()); return err == nil })
		operator.Close()
	}
}

// URLs returns the URLs of all servers, starting with server i.
func (c *Cluster) URLs(i int) string {
	var urls []string
	for n := range c.Members {
		urls = append(urls, c.URL(i+n))
	}
	return strings.Join(urls, ",")
}

// Partition disconnects server i from the other two.
func (c *Cluster) Partition(i int) { c.forEachProxy(i, (*testkit.Proxy).Cut) }

// Silence is like Partition, but drops the traffic without closing the routes. The servers notice
// that only after a minute. It cannot be healed.
func (c *Cluster) Silence(i int) { c.forEachProxy(i, (*testkit.Proxy).Forget) }

// Heal ends a partition by reconnecting server i to the other two servers.
func (c *Cluster) Heal(i int) { c.forEachProxy(i, (*testkit.Proxy).Restore) }

func (c *Cluster) forEachProxy(i int, do func(*testkit.Proxy)) {
	for j := range c.Members {
		if i != j {
			do(c.proxies[i][j])
			do(c.proxies[j][i])
		}
	}
}

// ConnectJetStream connects to JetStream as the ledger's user, preferring server i.
func (c *Cluster) ConnectJetStream(i int) jetstream.JetStream {
	c.Helper()
	return c.DialJetStream(c.URLs(i))
}

func (c *Cluster) DialJetStream(url string) jetstream.JetStream {
	c.Helper()
	return dialAsLedger(c, url, c.KeyFile)
}

// Leader returns the index of the server that is the leader of the log's stream, as reported by the
// servers that are reachable.
func (c *Cluster) Leader(js jetstream.JetStream) int {
	c.Helper()
	found := -1
	Eventually(c, "a leader of the log", func() bool {
		s, err := js.Stream(c.Context(), wire.LogStream)
		if err != nil || s.CachedInfo().Cluster == nil {
			return false
		}
		_, err = fmt.Sscanf(s.CachedInfo().Cluster.Leader, "s%d", &found)
		return err == nil
	})
	return found
}

// AwaitServerLoss waits until the other servers notice that server i is gone, which means that they
// do not list it as the leader or as an up-to-date replica of the log's stream.
func (c *Cluster) AwaitServerLoss(i int) {
	c.Helper()
	js := c.DialJetStream(c.URL(i + 1))
	Eventually(c, "the others notice that a server is lost", func() bool {
		s, err := js.Stream(c.Context(), wire.LogStream)
		if err != nil || s.CachedInfo().Cluster == nil || s.CachedInfo().Cluster.Leader == "" {
			return false
		}
		name := fmt.Sprintf("s%d", i)
		return s.CachedInfo().Cluster.Leader != name && !slices.ContainsFunc(s.CachedInfo().Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == name && p.Current })
	})
}

// StepDown makes the stream's leader hand over to another server while appends are in flight.
func (c *Cluster) StepDown(js jetstream.JetStream) {
	c.Helper()
	Eventually(c, "the log's leader steps down", func() bool {
		answer, err := js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+wire.LogStream, nil, time.Second)
		return err == nil && strings.Contains(string(answer.Data), `"success":true`)
	})
}

// NewClusterFixture creates a ledger whose log has three replicas on a new cluster.
func NewClusterFixture(t testing.TB, s *Service, edits ...string) (*Fixture, *Cluster) {
	t.Helper()
	return NewClusterFixtureWith(t, ClusterOptions{}, s, edits...)
}

// NewClusterFixtureWith is like [NewClusterFixture], with options for the servers.
func NewClusterFixtureWith(t testing.TB, o ClusterOptions, s *Service, edits ...string) (*Fixture, *Cluster) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "data")
	begin := embedded.InitOptions{Data: dir, NATSURL: "nats://127.0.0.1:1", Logger: NewLogger()}
	if _, err := embedded.Init(t.Context(), begin); !errors.Is(err, site.ErrServer) {
		t.Fatal(err)
	}
	h, err := home.OpenBegun(dir)
	Must(t, err)
	c := NewCluster(t, h, o)
	begin.NATSURL, begin.NKeyFile = c.URLs(0), c.KeyFile
	Eventually(t, "init succeeds on the cluster", func() bool {
		_, err = embedded.Init(t.Context(), begin)
		return err == nil
	})
	r := &Fixture{TB: t, Dir: dir, Opts: embedded.Options{Data: dir, NATSURL: c.URLs(0), NKeyFile: c.KeyFile, Logger: NewLogger(), ShutdownBudget: 10 * time.Second}}
	r.WriteFile("operations/charge.yaml", strings.NewReplacer(append(edits, "URL", s.URL)...).Replace(ChargeContract))
	t.Cleanup(r.Stop)
	return r, c
}
