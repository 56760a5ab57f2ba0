package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A runbookCluster is a test cluster of three NATS servers and one effectd node, set up in a
// temporary directory by following the runbook.
type runbookCluster struct {
	*testing.T
	dir, data string
	blocks    []docShellBlock
	servers   [3]*backgroundCmd
	url       string
}

// startRunbookCluster starts the cluster that the runbook describes, and adds the given YAML
// settings to the node's effectd.yaml.
func startRunbookCluster(t *testing.T, settings string) *runbookCluster {
	requireNATSServer(t)
	requireNATSCLI(t)
	port := strconv.Itoa(porttest.Free(t))
	c := &runbookCluster{T: t, dir: t.TempDir(), url: "tls://127.0.0.1:" + port,
		blocks: parseShellBlocks(strings.ReplaceAll(readDocPage(t, "cluster.md"), "4222", port))}
	c.data = filepath.Join(c.dir, "effectd-data")
	c.runBlock("openssl ")
	c.runBlock("effectd nats-config > ")
	editFile(t, filepath.Join(c.data, "effectd.yaml"), func(text string) string {
		return text + longFailoverTimeoutConfig + strings.ReplaceAll(settings, "DIR", c.dir)
	})
	for i := range c.servers {
		c.startServer(i)
	}
	c.runBlock("until effectd init ")
	return c
}

func (c *runbookCluster) runBlock(prefix string) {
	c.Helper()
	for _, b := range c.blocks {
		if strings.HasPrefix(b.text, prefix) {
			docShellBlock{text: b.text}.run(c.T, c.dir)
			return
		}
	}
	c.Fatalf("no block starts with %q", prefix)
}

// blocksForCurrentTest returns the code blocks in the runbook whose `<!-- test: … -->` marker says
// that the current test runs them.
func (c *runbookCluster) blocksForCurrentTest() (own []docShellBlock) {
	for _, b := range c.blocks {
		if mark, ok := strings.CutPrefix(b.mark, "skip "+strings.Split(c.Name(), "/")[0]+" runs it"); ok {
			own = append(own, docShellBlock{mark: strings.TrimPrefix(mark, ": "), text: b.text})
		}
	}
	return own
}

func (c *runbookCluster) startServer(i int) {
	cmd := exec.Command("sh", "-c", `exec "$0" "$@" 2>&1`, requireNATSServer(c.T), "-c", fmt.Sprintf("server-%d.conf", i+1))
	cmd.Dir = c.dir
	c.servers[i] = startAndWaitForOutput(c.T, cmd, "Listening for client connections")
}

func (c *runbookCluster) flags() []string {
	return []string{"--nats", c.url, "--nkey", filepath.Join(c.data, "keys", "ledger.nk")}
}

func (c *runbookCluster) runCommand(args ...string) cmdResult {
	c.Helper()
	return effectd(c.T, append(args, "--data", c.data)...)
}

// submit submits an effect, and repeats the request until the ledger reports that the effect has
// succeeded.
func (c *runbookCluster) submit(operation, causal, payload string) (e wire.Effect) {
	c.Helper()
	// Retry, because the cluster is unavailable while it is electing a leader.
	eventually(c.T, "the effect settles", func() bool {
		r := c.runCommand("submit", "--json", "-t", "shop", "-o", operation, "--run-id", "r", "--causal-id", causal, "--wait", "terminal", payload)
		if r.code == 0 {
			e = decodeJSON[wire.Effect](c.T, r)
		}
		return e.Outcome == events.OutcomeSucceeded
	})
	return e
}

// If one replica of the log has a flipped bit or a truncated block file, effectd reports the damage
// and the ledger keeps working. The commands in the runbook then repair the replica.
func TestRepairReplica(t *testing.T) {
	tiertest.Soak(t)
	for name, damage := range map[string]func(block []byte) []byte{
		"flipped bit": func(block []byte) []byte {
			block[bytes.Index(block, []byte(`"step-3"`))+1] ^= 1
			return block
		},
		"truncated block": func(block []byte) []byte { return block[:len(block)/2] },
	} {
		t.Run(name, func(t *testing.T) {
			c := startRunbookCluster(t, "")
			service := setUpChargeService(t, c.data)
			serve(t, c.data, c.flags()...)
			c.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
			charge := func(n int) { c.submit("charge", fmt.Sprint("step-", n), `{"account":"alice","amount":1}`) }
			for n := range 10 {
				charge(n)
			}
			steps := c.blocksForCurrentTest()
			steps[len(steps)-1].run(t, c.dir) // waits until all servers have caught up
			steps[0].run(t, c.dir)

			c.servers[2].signalAndWait(t, syscall.SIGTERM)
			editFile(t, filepath.Join(c.dir, "streams-3/jetstream/EFFECTD/streams/EFFECTS/msgs/1.blk"), func(text string) string { return string(damage([]byte(text))) })
			charge(10)
			c.startServer(2)
			for _, command := range [][]string{{"doctor"}, {"ledger", "status"}} {
				eventually(t, command[0]+" reports the server", func() bool {
					r := c.runCommand(command...)
					t.Log(r.out)
					return r.code == 1 && strings.Contains(r.out, "the log replica on NATS server s3")
				})
			}
			charge(11)

			for _, step := range steps[1:] {
				step.run(t, c.dir)
			}
			c.runCommand("verify").want(t, 0)
			if n, again := service.Charges(); n != 12 || again != 0 {
				t.Errorf("%d charges, %d sent again, want 12", n, again)
			}
		})
	}
}

// If every server in a cluster loses its store, the log can be restored from a node's backup. This
// works even if the backup directory was missing for a while.
func TestRestoreToCluster(t *testing.T) {
	tiertest.Soak(t)
	for _, loss := range []string{"stores", "stores and data directory"} {
		t.Run(loss, func(t *testing.T) {
			c := startRunbookCluster(t, "backup: DIR/backup\nbackup_every: 50ms\n")
			writeFileInDir(t, c.data, "operations/hush.yaml", strings.ReplaceAll(secretNoteContract, "ROOT", t.TempDir()))
			node, backup := serve(t, c.data, c.flags()...), filepath.Join(c.dir, "backup")
			c.runCommand("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			payload := func(n int) string { return fmt.Sprintf(`{"name":"n%d","text":"b"}`, n) }
			prepare := func(n int) {
				c.runCommand("prepare", "-t", "shop", "-o", "hush", "--run-id", "r", "--causal-id", strconv.Itoa(n), payload(n)).want(t, 0)
				if n == 2 {
					return // the backup's directory is away, and the node does not recreate it
				}
				eventually(t, "the backup has all payloads", func() bool {
					text, _ := os.ReadFile(filepath.Join(backup, "payloads.jsonl"))
					return bytes.Count(text, []byte("\n")) == n
				})
			}
			prepare(1)
			check(os.Rename(backup, backup+".away"))
			prepare(2)
			eventually(t, "the directory returns", func() bool { return os.RemoveAll(backup) == nil && os.Rename(backup+".away", backup) == nil })
			prepare(3)
			node.signalAndWait(t, syscall.SIGTERM)

			for i, s := range c.servers {
				s.signalAndWait(t, syscall.SIGTERM)
				check(os.RemoveAll(filepath.Join(c.dir, fmt.Sprint("streams-", i+1))))
			}
			for i := range c.servers {
				c.startServer(i)
			}
			eventually(t, "the cluster has formed", func() bool {
				return strings.Contains(c.runCommand(append([]string{"recover"}, c.flags()...)...).err, "add --export")
			})
			steps := c.blocksForCurrentTest()
			if loss != "stores" {
				check(os.Rename(c.data, c.data+".lost"))
				check(os.Mkdir(c.data, 0o700))
				for _, name := range []string{"keys", "users.yaml", "policy.cedar", "operations", "effectd.yaml"} {
					check(os.Rename(filepath.Join(c.data+".lost", name), filepath.Join(c.data, name)))
				}
				steps[0].text = strings.TrimSpace(steps[0].text) + " --accept-loss"
			}
			for _, step := range steps {
				step.run(t, c.dir)
			}
			if loss != "stores" {
				c.runCommand("ledger", "confirm-place", "--allow", "hush").want(t, 0)
				awaitLeader(t, "--data", c.data)
			}
			if s := decodeJSON[wire.UsageReply](t, c.runCommand("ledger", "usage", "--json").want(t, 0)); s.Payloads.Count != 3 {
				t.Errorf("payloads: %+v", s.Payloads)
			}
			if loss == "stores" {
				c.submit("hush", "2", payload(2))
			}
			c.submit("hush", "4", payload(4))
			c.runCommand("verify").want(t, 0)
		})
	}
}

// `recover` can restore an export to an external NATS server. If the export is incomplete, the
// command leaves the server unchanged, and its hint suggests only the options that apply to the
// failure.
func TestRecoverToServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig)
	export := filepath.Join(t.TempDir(), "log.jsonl")
	do("export", "--out", export).want(t, 0)
	whole, err := os.ReadFile(export)
	if err != nil {
		t.Fatal(err)
	}
	_, url := startNATS(t, do("nats-config", "--store", t.TempDir()).want(t, 0).out)
	server := []string{"--nats", url, "--nkey", filepath.Join(dir, "keys", "ledger.nk")}
	restore := func(args ...string) cmdResult {
		t.Helper()
		return do(append(append([]string{"recover"}, server...), args...)...)
	}

	first, _, _ := strings.Cut(string(whole), "\n")
	restore("--export", writeTempFile(t, "short", first+"\n")).want(t, 4).wantStderr(t, "nothing was changed", "--accept-loss")
	if r := restore("--accept-loss").want(t, 4).wantStderr(t, "is missing", "add --export"); strings.Contains(r.err, "--accept-loss") {
		t.Error(r.err)
	}
	restore("--export", export).want(t, 0)
	if r := restore("--export", export); !strings.Contains(r.err, "already has") || strings.Contains(r.err, "--accept-loss") {
		t.Errorf("a repeated restore: %s", r.err)
	}
	serve(t, dir, server...)
	do("task", "open", "shop", "--holder", "main/producer").want(t, 0)
	do("verify").want(t, 0)
}

// `init` and `doctor` report each NATS account limit that is too low.
func TestAccountLimits(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	do("init", "--nats", "nats://127.0.0.1:1").want(t, 1)
	writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig)
	limited := func(limits string) string {
		_, url := startNATS(t, strings.Replace(do("nats-config", "--store", t.TempDir()).want(t, 0).out, "jetstream: enabled", "jetstream: {"+limits+"}", 1))
		return url
	}
	do("init", "--nats", limited("max_file: 3GB, max_streams: 4, max_ack_pending: 100")).want(t, 1).
		wantStderr(t, "max_file", "max_streams is 4, but the ledger needs 7", "max_ack_pending is 100, but the ledger needs 1024")
	url := limited("max_file: 4GB, max_streams: 7, max_ack_pending: 1024")
	do("init", "--nats", url).want(t, 0)
	do("doctor", "--nats", url).want(t, 0)
	writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig+"feed_bytes: 2GiB\n")
	if r := do("doctor", "--nats", url).want(t, 1); !strings.Contains(r.out, "max_file") {
		t.Error(r.out)
	}
}

// Paying with approval, publishing the feed and sending notifications all work on the oldest
// supported versions of nats-server. The test downloads those versions from the Go module proxy and
// builds them.
func TestOldestSupportedNATSServer(t *testing.T) {
	tiertest.Soak(t)
	for _, version := range []string{"2.11.0", "2.12.7"} {
		t.Run(version, func(t *testing.T) {
			bin, dir := t.TempDir(), filepath.Join(t.TempDir(), "data")
			install := exec.Command("go", "install", "-gcflags=github.com/nats-io/nats-server/...=-l -N -dwarf=false", "github.com/nats-io/nats-server/v2@v"+version)
			install.Env = append(os.Environ(), "GOBIN="+bin)
			if out, err := install.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			var notified atomic.Bool
			receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				if body, _ := io.ReadAll(r.Body); bytes.Contains(body, []byte("charge")) {
					notified.Store(true)
				}
			}))
			t.Cleanup(receiver.Close)
			do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
			url := "nats://127.0.0.1:" + strconv.Itoa(porttest.Free(t))
			monitoring := "http://127.0.0.1:" + strconv.Itoa(porttest.Free(t))
			do("init", "--nats", url).want(t, 1)
			writeFileInDir(t, dir, "effectd.yaml", singleReplicaConfig+"notify: {url: "+receiver.URL+"}\n")
			config := writeTempFile(t, "server.conf", do("nats-config", "--store", t.TempDir()).want(t, 0).out+"listen: "+strings.TrimPrefix(url, "nats://")+
				"\nhttp: "+strings.TrimPrefix(monitoring, "http://")+"\n")
			startAndWaitForOutput(t, exec.Command("sh", "-c", `exec "$0" "$@" 2>&1`, filepath.Join(bin, "nats-server"), "-c", config), "Server is ready")
			do("init", "--nats", url).want(t, 0)
			setUpChargeService(t, dir)
			editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string {
				return text + `
permit (principal in Role::"producer", action == Action::"request_approval", resource);
@id("looked-at") forbid (principal, action == Action::"commit", resource);`
			})
			node := serve(t, dir, "--nats", url, "--nkey", filepath.Join(dir, "keys", "ledger.nk"))
			status := func() wire.Status { return decodeJSON[wire.Status](t, do("ledger", "status", "--json")) }
			fed := func() bool { s := status(); return s.Feed.Behind == 0 && s.Feed.Reason == "" }
			eventually(t, "the feed has caught up", fed)
			do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
			eventually(t, "the notifier follows the feed", func() bool {
				report, err := http.Get(monitoring + "/jsz?consumers=true")
				if err != nil {
					return false
				}
				defer report.Body.Close()
				body, _ := io.ReadAll(report.Body)
				return bytes.Contains(body, []byte(`"name": "notify"`))
			})
			do("submit", "--queue", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", "c", `{"account":"alice","amount":5}`).want(t, 0)
			eventually(t, "the approver is notified", notified.Load)
			id := string(decodeJSON[wire.Effect](t, do("get", "--json", "--run-id", "r", "--causal-id", "c").want(t, 0)).EffectID)
			do("approve", "--yes", id).want(t, 0)
			if e := decodeJSON[wire.Effect](t, do("get", "--json", id, "--wait", "terminal").want(t, 0)); e.Outcome != events.OutcomeSucceeded {
				t.Errorf("%+v", e)
			}
			eventually(t, "the feed has every event", fed)
			do("verify").want(t, 0)
			do("doctor").want(t, 0)
			if log := fmt.Sprint(node.errs); strings.Contains(log, "level=ERROR") {
				t.Error(log)
			}
		})
	}
}

// replicasAgreeOnCreation fails if another leader of the log's stream reports another creation time, as it does after
// a restore with several replicas. A node would then take the stream for a replacement.
const replicasAgreeOnCreation = `
info() { nats $cluster $key stream info EFFECTS --json; }
until info | jq -e '[.cluster.replicas[]? | select(.current)] | length == 2'; do sleep 0.2; done
created=$(info | jq -e .created)
nats $cluster $key stream cluster step-down EFFECTS --force
test "$(info | jq -e .created)" = "$created"
`

// The runbook's commands migrate an existing ledger from the embedded server to a cluster without
// repeating any effect.
func TestMigrateToCluster(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSServer(t)
	requireNATSCLI(t)
	page := readDocPage(t, "cluster.md") + readDocPage(t, "nats-servers.md")
	dir := t.TempDir()
	data := filepath.Join(dir, "effectd-data")
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", data)...) }
	do("init").want(t, 0)
	editFile(t, filepath.Join(data, "effectd.yaml"), func(text string) string { return text + longFailoverTimeoutConfig })
	service := setUpChargeService(t, data)
	node := serve(t, data)
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	paid := func(causal string) wire.Effect {
		t.Helper()
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", causal, "--wait", "terminal", "--timeout", "20s",
			`{"account":"alice","amount":10}`).want(t, 0))
	}
	before := paid("1")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}

	var cluster []docShellBlock
	for _, b := range parseShellBlocks(strings.ReplaceAll(page, "4222", strconv.Itoa(porttest.Free(t)))) {
		mark, ours := strings.CutPrefix(b.mark, "skip TestMigrateToCluster runs it")
		switch {
		case strings.HasPrefix(b.text, "effectd nats-config > "):
			// The page asks for this setting in its text.
			b.text = strings.Replace(b.text, "cluster {\n", "cluster {\n  pool_size: -1\n", 1)
			cluster = append(cluster, b)
		case strings.HasPrefix(b.text, "openssl req "), strings.HasPrefix(b.text, "nats-server -c server-"):
			cluster = append(cluster, b)
		case ours:
			// Start the cluster first, because this step needs its servers to be running.
			if strings.HasPrefix(b.text, "key=") {
				for _, s := range cluster {
					s.run(t, dir)
				}
				b.text += replicasAgreeOnCreation
			}
			docShellBlock{mark: strings.TrimPrefix(mark, ": "), text: b.text}.run(t, dir)
		}
	}
	if len(cluster) != 5 {
		t.Fatalf("the page has %d blocks that set up the servers, want 5", len(cluster))
	}
	if again := paid("1"); !again.Repeat || again.EffectID != before.EffectID {
		t.Errorf("%+v", again)
	}
	paid("2")
	if n, again := service.Charges(); n != 2 || again != 0 {
		t.Errorf("%d charges, %d sent again, want 2", n, again)
	}
}
