package testnode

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

// WaitTimeout is how long any wait may take before the test fails.
const WaitTimeout = 3 * time.Minute

// LongFailoverTimeout is the failover timeout for test nodes that use an external server. It is
// long enough that a stalled test machine is never mistaken for a failed leader. Failover tests set
// the timeout to zero instead, which selects the default.
const LongFailoverTimeout = 40 * time.Second

const ChargeContract = `
name: charge
version: 1
input:
  type: object
  required: [account, amount]
  additionalProperties: false
  properties: {account: {type: string}, amount: {type: integer, minimum: 1}, note: {type: string}}
resource: account/${payload.account}
exposes: [account, amount]
payload: plain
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
    - {when: "response.status == 200 && size(response.json.items) > 0 && response.json.items[0].key == idempotency_key", outcome: succeeded, provider_ref: "response.json.items[0].id", cost: {usd_cents: "response.json.items[0].amount"}}
    - {when: response.status == 200, not_found: true}
`

// A Fixture is a ledger under test. It consists of a data directory and, optionally, a node running
// in that directory.
type Fixture struct {
	testing.TB
	Dir  string
	Opts embedded.Options
	Node *embedded.Node

	mu      sync.Mutex
	clients map[string]*client.Client
}

// New creates a ledger whose "charge" operation sends its requests to s. The edits are
// old/new pairs of strings to replace in the operation's contract.
func New(t testing.TB, s *Service, edits ...string) *Fixture {
	t.Helper()
	return NewInDir(t, filepath.Join(t.TempDir(), "data"), s, edits...)
}

func NewInDir(t testing.TB, dir string, s *Service, edits ...string) *Fixture {
	t.Helper()
	if _, err := embedded.Init(t.Context(), embedded.InitOptions{Data: dir, Logger: NewLogger()}); err != nil {
		t.Fatal(err)
	}
	r := &Fixture{TB: t, Dir: dir, Opts: embedded.Options{Data: dir, Listen: "127.0.0.1:0", Logger: NewLogger(), ShutdownBudget: 10 * time.Second}}
	r.WriteFile("operations/charge.yaml", strings.NewReplacer(append(edits, "URL", s.URL)...).Replace(ChargeContract))
	t.Cleanup(func() { r.CheckLogSchema(); r.Stop() })
	return r
}

// Start creates a ledger, starts its node, and opens the task "shop".
func Start(t testing.TB, s *Service, edits ...string) *Fixture {
	t.Helper()
	r := New(t, s, edits...)
	r.Start()
	r.OpenTask("shop", 1_000_000)
	return r
}

func NewLogger() *slog.Logger {
	if testing.Verbose() {
		return slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	return slog.New(slog.DiscardHandler)
}

// WriteFile writes a file in the data directory.
func (r *Fixture) WriteFile(name, text string) {
	r.Helper()
	file := filepath.Join(r.Dir, name)
	Must(r, os.MkdirAll(filepath.Dir(file), 0o700))
	Must(r, os.WriteFile(file, []byte(text), 0o600))
}

func (r *Fixture) Start() {
	r.Helper()
	var err error
	if r.Node, err = embedded.Start(r.Context(), r.Opts); err != nil {
		r.Fatal(err)
	}
}

// Stop stops the node, if it is running.
func (r *Fixture) Stop() {
	r.Helper()
	if r.Node == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), WaitTimeout)
	defer cancel()
	r.CloseClients()
	if err := r.Node.Stop(ctx); err != nil {
		r.Error(err)
	}
	r.Node = nil
}

// BackUp updates the node's backup. A stop does that too, but gives up after a few seconds.
func (r *Fixture) BackUp() {
	r.Helper()
	Must(r, embedded.HooksOf(r.Node).BackUp(r.Context()))
}

func (r *Fixture) Restart() {
	r.Helper()
	r.Stop()
	r.Start()
}

// UserClient returns a cached client for a user in the "main" tenant.
func (r *Fixture) UserClient(who string) *client.Client {
	r.Helper()
	url := r.Node.Ready().NATSURL
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.clients[url+who]; c != nil && c.Conn().IsConnected() {
		return c
	}
	if r.clients == nil {
		r.clients = map[string]*client.Client{}
	}
	r.clients[url+who] = r.NewClient(who)
	return r.clients[url+who]
}

// NewClient returns a client on a new connection.
func (r *Fixture) NewClient(who string) *client.Client {
	r.Helper()
	return Dial(r, r.Node.Ready().NATSURL, r.Dir, who)
}

// CloseClients closes the cached clients.
func (r *Fixture) CloseClients() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.clients {
		c.Close()
	}
	r.clients = nil
}

func Dial(t testing.TB, url, dir, who string) *client.Client {
	t.Helper()
	observed := &TrafficRecorder{}
	c, err := client.Dial(url, filepath.Join(dir, "keys", who+".nk"), "main", events.Principal(who), nats.SetCustomDialer(observed), nats.Timeout(WaitTimeout))
	Must(t, err)
	t.Cleanup(func() { c.Close(); observed.CheckReplies(t) })
	return c
}

func (r *Fixture) OpenHome() *home.Home {
	r.Helper()
	h, err := home.Open(r.Dir, "")
	Must(r, err)
	return h
}

// Eventually waits until cond returns true.
func Eventually(t testing.TB, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(WaitTimeout); !cond(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatalf("not within %s: %s", WaitTimeout, what)
		}
	}
}

// Receive waits for a value from a channel.
func Receive[T any](t testing.TB, what string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(WaitTimeout):
		t.Fatalf("not within %s: %s", WaitTimeout, what)
		panic("unreachable")
	}
}

// Remove removes files and directories under the data directory.
func (r *Fixture) Remove(names ...string) {
	r.Helper()
	for _, name := range names {
		path := filepath.Join(r.Dir, name)
		if _, err := os.Stat(path); err != nil {
			r.Fatal("nothing to damage: ", err)
		}
		Must(r, os.RemoveAll(path))
	}
}

func BoolToInt(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
