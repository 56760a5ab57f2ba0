package e2e

import (
	"bufio"
	"encoding/base64"
	"encoding/json/v2"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// The raw request in the protocol documentation works verbatim, and the reply has the documented
// fields.
func TestDocumentedRawRequest(t *testing.T) {
	t.Parallel()
	_, section, _ := strings.Cut(readDocPage(t, "protocol.md"), "## Writing a client")
	blocks := extractCodeBlocks(section, "text")
	if len(blocks) != 2 {
		t.Fatalf("%d blocks", len(blocks))
	}
	for _, m := range regexp.MustCompile(`(?m)^HMSG \S+ 1 (\d+) \d+\n(NATS/1\.0(?s:.*?)\n)(?:\n|\z)`).FindAllStringSubmatch(blocks[1], -1) {
		if n := len(strings.ReplaceAll(m[2]+"\n", "\n", "\r\n")); m[1] != fmt.Sprint(n) {
			t.Errorf("these headers have %d bytes, not %s:\n%s", n, m[1], m[2])
		}
	}

	dir := filepath.Join(t.TempDir(), "data")
	effectd(t, "init", "--example", "--data", dir).want(t, 0)
	node := serve(t, dir)
	effectd(t, "task", "open", "press", "--budget", "notes=10", "--holder", "main/producer", "--data", dir).want(t, 0)
	server := dialRaw(t, node, filepath.Join(dir, "keys", "producer.nk"))

	server.send(blocks[0])
	subject, reply := server.receive()
	var done wire.Effect
	if err := json.Unmarshal(reply, &done); err != nil || subject != "_INBOX.main.producer.c1.1" || done.State != wire.StateSettled || done.Outcome != events.OutcomeSucceeded {
		t.Errorf("%v: %s %s", err, subject, reply)
	}
	if diff := cmp.Diff(jsonFieldNames(t, []byte(extractCodeBlocks(section, "json")[0])), jsonFieldNames(t, reply)); diff != "" {
		t.Errorf("members of the reply (-page +node):\n%s", diff)
	}

	// Send the request again with the same IDs but a different payload.
	server.send(strings.NewReplacer("Hello, world.", "HELLO, WORLD!", ".c1.* 1", ".c2.* 2", "c1.1", "c2.1").Replace(blocks[0]))
	headers, reply := server.receive()
	var refusal wire.ErrorReply
	if err := json.Unmarshal(reply, &refusal); err != nil || refusal.Error.Code != wire.BindingMismatch {
		t.Errorf("%v: %s", err, reply)
	}
	lines := strings.Split(headers, "\r\n") // the headers can arrive in any order
	slices.Sort(lines)
	if want := []string{"", "", "NATS/1.0", "Nats-Service-Error-Code: 409", "Nats-Service-Error: binding_mismatch"}; !slices.Equal(lines, want) {
		t.Errorf("headers %q", lines)
	}
}

// jsonFieldNames returns the field names of a JSON object and of its directly nested objects.
func jsonFieldNames(t *testing.T, text []byte) (names []string) {
	t.Helper()
	var object map[string]any
	if err := json.Unmarshal(text, &object); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	for name, value := range object {
		names = append(names, name)
		if inner, ok := value.(map[string]any); ok {
			for below := range inner {
				names = append(names, name+"."+below)
			}
		}
	}
	slices.Sort(names)
	return names
}

// A rawConn speaks the NATS protocol without a client library.
type rawConn struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func dialRaw(t *testing.T, node *backgroundCmd, seedFile string) *rawConn {
	t.Helper()
	var ready struct {
		URL string `json:"nats_url"`
	}
	if err := json.Unmarshal([]byte(node.first), &ready); err != nil {
		t.Fatal(err)
	}
	conn, err := net.Dial("tcp", strings.TrimPrefix(ready.URL, "nats://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	s := &rawConn{t, conn, bufio.NewReader(conn)}
	var info struct{ Nonce string }
	if err := json.Unmarshal([]byte(strings.TrimPrefix(s.readLine(), "INFO ")), &info, json.MatchCaseInsensitiveNames(true)); err != nil {
		t.Fatal(err)
	}
	seed, err := os.ReadFile(seedFile)
	if err != nil {
		t.Fatal(err)
	}
	key, err := nkeys.ParseDecoratedNKey(seed)
	if err != nil {
		t.Fatal(err)
	}
	public, err := key.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	signature, err := key.Sign([]byte(info.Nonce))
	if err != nil {
		t.Fatal(err)
	}
	s.send(fmt.Sprintf("CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true,\"nkey\":%q,\"sig\":%q}\n", public, base64.RawURLEncoding.EncodeToString(signature)))
	return s
}

// send writes lines to the connection, replacing each newline with CRLF.
func (c *rawConn) send(lines string) {
	c.t.Helper()
	if _, err := io.WriteString(c.conn, strings.ReplaceAll(lines, "\n", "\r\n")); err != nil {
		c.t.Fatal(err)
	}
}

func (c *rawConn) readLine() string {
	c.t.Helper()
	text, err := c.in.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	return strings.TrimSuffix(text, "\r\n")
}

// receive reads the next message. It returns the message's headers (or the subject, if there are no
// headers) and the body.
func (c *rawConn) receive() (about string, body []byte) {
	c.t.Helper()
	for {
		text := c.readLine()
		var subject string
		var headers, all int
		switch {
		case text == "PING":
			c.send("PONG\n")
			continue
		case strings.HasPrefix(text, "MSG "):
			if _, err := fmt.Sscanf(text, "MSG %s %d %d", &subject, new(int), &all); err != nil {
				c.t.Fatal(text, err)
			}
		case strings.HasPrefix(text, "HMSG "):
			if _, err := fmt.Sscanf(text, "HMSG %s %d %d %d", &subject, new(int), &headers, &all); err != nil {
				c.t.Fatal(text, err)
			}
		case strings.HasPrefix(text, "-ERR"):
			c.t.Fatal(text)
		default:
			continue
		}
		message := make([]byte, all+2)
		if _, err := io.ReadFull(c.in, message); err != nil {
			c.t.Fatal(err)
		}
		if headers > 0 {
			subject = string(message[:headers])
		}
		return subject, message[headers:all]
	}
}

var natsReplyCommandPattern = regexp.MustCompile(`(?m)^nats (.* reply .*)$`)

// Both of the example executors in the documentation work. One is a Go program, and the other is a
// script that is run by the `nats` CLI.
func TestDocumentedExecutorsWork(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	page := readDocPage(t, "adapters.md")
	text, err := os.ReadFile(repoDir + "/docs/executor/main.go")
	if err != nil {
		t.Fatal(err)
	}
	if shown := extractCodeBlocks(page, "go"); len(shown) != 1 || !strings.Contains(string(text), shown[0]) {
		t.Error("the page's executor differs from the program")
	}
	dir := newLedgerDir(t)
	if err := os.WriteFile(filepath.Join(dir, "operations", "ship.yaml"), []byte(extractCodeBlocks(page, "yaml")[0]), 0o600); err != nil {
		t.Fatal(err)
	}
	serve(t, dir)
	effectd(t, "task", "open", "shop", "--holder", "main/producer", "--data", dir).want(t, 0)
	var node nodefile.Info
	readJSON(t, filepath.Join(dir, "node.json"), &node)

	t.Run("go", func(t *testing.T) {
		program := testkit.Build(t, repoDir+"/docs/executor", filepath.Join(t.TempDir(), "executor"))
		runExecutor(t, dir, exec.Command(program, node.NATSURL, filepath.Join(dir, "keys", "executor.nk")))
	})
	t.Run("cli", func(t *testing.T) {
		cli, err := exec.LookPath("nats")
		if home, _ := os.UserHomeDir(); err != nil {
			cli, err = exec.LookPath(filepath.Join(home, "go", "bin", "nats"))
		}
		if _, none := exec.LookPath("jq"); err != nil || none != nil {
			t.Skip("needs nats and jq")
		}
		line := natsReplyCommandPattern.FindStringSubmatch(page)
		if line == nil {
			t.Fatal("the page has no nats CLI command")
		}
		work := t.TempDir()
		if err := os.WriteFile(filepath.Join(work, "ship.sh"), []byte(extractCodeBlocks(page, "bash")[0]), 0o700); err != nil {
			t.Fatal(err)
		}
		// On an external server, a user can have a reply or an event delivered to an executor.
		for _, body := range []string{"", `{"effect_id":"E"}`, `{"effect_id":"E","v":1}`, `{"effect_id":"E","deadline":"2999-01-01T00:00:00.000Z"}`,
			`{"effect_id":"E","v":1,"deadline":"2020-01-01T00:00:00.000Z"}`} {
			script := exec.Command("sh", filepath.Join(work, "ship.sh"))
			script.Env = append(os.Environ(), "NATS_REQUEST_BODY="+body)
			if out, err := script.Output(); len(out) > 0 || err != nil {
				t.Errorf("the script's reply to %q = %q, %v, want none", body, out, err)
			}
		}
		args := strings.NewReplacer("nats://127.0.0.1:4222", node.NATSURL, "effectd-data", dir).Replace(line[1])
		cmd := exec.Command(cli, strings.Fields(args)...)
		cmd.Dir, cmd.Env = work, append(os.Environ(), "HOME="+work)
		runExecutor(t, dir, cmd)
	})
}

// runExecutor starts cmd as an executor, and keeps it running until it has successfully performed
// one effect, which ships an order.
func runExecutor(t *testing.T, dir string, cmd *exec.Cmd) {
	t.Helper()
	var log strings.Builder
	cmd.Stdout, cmd.Stderr = &log, &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
		_ = cmd.Wait()
		t.Log(log.String())
	}()
	for deadline := time.Now().Add(waitTimeout); ; {
		x := decodeJSON[wire.Effect](t, effectd(t, "submit", "-t", "shop", "-o", "ship", "--wait", "terminal", "--json", "--data", dir, `{"order":"o-1"}`))
		switch {
		case x.Outcome == events.OutcomeSucceeded && x.ProviderRef == "p-"+string(x.EffectID):
			return
		case x.Outcome != events.OutcomeNoEffect || time.Now().After(deadline):
			// A `no_effect` outcome only means that the executor has not subscribed yet, so it is
			// retried until the deadline. Anything else fails the test.
			t.Fatalf("%s %s %+v", x.State, x.Outcome, x.Evidence)
		}
	}
}
