package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// firstVersion is the commit of version 0.1.0.
const firstVersion = "4532134"

// released builds version 0.1.0 beside the program under test.
func released(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(filepath.Dir(binary(t)), "released")
	file := filepath.Join(dir, "effectd-"+firstVersion)
	out, err := exec.Command("sh", "-ec", `mkdir -p "$0"; git -C ../.. archive "$1" > "$0/source.tar"; tar -x -f "$0/source.tar" -C "$0"`, dir, firstVersion).CombinedOutput()
	if err != nil { // a copy of the repository without its history
		t.Skipf("version 0.1.0 is not in this repository: %s", out)
	}
	// Its modules are other versions, which no other build has compiled. Without inlining that takes a third less time.
	build := exec.Command("go", "build", "-gcflags=github.com/...=-l -dwarf=false", "-o", file, "./cmd/effectd")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build version 0.1.0: %v\n%s", err, out)
	}
	return file
}

const upgradedCharge = `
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

// customer asks for one charge after the other, each until it is accepted.
type customer struct {
	*testing.T
	mu       sync.Mutex
	accepted []events.EffectID
	more     chan struct{}
}

func (c *customer) buys(ctx context.Context, l *client.Client) {
	often := time.NewTicker(20 * time.Millisecond) // within the records that a ledger keeps
	defer often.Stop()
	for n := 0; ctx.Err() == nil; n++ {
		<-often.C
		run, causal := events.RunID("r"), events.CausalID(fmt.Sprint(n))
		for ctx.Err() == nil {
			within, cancel := context.WithTimeout(ctx, 5*time.Second)
			e, err := l.Submit(within, wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "charge", Payload: events.Raw(`{"account":"a","amount":1}`),
				SealedContext: wire.SealedContext{RunID: &run, CausalID: &causal}}, Wait: wire.WaitAdmitted})
			cancel()
			var refusal *wire.Error
			if errors.As(err, &refusal) && refusal.Code.Status() < 500 {
				c.Errorf("%d: %v", n, err)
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

// goesOn waits until so many more charges are accepted.
func (c *customer) goesOn(when string) {
	c.Helper()
	late := time.After(longest)
	for range 20 {
		select {
		case <-c.more:
		case <-late:
			c.Fatalf("%s nothing is accepted any more", when)
		}
	}
}

// Two nodes on a server of the owner's go from version 0.1.0 to this one, back, and forth again, one after
// the other and under load; then the log goes over to its new format. Nothing is lost, and nothing done twice.
func TestRollingUpgrade(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	needNATSServer(t)
	before := released(t)
	var mu sync.Mutex
	sent := map[string]int{}
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			mu.Lock()
			defer mu.Unlock()
			sent[r.Header.Get("Idempotency-Key")]++
		}
	}))
	defer service.Close()

	dirs := [2]string{filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")}
	old := func(args ...string) {
		t.Helper()
		if out, err := exec.Command(before, args...).CombinedOutput(); err != nil {
			t.Fatalf("version 0.1.0 %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	deaf, err := net.Listen("tcp", "127.0.0.1:0") // no server yet: the first init makes the keys
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for conn, err := deaf.Accept(); err == nil; conn, err = deaf.Accept() {
			_ = conn.Close()
		}
	}()
	_ = exec.Command(before, "init", "--data", dirs[0], "--nats", "nats://"+deaf.Addr().String()).Run()
	_ = deaf.Close()
	config := effectd(t, "nats-config", "--data", dirs[0], "--store", t.TempDir()).want(t, 0)
	_, url := startNATS(t, config.out)
	for name, text := range map[string]string{"effectd.yaml": "replicas: 1\n", "operations/charge.yaml": strings.ReplaceAll(upgradedCharge, "URL", service.URL)} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dirs[0], name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dirs[0], name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	key := filepath.Join(dirs[0], "keys", "ledger.nk")
	old("init", "--data", dirs[0], "--nats", url)

	var nodes [2]*served
	run := func(i int, program string) {
		t.Helper()
		if nodes[i] != nil {
			if code := nodes[i].signal(t, syscall.SIGTERM); code != 0 {
				t.Fatalf("node %d: exit code %d\n%s", i, code, nodes[i].errs)
			}
		}
		args := []string{"serve", "--data", dirs[i], "--nats", url, "--nkey", key, "--json"}
		if program == binary(t) {
			args = append(args, "--console", "off")
		}
		nodes[i] = start(t, exec.Command(program, args...))
		if !strings.Contains(nodes[i].first, `"trusted":true`) {
			t.Fatalf("node %d: %s\n%s", i, nodes[i].first, nodes[i].errs)
		}
	}
	run(0, before)
	old("join", "--data", dirs[1], "--nats", url, "--nkey", key)
	if err := os.WriteFile(filepath.Join(dirs[1], "effectd.yaml"), []byte("node: second\nreplicas: 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run(1, before)
	do := func(args ...string) ran { t.Helper(); return effectd(t, append(args, "--data", dirs[0])...) }
	old("task", "open", "shop", "-b", "usd_cents=1000000", "-b", "effects=1000000", "--holder", "main/producer", "--data", dirs[0])

	l, err := client.Dial(url, filepath.Join(dirs[0], "keys", "producer.nk"), "main", "producer")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := &customer{T: t, more: make(chan struct{}, 1)}
	ctx, enough := context.WithCancel(t.Context())
	over := make(chan struct{})
	go func() { defer close(over); c.buys(ctx, l) }()
	defer func() { enough(); <-over }()
	c.goesOn("with version 0.1.0")
	for _, step := range []struct {
		node    int
		program string
		when    string
	}{{1, binary(t), "with one new node"}, {0, binary(t), "with new nodes"}, {0, before, "with one node that went back"}, {1, before, "with nodes that went back"},
		{0, binary(t), "with one new node again"}, {1, binary(t), "with new nodes again"}} {
		run(step.node, step.program)
		c.goesOn(step.when)
	}
	do("ledger", "upgrade").want(t, 0)
	c.goesOn("in the new format")
	enough()
	<-over

	c.mu.Lock()
	defer c.mu.Unlock()
	if len(slices.Compact(slices.Sorted(slices.Values(c.accepted)))) != len(c.accepted) {
		t.Error("two requests are one effect")
	}
	for _, id := range c.accepted {
		e, err := l.Get(t.Context(), wire.GetRequest{EffectID: id, Wait: wire.WaitTerminal, TimeoutMS: 60_000})
		if err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		if n := sent[string(e.IdempotencyKey)]; e.Outcome != events.OutcomeSucceeded || n != 1 {
			t.Errorf("%s: %s, sent %d times", id, e.Outcome, n)
		}
		mu.Unlock()
	}
	t.Logf("%d effects", len(c.accepted))
	do("verify").want(t, 0)
}

// A node that is too old for the owner's files serves on, and says so.
func TestFilesOfLaterFormat(t *testing.T) {
	t.Parallel()
	dir := ledgerDir(t)
	serve(t, dir).signal(t, syscall.SIGTERM)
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
	effectd(t, "policy", "apply", "--data", dir).want(t, 1).says(t, "users.yaml", "newer version")
	if code := node.signal(t, syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	for _, words := range []string{"effectd.yaml", "newer version", "users.yaml"} {
		if !strings.Contains(node.errs.String(), words) {
			t.Errorf("the node does not say %q: %s", words, node.errs)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "effectd.yaml"), []byte("format: 1\nfrobnicate: 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	effectd(t, "serve", "--data", dir, "--listen", "127.0.0.1:0").want(t, 1).says(t, "frobnicate")
}
