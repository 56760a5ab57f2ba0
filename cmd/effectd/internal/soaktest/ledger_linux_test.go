//go:build system || soak

package soaktest

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/embedded/child"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/nodefile"
)

// The retention periods are short, so that a run also covers the removal of data.
const settings = `limits: {profile: service, log_bytes: 8GiB}
backup: %[1]s/backup
archive: {dir: %[1]s/archive, keep: 1m}
payload_keep: 60s
`

const contract = `name: %s
version: 1
input:
  type: object
  required: [invoice, amount]
  properties: {invoice: {type: string}, amount: {type: integer, minimum: 1}}
resource: invoice/${payload.invoice}
exposes: [invoice, amount]
unique: {key: "${payload.invoice}"}
cost: {usd_cents: payload.amount}
timeout: 1m
concurrency: 64
adapter: {kind: http, method: POST, url: "%s"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed, cost: {usd_cents: payload.amount}}
`

// A ledger is a running node with a backup and an archive, and the service that it pays.
type ledger struct {
	t             *testing.T
	program, data string
	node          *child.Node
	pid           int
	producer      *client.Client
	paid          int
	sends         atomic.Int64
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startLedger(t *testing.T, program string) *ledger {
	dir := t.TempDir()
	l := &ledger{t: t, program: program, data: filepath.Join(dir, "data")}
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { l.sends.Add(1) }))
	t.Cleanup(service.Close)
	l.run("init")
	for name, text := range map[string]string{
		"effectd.yaml":              fmt.Sprintf(settings, dir),
		"operations/plain.yaml":     fmt.Sprintf(contract, "plain", service.URL) + "payload: plain\n",
		"operations/protected.yaml": fmt.Sprintf(contract, "protected", service.URL) + "payload: protected\n",
	} {
		check(t, os.WriteFile(filepath.Join(l.data, name), []byte(text), 0o600))
	}
	l.run("archive", "enable")

	var err error
	l.node, err = child.Serve(t.Context(), program, nil, "--data", l.data, "--listen", "127.0.0.1:0", "--console", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(l.node.Kill)
	running, err := nodefile.Read(l.data)
	check(t, err)
	l.pid = running.PID
	l.run("task", "open", "work", "--holder", "main/producer", "--expires", "30d", "--budget", "usd_cents=1000000000", "--budget", "effects=1000000000")
	l.producer, err = client.Open(t.Context(), client.Config{Data: l.data, User: "producer"})
	check(t, err)
	t.Cleanup(l.producer.Close)
	return l
}

func (l *ledger) run(args ...string) {
	l.t.Helper()
	cmd := exec.CommandContext(l.t.Context(), l.program, args...)
	cmd.Env = []string{"EFFECTD_DATA=" + l.data}
	if out, err := cmd.CombinedOutput(); err != nil {
		l.t.Fatalf("effectd %v: %v, want success\n%s", args, err, out)
	}
}

// payMore pays new invoices, up to 64 at a time. It also repeats an old request, which makes the
// node read an evicted record.
func (l *ledger) payMore(count int) {
	group, ctx := errgroup.WithContext(l.t.Context())
	group.SetLimit(64)
	for i := range count {
		group.Go(func() error { return l.pay(ctx, l.paid+i) })
	}
	group.Go(func() error { return l.pay(ctx, l.paid/2) })
	check(l.t, group.Wait())
	l.paid += count
}

func (l *ledger) pay(ctx context.Context, number int) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	invoice := fmt.Sprintf("INV-%08x", bits.Reverse32(uint32(number))) // scattered, so that every table is read
	r := client.Request{Task: "work", Run: fmt.Sprint("run-", number/100), Step: invoice, Operation: "plain", Payload: map[string]any{"invoice": invoice, "amount": 1}}
	if number%5 == 0 {
		r.Operation = "protected"
	}
	result, err := l.producer.Do(ctx, r)
	if settled, ok := result.(client.Settled); !ok || settled.Outcome != events.OutcomeSucceeded {
		return errors.Join(fmt.Errorf("%s: result = %v, want success", invoice, result), err)
	}
	return nil
}
