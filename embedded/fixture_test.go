package embedded_test

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
)

// waitTimeout is how long any wait may take before the test fails.
const waitTimeout = 3 * time.Minute

// longFailoverTimeout is the failover timeout for test nodes that use an external server. It is
// long enough that a stalled test machine is never mistaken for a failed leader. Failover tests set
// the timeout to zero instead, which selects the default.
const longFailoverTimeout = 40 * time.Second

const chargeContract = `
name: charge
version: 1
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer, minimum: 1}, note: {type: string}}
resource: account/${payload.account}
exposes: [account, amount]
cost: {usd_cents: payload.amount}
timeout: 60s
concurrency: 32
adapter: {kind: http, method: POST, url: URL/charges}
idempotency: {header: Idempotency-Key, scope: account, retention: 24h, concurrent: true, mismatch_rejected: true}
outcomes:
  - {when: "response.status in [200, 201]", outcome: succeeded, means: completed, provider_ref: response.json.id, cost: {usd_cents: response.json.amount}}
  - {when: response.status == 402, outcome: failed, cost: {usd_cents: "0"}}
reconcile:
  query: {method: GET, url: "URL/charges?key=${idempotency_key}"}
  rules:
    - {when: response.status == 200 && size(response.json.items) > 0, outcome: succeeded, provider_ref: "response.json.items[0].id", cost: {usd_cents: "response.json.items[0].amount"}}
    - {when: response.status == 200, not_found: true}
`

// A fixture is a ledger under test. It consists of a data directory and, optionally, a node running
// in that directory.
type fixture struct {
	testing.TB
	dir  string
	opts embedded.Options
	node *embedded.Node

	mu      sync.Mutex
	clients map[string]*client.Client
}

// newFixture creates a ledger whose "charge" operation sends its requests to s. The edits are
// old/new pairs of strings to replace in the operation's contract.
func newFixture(t testing.TB, s *fakePaymentService, edits ...string) *fixture {
	t.Helper()
	return newFixtureInDir(t, filepath.Join(t.TempDir(), "data"), s, edits...)
}

func newFixtureInDir(t testing.TB, dir string, s *fakePaymentService, edits ...string) *fixture {
	t.Helper()
	if _, err := embedded.Init(t.Context(), embedded.InitOptions{Data: dir, Logger: newTestLogger()}); err != nil {
		t.Fatal(err)
	}
	r := &fixture{TB: t, dir: dir, opts: embedded.Options{Data: dir, Listen: "127.0.0.1:0", Logger: newTestLogger(), ShutdownBudget: 10 * time.Second}}
	r.writeFile("operations/charge.yaml", strings.NewReplacer(append(edits, "URL", s.URL)...).Replace(chargeContract))
	t.Cleanup(func() { r.checkLogSchema(); r.stop() })
	return r
}

// startFixture creates a ledger, starts its node, and opens the task "shop".
func startFixture(t testing.TB, s *fakePaymentService, edits ...string) *fixture {
	t.Helper()
	r := newFixture(t, s, edits...)
	r.start()
	r.openTask("shop", 1_000_000)
	return r
}

func newTestLogger() *slog.Logger {
	if testing.Verbose() {
		return slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	return slog.New(slog.DiscardHandler)
}

// writeFile writes a file in the data directory.
func (r *fixture) writeFile(name, text string) {
	r.Helper()
	file := filepath.Join(r.dir, name)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		r.Fatal(err)
	}
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		r.Fatal(err)
	}
}

func (r *fixture) start() {
	r.Helper()
	var err error
	if r.node, err = embedded.Start(r.Context(), r.opts); err != nil {
		r.Fatal(err)
	}
}

// stop stops the node, if it is running.
func (r *fixture) stop() {
	r.Helper()
	if r.node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	r.closeClients()
	if err := r.node.Stop(ctx); err != nil {
		r.Error(err)
	}
	r.node = nil
}

// backUp updates the node's backup. A stop does that too, but gives up after a few seconds.
func (r *fixture) backUp() {
	r.Helper()
	must(r, r.node.BackUp(r.Context()))
}

func (r *fixture) restart() {
	r.Helper()
	r.stop()
	r.start()
}

// userClient returns a cached client for a user in the "main" tenant.
func (r *fixture) userClient(who string) *client.Client {
	r.Helper()
	url := r.node.Ready().NATSURL
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.clients[url+who]; c != nil && c.Conn().IsConnected() {
		return c
	}
	if r.clients == nil {
		r.clients = map[string]*client.Client{}
	}
	r.clients[url+who] = r.newClient(who)
	return r.clients[url+who]
}

// newClient returns a client on a new connection.
func (r *fixture) newClient(who string) *client.Client {
	r.Helper()
	return dial(r, r.node.Ready().NATSURL, r.dir, who)
}

// closeClients closes the cached clients.
func (r *fixture) closeClients() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.clients {
		c.Close()
	}
	r.clients = nil
}

func dial(t testing.TB, url, dir, who string) *client.Client {
	t.Helper()
	observed := &trafficRecorder{}
	c, err := client.Dial(url, filepath.Join(dir, "keys", who+".nk"), "main", events.Principal(who), nats.SetCustomDialer(observed), nats.Timeout(waitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close(); observed.checkReplies(t) })
	return c
}

func (r *fixture) openHome() *home.Home {
	r.Helper()
	h, err := home.Open(r.dir, "")
	if err != nil {
		r.Fatal(err)
	}
	return h
}

// eventually waits until cond returns true.
func eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(waitTimeout); !cond(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("not within %s: %s", waitTimeout, what)
		}
	}
}

// receive waits for a value from a channel.
func receive[T any](t testing.TB, what string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(waitTimeout):
		t.Fatalf("not within %s: %s", waitTimeout, what)
		panic("unreachable")
	}
}
