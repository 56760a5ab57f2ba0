package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const shopAccount = "SHOP { jetstream: enabled, users: [{user: web, password: web}] }"

// A runningCluster serves another application before the ledger is added. The servers run in this
// process, so that a reload returns its result.
type runningCluster struct {
	*testing.T
	dir     string
	routes  []string
	servers testkit.Cluster
}

func startRunningCluster(t *testing.T) *runningCluster {
	t.Helper()
	c := &runningCluster{T: t, dir: t.TempDir()}
	for range c.servers {
		c.routes = append(c.routes, fmt.Sprint("127.0.0.1:", porttest.Free(t)))
	}
	c.configure("jetstream {\n}", "accounts { "+shopAccount+" }")
	for i := range c.servers {
		c.start(i)
	}
	return c
}

// configure writes the servers' files. The settings must have a jetstream block.
func (c *runningCluster) configure(settings, accounts string) {
	for i, route := range c.routes {
		store := fmt.Sprintf("jetstream {\nstore_dir: %q", filepath.Join(c.dir, fmt.Sprint(i)))
		writeFileInDir(c.T, c.dir, fmt.Sprint(i, ".conf"), fmt.Sprintf(`server_name: s%d
			listen: "127.0.0.1:-1"
			cluster { name: shop, listen: %q, routes: [nats://%s] }
			%s
			%s`, i, route, strings.Join(c.routes, ", nats://"), strings.Replace(settings, "jetstream {", store, 1), accounts+longAuthTimeoutConfig))
	}
}

func (c *runningCluster) start(i int) {
	c.Helper()
	o, err := server.ProcessConfigFile(filepath.Join(c.dir, fmt.Sprint(i, ".conf")))
	if err != nil {
		c.Fatal(err)
	}
	c.servers[i] = testkit.StartNATS(c.T, o)
}

func (c *runningCluster) reload(i, times int) {
	c.Helper()
	for range times {
		if err := c.servers[i].Reload(); err != nil {
			c.Fatal(err)
		}
	}
}

// The manual's steps add a ledger to running servers, and `doctor` names a server whose imports
// are inactive, as they are after one reload before nats-server 2.15.4 (specification section 12).
func TestManualAddsLedgerToRunningServers(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	blocks := extractCodeBlocks(readDocPage(t, "nats-servers.md"), "text")
	block := func(words string) string {
		t.Helper()
		i := slices.IndexFunc(blocks, func(b string) bool { return strings.Contains(b, words) })
		if i < 0 {
			t.Fatalf("the page has no block with %q", words)
		}
		return blocks[i]
	}
	c, x := startRunningCluster(t), &sharedNATSFixture{T: t, dir: filepath.Join(t.TempDir(), "data")}

	settings := strings.ReplaceAll(block("sync_interval"), "…", "")
	c.configure(settings, "accounts { "+shopAccount+" }")
	for i, s := range c.servers {
		if err := s.Reload(); err == nil || !strings.Contains(err.Error(), "Sync") {
			t.Fatalf("reload = %v, want sync_interval to need a restart", err)
		}
		s.Stop()
		c.start(i)
	}
	c.servers.AwaitMetaLeader(3)

	command, file, _ := strings.Cut(block("--accounts-only"), ">")
	accounts := x.runCommand(strings.Fields(command)[1:]...).want(t, 0).out
	writeFileInDir(t, c.dir, strings.TrimSpace(file), accounts)
	c.configure(settings, strings.Replace(block("SHOP { … }"), "SHOP { … }", shopAccount, 1))
	reloads := strings.Count(block("--signal reload"), "--signal reload")
	c.reload(0, reloads)
	c.reload(1, reloads)
	writeFileInDir(t, c.dir, strings.TrimSpace(file), regexp.MustCompile(`(?m)^ *\{service: \{account:.*\n`).ReplaceAllString(accounts, ""))
	c.reload(2, reloads)
	writeFileInDir(t, c.dir, strings.TrimSpace(file), accounts)

	writeFileInDir(t, x.dir, "effectd.yaml", longFailoverTimeoutConfig)
	flags := []string{"--nats", c.servers[0].ClientURL(), "--nkey", x.keyPath("ledger.nk")}
	eventually(t, "init succeeds, as in step 4 of the set-up", func() bool { return x.runCommand(append([]string{"init"}, flags...)...).code == 0 })
	setUpChargeService(t, x.dir)
	node := serve(t, x.dir, flags...)
	x.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	x.charge("first")

	user, err := client.Open(t.Context(), client.Config{URL: c.servers[2].ClientURL(), KeyFile: x.keyPath("producer.nk")})
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	queue := func() error {
		_, err := user.Conn().Request(wire.RequestsSubject("main", "producer"), nil, waitTimeout)
		return err
	}
	if err := queue(); !errors.Is(err, nats.ErrNoResponders) {
		t.Fatalf("queue = %v before the last reload, want no responders", err)
	}
	x.runCommand("doctor").want(t, 1).wantStdout(t, "NATS server s2 do not reach", "once more")
	c.reload(2, 1)
	x.runCommand("doctor").want(t, 0).wantStdout(t, "5 of 5 users")
	if err := queue(); err != nil {
		t.Errorf("queue = %v after the last reload, want a reply", err)
	}

	// The users' access does not depend on the log, so it is also checked while the log has no leader.
	node.signalAndWait(t, syscall.SIGTERM)
	for _, s := range c.servers {
		s.Stop()
	}
	c.start(0)
	doctor := []string{"doctor", "--nats", c.servers[0].ClientURL(), "--nkey", x.keyPath("ledger.nk")}
	x.runCommand(doctor...).wantStdout(t, "5 of 5 users", "the log replicas were not compared")

	// Without a server, doctor names each check that it could not make.
	c.servers[0].Stop()
	x.runCommand(doctor...).wantStdout(t, "not checked: cannot use the NATS server", "not checked: a client cannot tell", "the log replicas were not compared")
}
