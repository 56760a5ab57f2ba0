package e2e

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/cmd/effectd/internal/queuetest"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A plainLedger is a running example ledger, in a directory from which the programs in docs/nats
// can be run.
type plainLedger struct {
	t              *testing.T
	dir, data, url string
	env            []string // for the programs
	node           *backgroundCmd
}

// newPlainLedger prepares dir for the programs. It does not create the ledger.
func newPlainLedger(t *testing.T, dir string) *plainLedger {
	t.Helper()
	_, err := exec.LookPath("node")
	skipUnless(t, err == nil, "node")
	modules, err := filepath.Abs(repoDir + "/bin/node_modules")
	skipUnless(t, err == nil && exists(filepath.Join(modules, "@nats-io/jetstream")), "@nats-io/jetstream in bin")
	l := &plainLedger{t: t, dir: dir, data: filepath.Join(dir, "effectd-data")}
	if err := os.Symlink(modules, filepath.Join(l.dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	return l
}

func startPlainLedger(t *testing.T, config string) *plainLedger {
	t.Helper()
	l := newPlainLedger(t, t.TempDir())
	l.effectd("init", "--example")
	editFile(t, filepath.Join(l.data, "effectd.yaml"), func(text string) string { return text + config })
	editFile(t, filepath.Join(l.data, "policy.cedar"), func(text string) string {
		return text + `
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
forbid (principal, action == Action::"commit", resource == Operation::"note") when { context.payload.name == "front" };
`
	})
	l.serve()
	l.effectd("task", "open", "press", "--budget", "notes=2", "--holder", "main/producer", "--expires", "1h")
	return l
}

func (l *plainLedger) serve() {
	l.t.Helper()
	l.node = serve(l.t, l.data)
	var node nodefile.Info
	readJSON(l.t, filepath.Join(l.data, "node.json"), &node)
	l.url = node.NATSURL
}

// whileStopped runs a shell script in the ledger's directory between a stop and a start of the node.
func (l *plainLedger) whileStopped(script string) {
	l.t.Helper()
	l.node.signalAndWait(l.t, syscall.SIGTERM)
	runChildProgram(l.t, "sh", "-ec", `cd "$0"; `+script, l.dir).want(l.t, 0)
	l.serve()
}

func (l *plainLedger) effectd(args ...string) string {
	l.t.Helper()
	return effectd(l.t, append(args, "--data", l.data)...).want(l.t, 0).out
}

// program returns the command line of a program in docs/nats.
func (l *plainLedger) program(library, name string) []string {
	l.t.Helper()
	if library == "nats.js" {
		writeFileInDir(l.t, l.dir, name+".mjs", readFile(l.t, repoDir+"/docs/nats/"+name+".mjs"))
		return []string{"node", name + ".mjs"}
	}
	file := testkit.Build(l.t, repoDir+"/docs/nats/"+name, filepath.Join(l.dir, name))
	return []string{file}
}

// A plainProcess is a running program. Its output includes standard error.
type plainProcess struct {
	t      *testing.T
	output syncBuffer
	exited chan struct{}
	kill   func()
}

func (l *plainLedger) start(program []string, args ...string) *plainProcess {
	l.t.Helper()
	p := &plainProcess{t: l.t, exited: make(chan struct{})}
	cmd := exec.Command(program[0], slices.Concat(program[1:], args)...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = l.dir, slices.Concat(os.Environ(), l.env, []string{"NATS_URL=" + l.url}), &p.output, &p.output
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	go func() {
		cmd.Wait()
		close(p.exited)
	}()
	p.kill = func() {
		cmd.Process.Kill()
		<-p.exited
	}
	l.t.Cleanup(func() {
		p.kill()
		if l.t.Failed() {
			l.t.Logf("output of %v:\n%s", cmd.Args, &p.output)
		}
	})
	return p
}

// await waits for a condition, and fails the test if the program exits without meeting it.
func (p *plainProcess) await(what string, ok func() bool) {
	p.t.Helper()
	eventually(p.t, what, func() bool {
		select {
		case <-p.exited:
			if !ok() {
				p.t.Fatalf("the program exited, want it to run until %s", what)
			}
		default:
		}
		return ok()
	})
}

func (p *plainProcess) awaitOutput(text string) {
	p.t.Helper()
	p.await(fmt.Sprintf("it prints %q", text), func() bool { return strings.Contains(p.output.String(), text) })
}

// forEachNATSLibrary runs a system test for both libraries.
func forEachNATSLibrary(t *testing.T, test func(t *testing.T, library string)) {
	for _, library := range []string{"nats.go", "nats.js"} {
		t.Run(library, func(t *testing.T) {
			t.Parallel()
			test(t, library)
		})
	}
}

// The example producers learn the fate of every request, also when it changes while they are down.
func TestPlainNATSProducerFollowsOutcomes(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	forEachNATSLibrary(t, func(t *testing.T, library string) {
		l := startPlainLedger(t, "")
		follow := l.program(library, "follow")
		awaitStored := func(p *plainProcess, want map[string]string) {
			t.Helper()
			p.await(fmt.Sprint("it stores the statuses ", want), func() bool {
				var state struct {
					Status map[string]string `json:"status"`
				}
				text, _ := os.ReadFile(filepath.Join(l.dir, "state.json"))
				return json.Unmarshal(text, &state) == nil && maps.Equal(state.Status, want)
			})
		}
		// The ledger has no trace of the request "lost".
		writeFileInDir(t, l.dir, "state.json", `{"status": {"lost": "queued"}}`)
		l.effectd("task", "open", "other", "--budget", "notes=1", "--holder", "main/producer", "--expires", "1h")
		l.effectd("submit", "-t", "other", "-o", "note", "--run-id", "notes", "--step", "reused", `{"name": "reused", "text": "Earlier."}`)
		p := l.start(follow, "paid", "reused")
		want := map[string]string{"lost": "done", "paid": "done", "reused": "denied: binding_mismatch"}
		awaitStored(p, want)
		p.kill()

		l.effectd("submit", "--queue", "-t", "none", "-o", "note", "--run-id", "notes", "--step", "denied", "{}")
		eventually(t, "the request is denied", func() bool { return strings.Contains(l.effectd("denials"), "notes/denied") })
		l.whileStopped("cp -a effectd-data backup")
		steps := []string{"paid", "front", "..", "over"}
		p = l.start(follow, steps...)
		want["front"], want[".."], want["over"] = "wait", "denied: input_schema_violation", "repeat"
		want["denied"] = "denied: unknown_task" // only the changes tell of a request that was published elsewhere
		awaitStored(p, want)
		p.kill()

		l.effectd("task", "amend", "press", "--budget", "notes=4")
		l.effectd("approve", "--run-id", "notes", "--step", "front", "--yes")
		p = l.start(follow, steps...)
		want["front"], want["over"] = "done", "done"
		awaitStored(p, want)
		p.kill()
		if out := p.output.String(); !strings.Contains(out, "front done\n") || strings.Contains(out, "paid") {
			t.Errorf("output after the restart = %q, want the new outcomes only", out)
		}

		// After a restore, a request may have been carried out, even if it has no trace or a denial.
		l.whileStopped("rm -r effectd-data; mv backup effectd-data")
		editFile(t, filepath.Join(l.dir, "state.json"), func(text string) string {
			return strings.Replace(text, `"denied":"denied: unknown_task"`, `"unseen":"queued","denied":"queued"`, 1)
		})
		p = l.start(follow)
		want["unseen"], want["denied"], want["reused"] = "ask_operator", "ask_operator", "ask_operator"
		awaitStored(p, want)
		p.kill()

		writeFileInDir(t, l.dir, "state.json", `{"cursor": "damaged", "status": {}}`)
		l.start(follow).awaitOutput("effect.changes: invalid_request")
	})
}

// The example readers print the log's events from any position, follow new ones, and refuse to skip
// events that the feed has dropped.
func TestPlainNATSAuditorReadsFeed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	forEachNATSLibrary(t, func(t *testing.T, library string) {
		l := startPlainLedger(t, "feed_bytes: 1MiB\n")
		feed := l.program(library, "feed")
		awaitFeed(t, l.dir)
		p := l.start(feed, "3")
		p.awaitOutput(`"task-opened"`)
		l.effectd("task", "close", "press")
		p.awaitOutput(`"task-closed"`)
		p.kill()
		got := strings.Split(p.output.String(), "\n")
		got = got[:len(got)-1] // the kill may have cut the last line
		events := strings.Split(l.effectd("watch", "--from", "1", "--count", fmt.Sprint(len(got)+2), "--json"), "\n")
		for i, line := range got {
			parts := strings.SplitN(line, " ", 3)
			if want := events[i+2]; parts[0] != fmt.Sprint(i+3) || fmt.Sprintf(`{"position":%q,"event":%s}`, parts[1], parts[2]) != want {
				t.Errorf("line = %s, want event %d: %s", line, i+3, want)
			}
		}

		editFile(t, filepath.Join(l.data, "operations", "note.yaml"), strings.NewReplacer("version: 1", "version: 2", "payload: protected", "payload: plain").Replace)
		l.effectd("policy", "apply") // so that the texts fill the feed
		l.effectd("task", "open", "bulk", "--budget", "notes=100", "--holder", "main/producer", "--expires", "1h")
		for i := range 25 {
			l.effectd("submit", "--task", "bulk", "--operation", "note", "--run-id", "bulk", "--step", fmt.Sprint(i), "--wait", "none",
				fmt.Sprintf(`{"name": "%d", "text": %q}`, i, strings.Repeat("x", 45000)))
		}
		awaitFeed(t, l.dir)
		l.start(feed, "1").awaitOutput("read older events from the log")
	})
}

// The libraries fail in the ways that the guide lists.
func TestPlainNATSMistakesHaveDocumentedSymptoms(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	l := startPlainLedger(t, "")
	guide := readDocPage(t, "plain-nats.md")
	wantSymptom := func(got any, want string) {
		t.Helper()
		if !strings.Contains(fmt.Sprint(got), want) || !strings.Contains(guide, want) {
			t.Errorf("symptom = %v, want %q, which the guide must name", got, want)
		}
	}
	const subject = "effects.api.main.producer.effect.submit"
	request := func(name string) string {
		return fmt.Sprintf(`{"task_id": "press", "operation": "note", "run_id": "r", "causal_id": %[1]q, "payload": {"name": %[1]q, "text": "x"}}`, name)
	}
	connect := func(user string, options ...nats.Option) *nats.Conn {
		t.Helper()
		key, err := nats.NkeyOptionFromSeed(filepath.Join(l.data, "keys", user+".nk"))
		if err != nil {
			t.Fatal(err)
		}
		nc, err := nats.Connect(l.url, append(options, key, nats.Timeout(waitTimeout), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))...)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		return nc
	}

	_, err := connect("producer").Request(subject, []byte(request("go")), 100*time.Millisecond)
	wantSymptom(err, "nats: timeout")
	auditor := connect("auditor", nats.CustomInboxPrefix("_INBOX.main.auditor"))
	js, err := jetstream.New(auditor, jetstream.WithDefaultTimeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	_, err = js.OrderedConsumer(t.Context(), "EFFECTS", jetstream.OrderedConsumerConfig{})
	wantSymptom(err, "only on EFFECT_FEED")

	awaitFeed(t, l.dir)
	lines := strings.Split(runNodeJS(t, l.dir, nil, "--input-type=module", "--eval", `
		import { readFileSync } from "node:fs";
		import { jetstream } from "@nats-io/jetstream";
		import { connect, nkeyAuthenticator } from "@nats-io/transport-node";
		const [servers, subject, request] = process.argv.slice(1);
		const timeout = 60_000;
		const key = (user) => readFileSync("effectd-data/keys/" + user + ".nk", "utf8");
		const open = (seed, inboxPrefix) => connect({ servers, timeout, inboxPrefix, authenticator: nkeyAuthenticator(Buffer.from(seed)) });
		const report = (promise) => promise.then(() => console.log("no error"), (error) => console.log(error.message));
		await report(open(key("producer")));
		await report((await open(key("producer").trim())).request(subject, request, { timeout }));
		const auditor = await open(key("auditor").trim(), "_INBOX.main.auditor");
		await report(jetstream(auditor, { timeout }).consumers.get("EFFECTS"));
		process.exit();
	`, l.url, subject, request("js")), "\n")
	wantSymptom(lines[0], "nkeys: invalid encoded key")
	wantSymptom(lines[1], `Permissions Violation for Subscription to "_INBOX.`)
	wantSymptom(lines[2], "only on EFFECT_FEED")

	eventually(t, "both requests with the default inbox are carried out", func() bool {
		return exists(filepath.Join(l.data, "notes", "go.txt")) && exists(filepath.Join(l.data, "notes", "js.txt"))
	})
}

// A throttlingBank answers 429 to one request in ten, and does not deduplicate the others.
type throttlingBank struct {
	mu        sync.Mutex
	requests  int
	paid      map[string]int
	notBefore map[string]time.Time
}

// startThrottlingBank starts a bank, and writes a version of the operation "note" that pays through it.
func startThrottlingBank(t *testing.T, data string) *throttlingBank {
	const retryAfter = 2 // seconds, which is more than the node's own first delay
	b := &throttlingBank{paid: map[string]int{}, notBefore: map[string]time.Time{}}
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		b.mu.Lock()
		defer b.mu.Unlock()
		name := path.Base(r.URL.Path)
		if early := time.Until(b.notBefore[name]); early > 0 {
			t.Errorf("%s was retried %v too early", name, early)
		}
		b.requests++
		if b.requests%10 != 0 {
			b.paid[name]++
			return
		}
		if b.requests%1000 == 10 { // the header delays the whole operation
			b.notBefore[name] = time.Now().Add(retryAfter * time.Second)
			w.Header().Set("Retry-After", fmt.Sprint(retryAfter))
		}
		w.WriteHeader(http.StatusTooManyRequests)
	})
	writeFileInDir(t, data, "operations/note.yaml", `name: note
version: 1
payload: plain
input: {type: object, required: [name, text], additionalProperties: false, properties: {name: {type: string}, text: {type: string}}}
resource: payment/${payload.name}
exposes: [name]
expires: 1h
keep_trying: true
adapter: {kind: http, method: POST, url: "`+service.URL+`/${payload.name}"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
  - {when: response.status == 429, outcome: no_effect, retry: true}
`)
	return b
}

func (b *throttlingBank) countPaid() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.paid)
}

// startPaying starts a sample program with n steps.
func (l *plainLedger) startPaying(library string, n int) *plainProcess {
	l.effectd("task", "open", "press", "--budget", fmt.Sprint("effects=", 10*n), "--holder", "main/producer")
	steps := make([]string, n)
	for i := range steps {
		steps[i] = fmt.Sprint("p", i)
	}
	return l.start(l.program(library, "follow"), steps...)
}

// wantAllPaid waits until the program has stored a result for each of n steps. Each must have been paid
// once, or be unknown. It returns the number of unknown steps.
func (l *plainLedger) wantAllPaid(p *plainProcess, b *throttlingBank, n int) (unknown int) {
	t := l.t
	t.Helper()
	var state struct {
		Status map[string]string `json:"status"`
	}
	p.await("every step has a result", func() bool {
		text, _ := os.ReadFile(filepath.Join(l.dir, "state.json"))
		if json.Unmarshal(text, &state) != nil || len(state.Status) < n {
			return false
		}
		for _, status := range state.Status {
			if status == "queued" || status == "wait" {
				return false
			}
		}
		return true
	})
	if len(state.Status) != n {
		t.Errorf("the program stored %d steps, want %d", len(state.Status), n)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for step, status := range state.Status {
		switch times := b.paid[step]; {
		case status == "done" && times == 1:
		case status == "ask_operator" && times <= 1:
			unknown++
		default:
			t.Errorf("%s is %q, and was paid %d times; want it paid once or unknown", step, status, times)
		}
	}
	// The node measures the queue every five seconds, so the status can lag behind a queue that has emptied.
	eventually(t, "the status has no fault", func() bool { return effectd(t, "ledger", "status", "--data", l.data).code == 0 })
	var status wire.Status
	if err := json.Unmarshal([]byte(l.effectd("ledger", "status", "--json")), &status); err != nil || int(status.Effects[wire.StateUnknown]) != unknown {
		t.Errorf("the ledger has %d unknown effects (%v), want %d", status.Effects[wire.StateUnknown], err, unknown)
	}
	t.Logf("%d requests, %d payments, %d unknown", b.requests, len(b.paid), unknown)
	return unknown
}

// The sample programs wait while the queue is full, and follow the throttled steps that the node retries.
func TestPlainNATSProducerWaitsAndRetries(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	forEachNATSLibrary(t, func(t *testing.T, library string) {
		const payments = 12
		l := newPlainLedger(t, t.TempDir())
		l.effectd("init")
		bank := startThrottlingBank(t, l.data)
		queuetest.UseComputedShare(t, l.data)
		l.serve()
		l.effectd("task", "open", "filler", "--holder", "main/producer")
		pauseAndFillQueue(t, l.data, "filler")
		p := l.startPaying(library, payments)
		p.awaitOutput("maximum messages per subject exceeded")
		l.effectd("resume")
		if unknown := l.wantAllPaid(p, bank, payments); unknown != 0 {
			t.Errorf("unknown steps = %d, want 0", unknown)
		}
	})
}

// While the service throttles, and the leader and a server are killed, every payment is made once or
// is unknown.
func TestPlainNATSProducerDropsNoPayment(t *testing.T) {
	tiertest.Soak(t)
	for _, library := range []string{"nats.go", "nats.js"} {
		t.Run(library, func(t *testing.T) {
			const payments = 10_000
			c := startRunbookCluster(t, "")
			ca, second := filepath.Join(c.dir, "server.pem"), filepath.Join(c.dir, "second")
			l := newPlainLedger(t, c.dir)
			l.url, l.env = c.url, []string{"SSL_CERT_FILE=" + ca, "NODE_EXTRA_CA_CERTS=" + ca}
			bank := startThrottlingBank(t, c.data)
			leader := serveInChildProcess(t, c.data, c.flags()...)
			runBinary(t, append([]string{"join", "--data", second, "--tls-ca", ca}, c.flags()...)...).want(t, 0)
			editFile(t, filepath.Join(second, "effectd.yaml"), func(text string) string { return text + longFailoverTimeoutConfig })
			startChildProcess(t, exec.Command(testkit.Effectd(t), serveArgs(second, c.flags())...))

			p := l.startPaying(library, payments)
			for tenth := 1; tenth < 10; tenth++ {
				p.await(fmt.Sprint(tenth, " tenths are paid"), func() bool { return bank.countPaid() >= tenth*payments/10 })
				switch tenth {
				case 3:
					leader.signalAndWait(t, syscall.SIGKILL)
				case 6:
					c.servers[0].signalAndWait(t, syscall.SIGKILL) // the program and the nodes are connected to it
				}
			}
			c.startServer(0)
			if unknown := l.wantAllPaid(p, bank, payments); unknown > payments/10 {
				t.Errorf("unknown steps = %d, want only those that were in flight at a kill", unknown)
			}
			if dropped := strings.TrimSpace(l.effectd("list", "--not-done", "--json")); strings.Contains(dropped, "effect_id") {
				t.Errorf("steps that are not done = %s, want none", dropped)
			}
		})
	}
}
