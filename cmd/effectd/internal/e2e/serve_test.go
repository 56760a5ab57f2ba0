package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/certtest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const grantedMember = `"granted":true`

// wantBegin begins a new key as a library would, and checks the reply.
func wantBegin(t *testing.T, data, name, want string) {
	t.Helper()
	node, err := nodefile.Read(data)
	if err != nil {
		t.Error(err)
		return
	}
	key := rand.Text()
	body := fmt.Sprintf(`{"operation":%q,"key":%q,"payload":{"cents":5},"claim":%q}`, name, key, events.DigestBytes([]byte(key)))
	r, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, node.APIURL+"/v1/effect.begin", strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(readFile(t, filepath.Join(data, "token"))))
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Error(err)
		return
	}
	defer response.Body.Close()
	if reply, _ := io.ReadAll(response.Body); !strings.Contains(string(reply), want) {
		t.Errorf("begin %s = %s, want %s", name, reply, want)
	}
}

func TestDevFollowsAProjectIntoProduction(t *testing.T) {
	t.Parallel()
	project := invocation{dir: t.TempDir()}
	below, data := invocation{dir: filepath.Join(project.dir, "src")}, filepath.Join(project.dir, cli.DefaultDataDir)
	operations := filepath.Join(data, "operations")
	node := project.start(t, "dev", "--console", "127.0.0.1:0")
	below.run(t, "dev", "--console", "127.0.0.1:0").wantStderr(t, "another effectd process")

	var calls sync.WaitGroup
	for range 4 {
		calls.Go(func() { wantBegin(t, data, "refund", grantedMember) })
	}
	calls.Wait()

	// Invariant V4: an edit applies to the very next call, and so does undoing it.
	draft := readFile(t, filepath.Join(operations, "refund.yaml"))
	withCost := draft + "cost: {usd_cents: payload.cents}\n"
	writeFileInDir(t, operations, "refund.yaml", withCost)
	wantBegin(t, data, "refund", "effectd task amend default --budget usd_cents=5")
	writeFileInDir(t, operations, "refund.yaml", draft)
	wantBegin(t, data, "refund", grantedMember)

	// Invariant V2, across a restart with a token that does not work.
	node.signalAndWait(t, syscall.SIGTERM)
	writeFileInDir(t, operations, "mine.yaml", "name: pay\nversion: [\n")
	writeFileInDir(t, data, "token", "stale\n")
	node = below.start(t, "dev", "--console", "127.0.0.1:0")
	wantBegin(t, data, "pay", "mine.yaml")
	wantBegin(t, data, "mail", grantedMember)

	node.signalAndWait(t, syscall.SIGTERM)
	if err := os.Remove(filepath.Join(operations, "mine.yaml")); err != nil {
		t.Fatal(err)
	}
	below.start(t, "serve", "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0")
	wantBegin(t, data, "refund", grantedMember)
	wantBegin(t, data, "pay", "adapter: {kind: caller}")
	below.run(t, "list").want(t, 0).wantStdout(t, "mail")
}

func TestStoppedNodeKeepsItsConfigInHints(t *testing.T) {
	t.Parallel()
	data, config := filepath.Join(t.TempDir(), "ledger"), t.TempDir()
	writeFileInDir(t, config, "policy.cedar", readFile(t, filepath.Join(newLedgerDir(t), "policy.cedar")))
	invocation{}.start(t, "serve", "--data", data, "--config", config, "--bootstrap=create", "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0").
		signalAndWait(t, syscall.SIGTERM)
	effectd(t, "list", "--data", data).wantStderr(t, "--config "+config)
	effectd(t, "doctor", "--data", data).want(t, 0).wantStdout(t, "--config "+config)
}

func TestTemporaryDevLeavesNothing(t *testing.T) {
	t.Parallel()
	named := filepath.Join(t.TempDir(), "named")
	node := invocation{env: map[string]string{"EFFECTD_DATA": named}}.start(t, "dev", "--temporary", "--json")
	ready := decodeJSON[map[string]any](t, cmdResult{out: node.first + "\n"})
	remote := invocation{env: map[string]string{"EFFECTD_URL": ready["api_url"].(string), "EFFECTD_TOKEN": ready["token"].(string)}}
	remote.run(t, "task", "get", "default", "--json").want(t, 0).wantStdout(t, "1000000000")
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code = %d, want 0\n%s", code, node.errs)
	}
	for _, dir := range []string{named, ready["data"].(string)} {
		if exists(dir) {
			t.Errorf("%s exists, want no ledger to remain", dir)
		}
	}
}

// parseLogRecords parses log output in JSON format. It fails the test if any line is not a valid
// log record.
func parseLogRecords(t *testing.T, log string) (records []map[string]any) {
	t.Helper()
	for line := range strings.Lines(log) {
		var r map[string]any
		if err := json.Unmarshal([]byte(line), &r); err != nil || r["time"] == nil || r["level"] == nil || r["msg"] == nil {
			t.Fatalf("not a log record (%v): %s", err, line)
		}
		records = append(records, r)
	}
	if len(records) == 0 {
		t.Fatal("the log is empty")
	}
	return records
}

// With --log-format json, every line on standard error is a JSON record, even for a fatal error.
func TestJSONLogFormatAppliesToEveryLine(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	node := serve(t, dir, "--log-format", "json", "-v")
	second := effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0", "--log-format", "json").want(t, 1)
	records := parseLogRecords(t, second.err)
	if last := records[len(records)-1]; last["level"] != "ERROR" || last["exit_code"] != 1.0 || last["next"] == nil {
		t.Errorf("last record: %v", last)
	}
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	parseLogRecords(t, node.errs.String())
	effectd(t, "serve", "--data", dir, "--log-format", "xml").want(t, 2).wantStderr(t, "json")
}

// A notifySocket receives a service's sd_notify messages, as systemd does.
type notifySocket struct{ socket *net.UnixConn }

func newNotifySocket(t *testing.T) (notifySocket, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	return notifySocket{socket}, path
}

// waitForMessage waits for a message that contains the given line, and returns the whole message.
func (n notifySocket) waitForMessage(t *testing.T, line string) string {
	t.Helper()
	if err := n.socket.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	for buffer := make([]byte, 4096); ; {
		size, err := n.socket.Read(buffer)
		if err != nil {
			t.Fatalf("no %s: %v", line, err)
		}
		if text := string(buffer[:size]); strings.Contains("\n"+text+"\n", "\n"+line+"\n") {
			return text
		}
	}
}

// A blockingService is a fake payment service that holds back all of its responses until its `open`
// channel is closed.
type blockingService struct {
	*testkit.Service
	open chan struct{}
	keys chan string // receives the idempotency key of each request
}

func newBlockingService(t *testing.T, token string) *blockingService {
	s := &blockingService{open: make(chan struct{}), keys: make(chan string, 100)}
	s.Service = testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		s.keys <- r.Header.Get("Idempotency-Key")
		<-s.open
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, `{"id": "ch_1", "amount": 1}`)
	})
	return s
}

// The node tells the service manager when it is ready, that it is still alive, and when it is
// shutting down. If it is shut down under load, it first completes the sends that are in flight, so
// no effect is lost or sent twice. The test also covers reading the payment service's token from a
// systemd credential.
func TestGracefulShutdownUnderLoad(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, credentials := newLedgerDir(t), t.TempDir()
	service := newBlockingService(t, "a credential")
	writeFileInDir(t, dir, "operations/charge.yaml", payments.Contract(service.URL))
	writeFileInDir(t, credentials, payments.Token, "a credential\n")
	manager, socket := newNotifySocket(t)
	serving := func() *exec.Cmd {
		cmd := exec.Command(testkit.Effectd(t), "serve", "--data", dir, "--listen", "127.0.0.1:0")
		cmd.Env = append(os.Environ(), "CREDENTIALS_DIRECTORY="+credentials, "NOTIFY_SOCKET="+socket, "WATCHDOG_USEC=400000")
		return cmd
	}
	node := startChildProcess(t, serving())
	if said := manager.waitForMessage(t, "READY=1"); !strings.Contains(said, "\nSTATUS="+node.first) {
		t.Errorf("%q, and on standard output %q", said, node.first)
	}
	manager.waitForMessage(t, "WATCHDOG=1")
	effectd(t, "doctor", "--data", dir).wantStdout(t, payments.Token+" of charge: provided as a systemd credential")

	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	submit := func(n int) []string {
		return []string{"submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", fmt.Sprint(n), "--data", dir, `{"account":"a","amount":1}`}
	}
	charge := func(n int, more ...string) cmdResult { return effectd(t, append(submit(n), more...)...) }
	const sent, late = 5, 10
	keys := map[string]int{}
	for n := range sent {
		charge(n).want(t, 0)
		keys[<-service.keys]++
	}
	// Any result is acceptable. A request that arrives as the node exits gets no reply.
	var asking sync.WaitGroup
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	for n := range late {
		asking.Go(func() { invocation{}.execute(ctx, strings.NewReader(""), io.Discard, io.Discard, submit(sent+n)) })
	}
	stopped := make(chan int, 1)
	go func() { stopped <- node.signalAndWait(t, syscall.SIGTERM) }()
	manager.waitForMessage(t, "STOPPING=1")
	manager.waitForMessage(t, "WATCHDOG=1")
	close(service.open)
	if code := <-stopped; code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	giveUp()
	asking.Wait()

	startChildProcess(t, serving())
	for n := range sent + late {
		x := decodeJSON[wire.Effect](t, charge(n, "--wait", "terminal").want(t, 0))
		if x.State != wire.StateSettled || x.Outcome != events.OutcomeSucceeded || n < sent && !x.Repeat {
			t.Errorf("%d: %s, repeat %v", n, words.State(&x), x.Repeat)
		}
	}
	for range late {
		keys[<-service.keys]++
	}
	if len(service.keys) > 0 || len(keys) != sent+late {
		t.Errorf("some effects were sent more than once: %v, and %d more requests", keys, len(service.keys))
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
}

// When TLS is enabled, commands that use the data directory trust the node's certificate
// automatically, while remote commands must be given --tls-ca.
func TestCommandsConnectOverTLS(t *testing.T) {
	t.Parallel()
	dir, ca := newLedgerDir(t), certtest.New(t)
	setUpChargeService(t, dir)
	do := func(args ...string) cmdResult { t.Helper(); return effectd(t, append(args, "--data", dir)...) }
	ca.Issue(t, dir, "ledger.test", time.Now().Add(30*24*time.Hour))
	writeFileInDir(t, dir, "effectd.yaml", "tls: {cert: server.pem, key: server.key}\n")
	node := serve(t, dir, "--listen", "0.0.0.0:0")
	var here nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &here)
	if !strings.HasPrefix(here.NATSURL, "tls://0.0.0.0:") || here.TLSName != "ledger.test" {
		t.Errorf("%+v", here)
	}
	if strings.Contains(node.errs.String(), "without TLS") {
		t.Error(node.errs)
	}
	do("task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer").want(t, 0)
	e := decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "shop", "-o", "charge", "--wait", "terminal", `{"account":"a","amount":1}`).want(t, 0))
	if e.Outcome != events.OutcomeSucceeded {
		t.Errorf("%+v", e)
	}
	do("user", "add", "second", "--role", "producer").want(t, 0)
	do("policy", "show").want(t, 0)
	do("ledger", "status", "--tls-ca", certtest.New(t).File).want(t, 4).wantStderr(t, "certificate", "--tls-ca")
	elsewhere := []string{"ledger", "status", "--nats", strings.Replace(here.NATSURL, "0.0.0.0", "127.0.0.1", 1), "--nkey", filepath.Join(dir, "keys", "operator.nk")}
	effectd(t, elsewhere...).want(t, 4).wantStderr(t, "authority", "→ ", "--tls-ca")
	effectd(t, append(elsewhere, "--tls-ca", ca.File)...).want(t, 0)
	effectd(t, append(elsewhere, "--tls-ca", filepath.Join(dir, "server.key"))...).want(t, 1).wantStderr(t, "no PEM certificate found", "server.key")

	if r := do("doctor").want(t, 0); !strings.Contains(r.out, "the certificate for ledger.test is valid until ") || strings.Contains(r.out, "without TLS") {
		t.Error(r.out)
	}
	if r := do("nats-config").want(t, 0); !strings.Contains(r.out, "tls {\n  cert_file: \""+filepath.Join(dir, "server.pem")+"\"") {
		t.Error(r.out)
	}
	ca.Issue(t, dir, "ledger.test", time.Now().Add(24*time.Hour))
	if r := do("doctor").want(t, 0); !strings.Contains(r.out, "renew the certificate") {
		t.Error(r.out)
	}
	ca.Issue(t, dir, "renewed.test", time.Now().Add(-time.Hour))
	if r := do("doctor").want(t, 1); !strings.Contains(r.out, "renewed.test has expired") {
		t.Error(r.out)
	}
	// The node serves the expired certificate only on request, and keeps it while the next one lacks its key.
	do("policy", "apply")
	eventually(t, "the node serves the expired certificate", func() bool { here, _ := nodefile.Read(dir); return here.TLSName == "renewed.test" })
	next := t.TempDir()
	ca.Issue(t, next, "renewed.test", time.Now().Add(30*24*time.Hour))
	if err := os.Rename(filepath.Join(next, "server.pem"), filepath.Join(dir, "server.pem")); err != nil {
		t.Fatal(err)
	}
	if r := do("doctor").want(t, 4); !strings.Contains(r.out, "the certificate that it serves has expired") || strings.Contains(r.out, "--tls-ca") {
		t.Errorf("doctor prints %s, want the expiry of the served certificate, and no --tls-ca", r.out)
	}
	if r := do("ledger", "status"); !strings.Contains(r.err, "renew the certificate") || strings.Contains(r.err, "--tls-ca") {
		t.Errorf("the status prints %s, want advice to renew, and no --tls-ca", r.err)
	}
	ca.Issue(t, dir, "renewed.test", time.Now().Add(30*24*time.Hour))
	do("policy", "apply").want(t, 0)
	// works even though the new certificate has a different host name
	do("ledger", "status").want(t, 0)
	makeWorldReadable(t, filepath.Join(dir, "server.key"))
	do("doctor").want(t, 1)
	if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d\n%s", code, node.errs)
	}
	do("verify").want(t, 0)
	writeFileInDir(t, dir, "server.pem", "damaged")
	effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0").want(t, 1).wantStderr(t, "tls")
	do("verify").want(t, 0) // verify does not open a listener, so it does not need the certificate
}

// `doctor` fails if the node listens on a non-loopback address without TLS, unless a setting says that
// this is intended.
func TestDoctorFailsForListenerWithoutTLS(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	for flag, danger := range map[string]string{"--listen": "requests and replies", "--metrics": "their token", "--console": "their token"} {
		node := serve(t, dir, flag, "0.0.0.0:0")
		effectd(t, "doctor", "--data", dir).want(t, 1).wantStdout(t, "without TLS", danger, "tls: {cert: FILE, key: FILE}")
		if code := node.signalAndWait(t, syscall.SIGTERM); code != 0 || !strings.Contains(node.errs.String(), "without TLS") {
			t.Errorf("%s: exit code %d, want 0 and a warning\n%s", flag, code, node.errs)
		}
	}
	node := serve(t, dir)
	if r := effectd(t, "doctor", "--data", dir).want(t, 0); strings.Contains(r.out, "without TLS") {
		t.Error(r.out)
	}
	if node.signalAndWait(t, syscall.SIGTERM); strings.Contains(node.errs.String(), "without TLS") {
		t.Error(node.errs)
	}
	editFile(t, filepath.Join(dir, "effectd.yaml"), func(text string) string { return text + "\ntls: {allow_plaintext: true}\n" })
	serve(t, dir, "--listen", "0.0.0.0:0", "--metrics", "0.0.0.0:0")
	effectd(t, "doctor", "--data", dir).want(t, 0)
}
