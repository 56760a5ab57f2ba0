package e2e

import (
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An oldCluster is a ledger in log format 5 on an external server, whose only node runs the last release.
// The service answers the steps "slow" and "hanging" only when told to.
type oldCluster struct {
	*testing.T
	program, dir, config, url string
	server, node              *backgroundCmd
	service                   *testkit.Service
	answerSlow                chan struct{}
	switchedTo                int // the log format after the switch
}

func startOldCluster(t *testing.T) *oldCluster {
	c := &oldCluster{T: t, program: release10.build(t), dir: filepath.Join(unpackFixture(t, "format5.tgz"), "ledger"), answerSlow: make(chan struct{}),
		switchedTo: events.NewestLogFormat}
	c.service = testkit.StartService(t, func(_ http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/slow":
			select {
			case <-c.answerSlow:
			case <-t.Context().Done():
			}
		case "/hanging":
			<-t.Context().Done()
		}
	})
	writeNewWorkOperation(t, c.dir, c.service)
	writeFileInDir(t, c.dir, "effectd.yaml", "place: fixture\nnode: old\nreplicas: 1\n")
	c.config = c.runOld("nats-config", "--store", filepath.Join(c.dir, "nats")).out
	c.server, c.url = startNATS(t, c.config)
	c.node = c.serve(c.program, c.dir).wantReady(t)
	c.runOld(openNewWorkTask...)
	return c
}

func (c *oldCluster) serverFlags() []string {
	return []string{"--nats", c.url, "--nkey", filepath.Join(c.dir, "keys", "ledger.nk")}
}

func (c *oldCluster) serve(program, dir string) *backgroundCmd {
	args := []string{"serve", "--json", "--data", dir, "--console", "off", "--metrics", "127.0.0.1:0"}
	return startChildProcess(c.T, exec.Command(program, append(args, c.serverFlags()...)...))
}

func (c *oldCluster) runOld(args ...string) cmdResult {
	c.Helper()
	return runChildProgram(c.T, c.program, append(args, "--data", c.dir)...).want(c.T, 0)
}

// begin submits a step to the old node, and waits until the service has it.
func (c *oldCluster) begin(step string) wire.Effect {
	c.Helper()
	x := decodeJSON[wire.Effect](c.T, c.runOld(submitNewWork(step, wire.WaitAdmitted)...))
	eventually(c.T, "the service has the step "+step, func() bool { return c.service.CountPath("/"+step) > 0 })
	return x
}

// wantOutcomes repeats each step through the node in dir, and checks that it was sent once.
func (c *oldCluster) wantOutcomes(dir string, want map[string]wire.State) {
	c.Helper()
	for step, state := range want {
		x := decodeJSON[wire.Effect](c.T, effectd(c.T, append(submitNewWork(step, wire.WaitTerminal), "--data", dir)...))
		if n := c.service.CountPath("/" + step); x.State != state || n != 1 {
			c.Errorf("step %s is %s and was sent %d times, want %s and once", step, x.State, n, state)
		}
	}
	if got := decodeJSON[wire.Status](c.T, effectd(c.T, "ledger", "status", "--json", "--data", dir)).Format; got != c.switchedTo {
		c.Errorf("log format = %d, want %d", got, c.switchedTo)
	}
	effectd(c.T, "verify", "--data", dir).want(c.T, 0)
}

func isNodeReady(t *testing.T, r embedded.Ready) bool {
	t.Helper()
	response, err := http.Get(strings.TrimSuffix(r.MetricsURL, "/metrics") + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// A new node writes nothing to an old log while an older node runs, and reports two remedies. It
// becomes ready after either.
func TestNewNodeWaitsBesideOlderNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for way, proceed := range map[string]func(*oldCluster){
		"the older node stops": func(c *oldCluster) { stopNode(c.T, c.node) },
		"the older node upgrades": func(c *oldCluster) {
			c.runOld("ledger", "upgrade")
			c.switchedTo = release10.format
		},
	} {
		t.Run(way, func(t *testing.T) {
			c, dir := startOldCluster(t), filepath.Join(t.TempDir(), "new")
			effectd(t, append([]string{"join", "--data", dir}, c.serverFlags()...)...).want(t, 0)
			for _, user := range []string{"operator", "producer", "auditor"} {
				copyUserKey(t, c.dir, dir, user)
			}
			before := lastEntry(t, c.dir)

			ready := parseReadyLine(t, c.serve(testkit.Effectd(t), dir))
			if ready.Trusted || ready.Cause != wire.CauseOlder || isNodeReady(t, ready) {
				t.Fatalf("the new node reports %+v, want it unready with the cause %s", ready, wire.CauseOlder)
			}
			effectd(t, "policy", "fetch", "--data", dir).want(t, 0)
			advice := []string{"(old-", "format 5", "stop all nodes", "effectd ledger upgrade", "0.8.0 to 0.10.0"}
			cmdResult{out: ready.Reason}.wantStdout(t, advice...)
			effectd(t, "doctor", "--data", dir).want(t, 4).wantStdout(t, advice...)
			effectd(t, "ledger", "status", "--data", dir).wantStdout(t, advice...)
			if after := lastEntry(t, c.dir); after.Seq != before.Seq {
				t.Errorf("the log ends at entry %d, want %d as before the new node started", after.Seq, before.Seq)
			}

			// The older node still takes work, but no correction that its log would not enforce.
			c.runOld(submitNewWork("before", wire.WaitTerminal)...)
			effectd(t, append(submitNewWork("before", wire.WaitNone), "--replace", "--data", dir)...).want(t, 1).wantStderr(t, "format 5", "nothing was changed")
			if got := lastEntry(t, c.dir).V; got != 5 {
				t.Errorf("log format while the new node waits = %d, want 5", got)
			}

			proceed(c)
			eventually(t, "the new node is a ready member", func() bool {
				var s wire.Status
				if r := effectd(t, "ledger", "status", "--json", "--data", dir); strings.Contains(r.out, `"nodes"`) {
					s = decodeJSON[wire.Status](t, r)
				}
				return slices.ContainsFunc(s.Nodes, func(n wire.NodeStatus) bool { return !strings.HasPrefix(n.Node, "old-") && n.Ready })
			})
			c.wantOutcomes(dir, map[string]wire.State{"before": wire.StateSettled, "after": wire.StateSettled})
		})
	}
}

// The switch keeps a result that the older version could only spool, and does not repeat a send that was
// in flight.
func TestSwitchKeepsWorkOfKilledOlderNode(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	c := startOldCluster(t)
	c.begin("hanging")
	c.begin("slow")
	c.server.signalAndWait(t, syscall.SIGTERM)
	close(c.answerSlow)
	// A record is in the file before its header makes it count.
	eventually(t, "the spool has the result", func() bool {
		copied, err := spool.Open(vfs.Default, copyDirWithCp(t, filepath.Join(c.dir, "spool")), 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		defer copied.Close()
		records, _, _ := copied.All()
		return len(records) == 1
	})
	c.node.signalAndWait(t, syscall.SIGKILL)

	_, c.url = startNATS(t, c.config)
	c.serve(testkit.Effectd(t), c.dir).wantReady(t)
	c.wantOutcomes(c.dir, map[string]wire.State{"slow": wire.StateSettled, "hanging": wire.StateUnknown, "after": wire.StateSettled})
}
