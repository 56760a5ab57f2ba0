package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// natsCommand returns the command line of the nats CLI for a key file.
func natsCommand(t *testing.T, url, key string, args ...string) []string {
	t.Helper()
	return append([]string{"env", "XDG_CONFIG_HOME=" + t.TempDir(), requireNATSCLI(t), "--server", url, "--nkey", key, "--timeout", "60s"}, args...)
}

func runCommandLine(t *testing.T, line []string) cmdResult {
	t.Helper()
	return runChildProgram(t, line[0], line[1:]...)
}

// startOnTerminal starts a program on a pseudo-terminal, and returns its output and its keyboard.
func startOnTerminal(t *testing.T, line []string) (output *syncBuffer, keyboard *os.File) {
	t.Helper()
	terminal, end := openTerminal(t, 200)
	defer end.Close()
	cmd := exec.Command(line[0], line[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = end, end, end
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	output, done := &syncBuffer{}, make(chan struct{})
	go func() {
		defer close(done)
		answered, chunk := 0, make([]byte, 4096)
		for {
			n, err := terminal.Read(chunk)
			if err != nil {
				return
			}
			output.Write(chunk[:n])
			for ; answered < strings.Count(output.String(), "\x1b[6n"); answered++ { // a prompt asks where the cursor is
				terminal.WriteString("\x1b[24;200R")
			}
		}
	}()
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		<-done
		if t.Failed() {
			t.Logf("output of %v:\n%q", line, output)
		}
	})
	return output, terminal
}

const orderedConsumerScript = `
	import { readFileSync } from "node:fs";
	import { jetstream } from "@nats-io/jetstream";
	import { connect, nkeyAuthenticator } from "@nats-io/transport-node";
	const seed = Buffer.from(readFileSync("effectd-data/keys/auditor.nk", "utf8").trim());
	const nc = await connect({ servers: process.env.NATS_URL, authenticator: nkeyAuthenticator(seed), inboxPrefix: "_INBOX.main.auditor",
		timeout: 60_000, maxReconnectAttempts: -1, reconnectTimeWait: 100 });
	const consumer = await jetstream(nc, { timeout: 60_000 }).consumers.get("EFFECT_FEED");
	for await (const m of await consumer.consume({ expires: 2000, idle_heartbeat: 1000 })) console.log(m.seq, m.subject);`

// On the embedded server, an auditor's usual tools read the feed, and continue after the node
// restarts.
func TestAuditorToolsReadFeedAcrossRestart(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startPlainLedger(t, "")
	key := filepath.Join(l.data, "keys", "auditor.nk")
	line := func(args ...string) []string {
		return natsCommand(t, l.url, key, append([]string{"--inbox-prefix", "_INBOX.main.auditor"}, args...)...)
	}
	tool := func(args ...string) cmdResult { t.Helper(); return runCommandLine(t, line(args...)) }
	openTask := func(name string) {
		l.effectd("task", "open", name, "--budget", "notes=1", "--holder", "main/producer", "--expires", "1h")
	}
	awaitFeed(t, l.dir)

	tool("consumer", "add", wire.FeedStream, "tasks", "--pull", "--filter", "effects.event.*.*.task-opened", "--defaults").want(t, 0)
	tool("consumer", "next", wire.FeedStream, "tasks", "--raw").want(t, 0).wantStdout(t, `"task_id":"press"`)
	view, keyboard := startOnTerminal(t, line("--trace", "stream", "view", wire.FeedStream, "2"))
	javaScript := l.start([]string{"node", "--input-type=module", "--eval", orderedConsumerScript})
	inGo := readInOrder(t, connectAuditor(t, l.url, key))
	eventually(t, "the first page is shown", func() bool { return strings.Contains(view.String(), "Next Page?") })
	javaScript.awaitOutput("task-opened")
	eventually(t, "nats.go reads the task", func() bool { return strings.Contains(inGo.String(), "task-opened") })
	// The acknowledgement is asynchronous, and must be stored before the stop.
	eventually(t, "the task is acknowledged", func() bool {
		return strings.Contains(tool("consumer", "info", wire.FeedStream, "tasks", "--json").want(t, 0).out, `"num_ack_pending": 0`)
	})

	l.node.signalAndWait(t, syscall.SIGTERM)
	l.node = serve(t, l.data, "--listen", strings.TrimPrefix(l.url, "nats://"))
	openTask("later")
	l.effectd("task", "close", "later")
	tool("consumer", "next", wire.FeedStream, "tasks", "--raw").want(t, 0).wantStdout(t, `"task_id":"later"`)
	javaScript.awaitOutput("task-closed")
	eventually(t, "nats.go reads the new events", func() bool { return strings.Contains(inGo.String(), "task-closed") })
	for library, output := range map[string]string{"nats.js": javaScript.output.String(), "nats.go": inGo.String()} {
		for i, event := range strings.Split(strings.TrimSpace(output), "\n") {
			if !strings.HasPrefix(event, fmt.Sprint(i+1, " effects.event.")) {
				t.Errorf("%s: line = %q, want event %d", library, event, i+1)
			}
		}
	}
	eventually(t, "the pager has reconnected", func() bool { return strings.Contains(view.String(), "Reconnected") })
	keyboard.WriteString("y\r")
	eventually(t, "the second page is shown", func() bool { return strings.Contains(view.String(), "[4] Subject:") })

	for command, want := range map[string]string{
		"stream ls":                       wire.FeedStream,
		"stream info EFFECT_FEED":         "effects.event.*.*.*",
		"stream subjects EFFECT_FEED":     "task-closed",
		"stream get EFFECTS 3":            "Nats-Expected-Last-Sequence: 2",
		"consumer ls EFFECT_FEED":         "tasks",
		"consumer info EFFECT_FEED tasks": "task-opened",
	} {
		tool(strings.Fields(command)...).want(t, 0).wantStdout(t, want)
	}
	tool("consumer", "rm", wire.FeedStream, "tasks", "--force").want(t, 0)
	for command, want := range map[string]string{
		"consumer info EFFECT_FEED tasks":                               "could not select Consumer",
		"consumer rm EFFECT_FEED audit-main-auditor --force":            "reserved",
		"consumer add EFFECTS mine --pull --defaults":                   "only on EFFECT_FEED",
		"consumer add EFFECT_FEED mine --target effects.log --defaults": "only pull consumers",
	} {
		tool(strings.Fields(command)...).want(t, 1).wantStderr(t, want)
	}
}

func connectAuditor(t *testing.T, url, keyFile string) *nats.Conn {
	t.Helper()
	key, err := nats.NkeyOptionFromSeed(keyFile)
	if err != nil {
		t.Fatal(err)
	}
	nc, err := nats.Connect(url, key, nats.CustomInboxPrefix("_INBOX.main.auditor"), nats.Timeout(waitTimeout), nats.MaxReconnects(-1),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}

// readInOrder follows the feed with an ordered consumer of nats.go, and returns a line for each
// event.
func readInOrder(t *testing.T, nc *nats.Conn) *syncBuffer {
	t.Helper()
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	ordered, err := js.OrderedConsumer(t.Context(), wire.FeedStream, jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	lines := &syncBuffer{}
	consuming, err := ordered.Consume(func(m jetstream.Msg) {
		if meta, err := m.Metadata(); err == nil {
			fmt.Fprintln(lines, meta.Sequence.Stream, m.Subject())
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(consuming.Stop)
	return lines
}

// The manual's mirror gives another account every event, also after the feed has been rebuilt. The
// auditor's own permissions on an external server allow direct gets, but no consumers.
func TestFeedCanBeMirroredOnExternalServer(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	requireNATSCLI(t)
	_, recipe, _ := strings.Cut(readDocPage(t, "nats-servers.md"), "## Mirror the feed\n")
	recipe, _, _ = strings.Cut(recipe, "\n## ")
	configs, scripts := extractCodeBlocks(recipe, "conf"), extractCodeBlocks(recipe, "bash")
	dir, store := t.TempDir(), t.TempDir()
	data := filepath.Join(dir, "effectd-data")
	do := func(args ...string) cmdResult {
		t.Helper()
		return effectd(t, append(args, "--data", data)...).want(t, 0)
	}
	writeFileInDir(t, dir, "feed-exports.conf", configs[0])
	account := configs[1]
	for _, name := range []string{"ADMINISTRATOR_KEY", "READER_KEY"} {
		key, _ := nkeys.CreateUser()
		seed, _ := key.Seed()
		public, _ := key.PublicKey()
		writeFileInDir(t, dir, name, string(seed))
		account = strings.Replace(account, name, public, 1)
	}
	shell := func(url, script string) {
		t.Helper()
		runChildProgram(t, "env", "PATH="+filepath.Dir(testkit.Effectd(t))+":"+filepath.Dir(requireNATSCLI(t))+":"+os.Getenv("PATH"), "XDG_CONFIG_HOME="+dir,
			"NATS_URL="+url, "NATS_NKEY=ADMINISTRATOR_KEY", "NATS_TIMEOUT=60s", "bash", "-eo", "pipefail", "-c", `cd "$0"; `+script, dir).want(t, 0)
	}
	serverConfig := func(otherAccounts string) string {
		return fmt.Sprintf("max_payload: 2MB\njetstream { store_dir: %q, sync_interval: always }\naccounts {\n%s%s}\n",
			store, otherAccounts, readFile(t, filepath.Join(dir, "effectd-accounts.conf")))
	}
	_, setup, _ := strings.Cut(readDocPage(t, "nats-servers.md"), "### Accounts in a configuration file\n")
	shell("", extractCodeBlocks(setup, "text")[0])
	writeFileInDir(t, data, "effectd.yaml", singleReplicaConfig)
	server, url := startNATS(t, serverConfig(""))
	do("init", "--example", "--nats", url)
	server.signalAndWait(t, syscall.SIGTERM)
	shell("", scripts[0])
	config := serverConfig(account)
	server, url = startNATS(t, config)
	startNode := func() *backgroundCmd {
		return invocation{}.start(t, "serve", "--data", data, "--nats", url, "--nkey", filepath.Join(data, "keys", "ledger.nk"),
			"--console", "127.0.0.1:0", "--json").wantReady(t)
	}
	node := startNode()
	do("task", "open", "press", "--budget", "notes=100", "--holder", "main/producer", "--expires", "1h")
	for i := range 60 { // enough for the mirror's flow control
		do("submit", "--task", "press", "--operation", "note", "--run-id", "r", "--step", fmt.Sprint(i), "--wait", "terminal", "--timeout", "60s",
			fmt.Sprintf(`{"name": "%d", "text": %q}`, i, strings.Repeat("x", 60_000)))
	}
	shell(url, scripts[1])

	// wantMirrored compares what an ordered consumer of the mirror delivers with the auditor's
	// direct gets.
	wantMirrored := func(lastType string) {
		t.Helper()
		awaitFeed(t, dir)
		last := decodeJSON[wire.Status](t, do("ledger", "status", "--json")).Feed.Last
		count := fmt.Sprint("--count=", last)
		want := runCommandLine(t, natsCommand(t, url, filepath.Join(data, "keys", "auditor.nk"), "--inbox-prefix", "_INBOX.main.auditor",
			"sub", "--stream", wire.FeedStream, "--all", "--direct", "--raw", count)).want(t, 0).wantStdout(t, lastType).out
		got := runCommandLine(t, natsCommand(t, url, filepath.Join(dir, "READER_KEY"), "sub", "--stream", "FEED", "--all", "--raw", count)).want(t, 0).out
		if got != want {
			t.Errorf("the mirror has %d bytes of events, want the feed's %d", len(got), len(want))
		}
	}
	wantMirrored(`"type":"settled"`)
	auditor := connectAuditor(t, url, filepath.Join(data, "keys", "auditor.nk"))
	if err := errors.Join(auditor.Publish("$JS.API.CONSUMER.CREATE.EFFECT_FEED.mine", nil), auditor.FlushTimeout(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	const symptom = `Permissions Violation for Publish to "$JS.API.CONSUMER.CREATE`
	if err := auditor.LastError(); !strings.Contains(fmt.Sprint(err), symptom) || !strings.Contains(readDocPage(t, "plain-nats.md"), symptom) {
		t.Errorf("symptom = %v, want %q, which the guide must name", err, symptom)
	}
	auditor.Close()

	node.signalAndWait(t, syscall.SIGTERM)
	runCommandLine(t, natsCommand(t, url, filepath.Join(data, "keys", "ledger.nk"), "--inbox-prefix", "_INBOX._.ledger",
		"stream", "rm", wire.FeedStream, "--force")).want(t, 0)
	node = startNode()
	do("task", "close", "press")
	awaitFeed(t, dir)
	node.signalAndWait(t, syscall.SIGTERM)
	server.signalAndWait(t, syscall.SIGTERM) // a running mirror reconnects only after it has missed heartbeats
	_, url = startNATS(t, config)
	node = startNode()
	wantMirrored(`"type":"task-closed"`)
	node.signalAndWait(t, syscall.SIGTERM)
}
