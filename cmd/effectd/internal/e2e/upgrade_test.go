package e2e

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A release is a published version of effectd.
type release struct {
	version, commit string
	format          int // the newest log format that it supports
}

var (
	release2  = release{"0.2.0", "8d4fe57", 2}
	release3  = release{"0.3.0", "fa03ee6f", 3}
	release4  = release{"0.4.0", "4694e53b", 4}
	release5  = release{"0.5.0", "1d85ec12", 5}
	release6  = release{"0.6.0", "bd5ffd48", 6}
	release7  = release{"0.7.0", "5af7944c", 7}
	release8  = release{"0.8.0", "f3b64c5a", 8}
	release9  = release{"0.9.0", "ec361f47", 8}
	release10 = release{"0.10.0", "243c1a8f", 8}
)

// extract returns a directory with the release's source, which it reads from the repository's history.
func (r release) extract(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	out, err := exec.Command("sh", "-ec", `git -C "$2" archive "$1" > "$0/source.tar"; tar -x -f "$0/source.tar" -C "$0"`, dir, r.commit, repoDir).CombinedOutput()
	if err != nil {
		t.Skipf("the repository's history lacks version %s: %s", r.version, out)
	}
	return dir
}

// build builds the release, and returns the path of its binary.
func (r release) build(t *testing.T) string {
	t.Helper()
	return testkit.BuildOnce(t, "effectd-"+r.version, func(file string) { testkit.Build(t, r.extract(t)+"/cmd/effectd", file) })
}

const upgradeChargeContract = `
name: charge
version: 1
input: {type: object, required: [account, amount], additionalProperties: false, properties: {account: {type: string}, amount: {type: integer, minimum: 1}}}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
timeout: 20s
adapter: {kind: http, method: POST, url: URL/charges}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
reconcile:
  query: {method: GET, url: "URL/charges?key=${idempotency_key}"}
  rules: [{when: response.status == 200, outcome: succeeded}]
`

// A chargeSubmitter generates load by submitting charges one at a time. It retries each charge
// until the ledger accepts it.
type chargeSubmitter struct {
	*testing.T
	mu       sync.Mutex
	accepted []events.EffectID
	more     chan struct{}
	// phase is odd while a node is being replaced, which is the only time that a request is allowed
	// to fail.
	phase atomic.Int64
}

func (c *chargeSubmitter) submitLoop(ctx context.Context, l *client.Client) {
	// submit slowly, so that the ledger never runs out of effect records
	often := time.NewTicker(20 * time.Millisecond)
	defer often.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		<-often.C
		run, causal := events.RunID("r"), events.CausalID(fmt.Sprint(n))
		for ctx.Err() == nil {
			phase := c.phase.Load()
			within, cancel := context.WithTimeout(ctx, client.Patience)
			e, err := l.Submit(within, wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "charge", Payload: events.Raw(`{"account":"a","amount":1}`),
				SealedContext: wire.SealedContext{RunID: &run, CausalID: &causal}}, Wait: wire.WaitAdmitted, TimeoutMS: 15_000})
			cancel()
			var refusal *wire.Error
			isRefused := errors.As(err, &refusal) && refusal.Code.Status() < 500
			if isRefused || err != nil && ctx.Err() == nil && phase%2 == 0 && phase == c.phase.Load() {
				c.Errorf("request %d: %v", n, err)
				close(c.more)
				return
			}
			if err == nil {
				c.mu.Lock()
				c.accepted = append(c.accepted, e.EffectID)
				c.mu.Unlock()
				select {
				case c.more <- struct{}{}:
				default:
				}
				break
			}
		}
	}
}

// awaitProgress waits until 20 more charges are accepted.
func (c *chargeSubmitter) awaitProgress(when string) {
	c.Helper()
	late := time.After(waitTimeout)
	for range 20 {
		select {
		case _, isBuying := <-c.more:
			if !isBuying {
				c.FailNow()
			}
		case <-late:
			c.Fatalf("no charges are accepted %s", when)
		}
	}
}

// This test checks that no effect is lost or sent twice during a rolling upgrade from the last
// release to the current version. Two nodes that share an external NATS server are upgraded, rolled
// back and upgraded again, one at a time and under load. Finally, the log format is upgraded.
func TestRollingUpgradeFromLastRelease(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	replaceNodes(t, release10.build(t), release10.format)
}

// This test runs the rolling upgrade procedure from the current version to itself, so it also
// runs in a checkout without history.
func TestRollingReplacement(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	replaceNodes(t, testkit.Effectd(t), events.NewestLogFormat)
}

// replaceNodes performs a rolling replacement of nodes that initially run the binary at the path
// `before`, which creates ledgers in the given log format.
func replaceNodes(t *testing.T, before string, format int) {
	requireNATSServer(t)
	service := testkit.StartService(t, nil)

	dirs := [2]string{filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")}
	old := func(args ...string) {
		t.Helper()
		runChildProgram(t, before, args...).want(t, 0)
	}
	// The NATS server does not exist yet, so point the first `init` at a listener that closes every
	// connection. That `init` only needs to generate the keys.
	closing, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for conn, err := closing.Accept(); err == nil; conn, err = closing.Accept() {
			_ = conn.Close()
		}
	}()
	_ = exec.Command(before, "init", "--data", dirs[0], "--nats", "nats://"+closing.Addr().String()).Run()
	_ = closing.Close()
	config := effectd(t, "nats-config", "--data", dirs[0], "--store", t.TempDir()).want(t, 0)
	_, url := startNATS(t, config.out)
	for name, text := range map[string]string{"effectd.yaml": "replicas: 1\n", "operations/charge.yaml": strings.ReplaceAll(upgradeChargeContract, "URL", service.URL)} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dirs[0], name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dirs[0], name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	key := filepath.Join(dirs[0], "keys", "ledger.nk")
	old("init", "--data", dirs[0], "--nats", url)

	var nodes [2]*backgroundCmd
	run := func(i int, program string) {
		t.Helper()
		if nodes[i] != nil {
			if code := nodes[i].signalAndWait(t, syscall.SIGTERM); code != 0 {
				t.Fatalf("node %d: exit code %d\n%s", i, code, nodes[i].errs)
			}
		}
		args := []string{"serve", "--data", dirs[i], "--nats", url, "--nkey", key, "--json", "--console", "off"}
		writeFileInDir(t, dirs[i], "effectd.yaml", fmt.Sprintf("node: node-%d\nreplicas: 1\n", i)+longFailoverTimeoutConfig)
		nodes[i] = startChildProcess(t, exec.Command(program, args...))
		if !strings.Contains(nodes[i].first, `"trusted":true`) {
			t.Fatalf("node %d: %s\n%s", i, nodes[i].first, nodes[i].errs)
		}
	}
	run(0, before)
	old("join", "--data", dirs[1], "--nats", url, "--nkey", key)
	run(1, before)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dirs[0])...) }
	old("task", "open", "shop", "-b", "usd_cents=1000000", "-b", "effects=1000000", "--holder", "main/producer", "--data", dirs[0])

	l, err := client.Dial(url, filepath.Join(dirs[0], "keys", "producer.nk"), "main", "producer")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := &chargeSubmitter{T: t, more: make(chan struct{}, 1)}
	ctx, stopLoad := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.submitLoop(ctx, l) }()
	defer func() { stopLoad(); <-done }()
	c.awaitProgress("with the old version")
	for _, step := range []struct {
		node    int
		program string
		when    string
	}{{1, testkit.Effectd(t), "with one new node"}, {0, testkit.Effectd(t), "with new nodes"}, {0, before, "with one node rolled back"}, {1, before, "with both nodes rolled back"},
		{0, testkit.Effectd(t), "with one new node again"}, {1, testkit.Effectd(t), "with new nodes again"}} {
		c.phase.Add(1)
		run(step.node, step.program)
		c.awaitProgress(step.when)
		c.phase.Add(1)
		c.awaitProgress(step.when)
	}
	if format < events.NewestLogFormat {
		c.phase.Add(1)
		run(1, before)
		do("ledger", "upgrade").want(t, 1).wantStderr(t, "node-1", "older version")
		run(1, testkit.Effectd(t))
		c.awaitProgress("after the refused upgrade")
		c.phase.Add(1)
	}
	operator, err := client.Dial(url, filepath.Join(dirs[0], "keys", "operator.nk"), "main", "operator")
	if err != nil {
		t.Fatal(err)
	}
	defer operator.Close()
	if s, err := operator.Status(t.Context()); err != nil || s.Format != format {
		t.Errorf("before the upgrade: log format = %d (%v), want %d, in which the ledger was created", s.Format, err, format)
	}
	if reply := decodeJSON[wire.UpgradeReply](t, do("ledger", "upgrade", "--json").want(t, 0)); reply.Format != events.NewestLogFormat {
		t.Errorf("upgraded to log format %d", reply.Format)
	}
	c.awaitProgress("in the new format")
	stopLoad()
	<-done

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(slices.Compact(slices.Sorted(slices.Values(c.accepted)))) != len(c.accepted) {
		t.Error("two requests returned the same effect")
	}
	for _, id := range c.accepted {
		e, err := l.Get(t.Context(), wire.GetRequest{EffectID: id, Wait: wire.WaitTerminal, TimeoutMS: 60_000})
		if err != nil {
			t.Fatal(err)
		}
		if n := service.CountKey(string(e.IdempotencyKey)); e.Outcome != events.OutcomeSucceeded || n != 1 {
			t.Errorf("%s: %s, sent %d times", id, e.Outcome, n)
		}
	}
	t.Logf("%d effects", len(c.accepted))
	do("verify").want(t, 0)
}

// If a node's configuration files use a newer format than it supports, the node logs a message
// about them and keeps serving.
func TestNodeToleratesNewerConfigFormat(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	serve(t, dir).signalAndWait(t, syscall.SIGTERM)
	users, err := os.ReadFile(filepath.Join(dir, "users.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"effectd.yaml": "format: 2\nfrobnicate: 1\npermit_ttl: 1m\n", "users.yaml": "format: 2\nonly_on: sundays\n" + string(users)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	node := serve(t, dir)
	effectd(t, "task", "open", "shop", "--data", dir).want(t, 0)
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).wantStderr(t, "users.yaml", "newer version")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	for _, words := range []string{"effectd.yaml", "newer version", "users.yaml"} {
		if !strings.Contains(node.errs.String(), words) {
			t.Errorf("the node's log lacks %q: %s", words, node.errs)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "effectd.yaml"), []byte("format: 1\nfrobnicate: 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, "frobnicate")
}

// appendNewerEntry appends an entry in a future format to the log of a stopped node.
func appendNewerEntry(t *testing.T, dir string) (seq uint64) {
	t.Helper()
	server, err := natsserver.Start(t.Context(), natsserver.Options{StoreDir: filepath.Join(dir, "nats"), MaxStore: 64 << 30, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Shutdown(t.Context()) }()
	conn, err := server.Conn(t.Context(), natsserver.Ledger)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	log, err := eventlog.Attach(t.Context(), js, eventlog.Config{AckWait: waitTimeout})
	if err != nil {
		t.Fatal(err)
	}
	last, err := log.Last(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	end, err := eventlog.Seen(t.Context(), log, last)
	if err != nil {
		t.Fatal(err)
	}
	e := end.Entry
	e.V, e.Seq, e.Prev = events.NewestLogFormat+1, end.Seq+1, end.SHA256
	e.Events = []events.Event{end.Events[0]}
	e.Events[0].ID += "N"
	if err := log.Append(t.Context(), events.Seal(e)); err != nil {
		t.Fatal(err)
	}
	return e.Seq
}

// A log entry that was written by a newer version of effectd is not reported as corruption. The
// node reads the log up to that entry and then becomes read-only, and every command tells the user
// what to do next.
func TestNewerLogFormatIsNotReportedAsCorruption(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerWithCharges(t, 2)
	effectd(t, "export", "--data", dir, "--out", filepath.Join(dir, "before.jsonl")).want(t, 0)
	anchor := readFile(t, filepath.Join(dir, "anchor", "anchor"))
	appendNewerEntry(t, dir)
	says := func(what, text string) {
		t.Helper()
		if !strings.Contains(text, "newer version") || !strings.Contains(text, clierr.StartNewer) {
			t.Errorf("%s does not print the next step: %s", what, text)
		}
		for _, wrong := range []string{"NOT TRUSTED", "untrusted", "not trustworthy", "damage", "recover", "violation"} {
			if strings.Contains(text, wrong) {
				t.Errorf("%s reports damage (%s): %s", what, wrong, text)
			}
		}
	}
	for _, c := range [][]string{{"verify"}, {"replay"}, {"export", "--out", filepath.Join(t.TempDir(), "log.jsonl")}} {
		r := effectd(t, append(c, "--data", dir)...).want(t, int(cli.ExitUnreachable))
		says(c[0], r.out+r.err)
	}
	node := serve(t, dir)
	if !strings.Contains(node.first, `"newer":true`) || !strings.Contains(node.first, `"trusted":false`) {
		t.Error(node.first)
	}
	r := effectd(t, "ledger", "status", "--data", dir).want(t, int(cli.ExitUnreachable))
	says("ledger status", r.out+r.err)
	r = effectd(t, "doctor", "--data", dir).want(t, int(cli.ExitUnreachable))
	if !strings.Contains(r.out, "newer version") || !strings.Contains(r.out, clierr.StartNewer) || strings.Contains(r.out, "NOT TRUSTED") {
		t.Errorf("doctor: %s", r.out)
	}
	r = effectd(t, "list", "--data", dir).want(t, 0)
	if !strings.Contains(r.out, "settled") {
		t.Errorf("the earlier effects are not readable: %s", r.out)
	}
	r = effectd(t, "submit", "--data", dir, "-t", "shop", "-o", "charge", "--run-id", "late", "--causal-id", "1", `{"account":"alice","amount":1}`).want(t, int(cli.ExitUnreachable))
	says("submit", r.out+r.err)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	if now := readFile(t, filepath.Join(dir, "anchor", "anchor")); now != anchor {
		t.Error("a node that could not read the end of the log advanced the anchor")
	}
}

// If a file in the data directory, such as ledger.json, was written by a newer version of effectd,
// it is not reported as corrupt.
func TestNewerFileFormatIsNotReportedAsCorruption(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	file := filepath.Join(dir, "ledger.json")
	text := strings.Replace(readFile(t, file), `"v":1`, `"v":9,"place":"x"`, 1)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"serve", "verify", "doctor"} {
		r := effectd(t, command, "--data", dir)
		if all := r.out + r.err; r.code == 0 || !strings.Contains(all, "newer version") || strings.Contains(all, "effectd init") {
			t.Errorf("%s: exit code %d: %s", command, r.code, all)
		}
	}
}

// The TypeScript and Python clients of the last release pass their own tests against this node.
func TestReleasedClientsWorkWithThisNode(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	clients := filepath.Join(release10.extract(t), "events", "client")
	// One test runs a hint with the placeholder TEXT as its evidence, which `settle` now refuses.
	if name := "python/tests/test_once_node.py"; exists(filepath.Join(clients, name)) {
		const fill = `.replace("OUTCOME", "succeeded")`
		writeFileInDir(t, clients, name, strings.ReplaceAll(readFile(t, filepath.Join(clients, name)), fill, fill+`.replace("TEXT", "dashboard")`))
	}
	t.Run("Python", func(t *testing.T) { runPytestIn(t, filepath.Join(clients, "python"), "client", "tests") })
	t.Run("TypeScript", func(t *testing.T) {
		modules := filepath.Join(filepath.Dir(setUpNodeJSProject(t)), "node_modules")
		if err := os.Symlink(modules, filepath.Join(clients, "node_modules")); err != nil {
			t.Fatal(err)
		}
		runTypeScriptNodeTests(t, filepath.Join(clients, "typescript"))
		runTypeScriptOnceTests(t, filepath.Join(clients, "typescript"))
	})
}

// The command line of the last release, and so its Go client, pays once if it follows this node's
// advice after an approval has expired.
func TestReleasedCommandLineRetriesExpiredApprovalOnce(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	program := release10.build(t)
	dir, service := startAgentLedger(t)
	old := func(args ...string) cmdResult {
		t.Helper()
		return runChildProgram(t, program, append(args, "--data", dir)...)
	}
	pay := func(flags ...string) cmdResult {
		t.Helper()
		return old(slices.Concat([]string{"submit", "--json", "--wait", "none", "-t", "bills", "-o", "charge", "--run-id", "r", "--step", "s",
			`{"account":"acme","amount":1500}`}, flags)...)
	}
	first := decodeJSON[wire.Effect](t, pay("--expires", "5s").want(t, 0))
	old("get", string(first.EffectID), "--wait", "terminal").wantStderr(t, "--retry --run-id r --step s")
	second := decodeJSON[wire.Effect](t, pay("--retry").want(t, 0))
	old("approve", string(second.EffectID), "--yes").want(t, 0)
	old("get", string(second.EffectID), "--wait", "terminal").want(t, 0)
	if x := decodeJSON[wire.Effect](t, pay("--retry").want(t, 0)); x.EffectID != second.EffectID || x.Outcome != events.OutcomeSucceeded {
		t.Errorf("another retry returned effect %s (%s), want %s (succeeded)", x.EffectID, x.Outcome, second.EffectID)
	}
	if n, _ := service.Charges(); n != 1 {
		t.Errorf("%d charges, want 1", n)
	}
}

// The `once` of the last release and the current one share their keys, whichever runs first.
func TestReleasedOnceSharesKeysWithThisVersion(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	programs := []string{release10.build(t), testkit.Effectd(t)}
	dir := newLedgerDir(t)
	writeFileInDir(t, filepath.Join(dir, "operations"), "job.yaml", "name: job\nversion: 1\npayload: plain\nadapter: {kind: caller}\n")
	serve(t, dir)
	effectd(t, "task", "open", "default", "--holder", "producer", "--data", dir).want(t, 0)
	for i, first := range programs {
		for _, c := range []struct{ code, repeatCode, runs int }{{0, 0, 1}, {1, 3, 1}, {7, 7, 2}} {
			key, file := fmt.Sprint(i, "-", c.code), filepath.Join(t.TempDir(), "performed")
			args := []string{"once", "job", key, "--data", dir, "--nothing-done", "7", "--", "sh", "-c", `echo >> "$0"; exit $1`, file, fmt.Sprint(c.code)}
			runChildProgram(t, first, args...).want(t, c.code)
			runChildProgram(t, programs[1-i], args...).want(t, c.repeatCode)
			if got := strings.Count(readFile(t, file), "\n"); got != c.runs {
				t.Errorf("key %s: the program ran %d times, want %d", key, got, c.runs)
			}
		}
	}
}
