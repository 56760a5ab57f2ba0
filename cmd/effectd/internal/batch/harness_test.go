package batch

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/table"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// The operation has no business key, and its service pays every request.
const payContract = `name: pay
version: 1
payload: plain
input:
  type: object
  required: [invoice, amount]
  additionalProperties: false
  $defs: {count: {type: integer}}
  properties:
    invoice: {type: string, pattern: '^\S'}
    amount: {type: integer, minimum: 1}
    memo: {type: string}
    urgent: {type: boolean}
    tags: {type: array}
    to: {type: object, properties: {zip: {type: string}, floor: {$ref: "#/$defs/count"}}}
resource: invoice/${payload.invoice}
exposes: [invoice, amount]
cost: {eur_cents: payload.amount}
timeout: 60s
concurrency: 32
adapter: {kind: http, method: POST, url: URL, body: payload}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
  - {when: response.status == 429, outcome: no_effect, retry: true}
`

type fixture struct {
	testing.TB
	data               string
	producer, operator *client.Client
	encoding           table.Encoding

	mu     sync.Mutex
	paid   map[string]int // by payload
	isBusy bool
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// start starts a node. Edits are pairs of a text in the contract and its replacement.
func start(t testing.TB, settings string, edits ...string) *fixture {
	f, data, quiet := &fixture{TB: t, paid: map[string]int{}}, t.TempDir(), slog.New(slog.DiscardHandler)
	f.data = data
	service := httptest.NewServer(f)
	t.Cleanup(service.Close)
	_, err := embedded.Init(t.Context(), embedded.InitOptions{Data: data, Logger: quiet})
	f.must(err)
	contract := strings.NewReplacer(append(edits, "URL", service.URL+"/pay")...).Replace(payContract)
	f.must(os.WriteFile(filepath.Join(data, "operations", "pay.yaml"), []byte(contract), 0o600))
	if settings != "" {
		f.must(os.WriteFile(filepath.Join(data, "effectd.yaml"), []byte(settings), 0o600))
	}
	node, err := embedded.Start(context.Background(), embedded.Options{Data: data, Listen: "127.0.0.1:0", Logger: quiet})
	f.must(err)
	t.Cleanup(func() { node.Stop(context.Background()) })
	open := func(user string) *client.Client {
		c, err := client.Open(t.Context(), client.Config{Data: data, User: user})
		f.must(err)
		t.Cleanup(c.Close)
		return c
	}
	f.producer, f.operator = open("producer"), open("operator")
	f.openTask("jan", 1e12, time.Hour)
	return f
}

func (f *fixture) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isBusy {
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	f.paid[string(body)]++
}

func (f *fixture) setBusy(isBusy bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.isBusy = isBusy
}

func (f *fixture) openTask(id events.TaskID, cents int64, lifetime time.Duration) {
	_, err := f.operator.TaskOpen(f.Context(), wire.TaskOpenRequest{TaskID: id, Budgets: events.Amounts{"eur_cents": cents, "effects": 1e6},
		Holders: []events.Actor{"main/producer"}, ExpiresInMS: lifetime.Milliseconds()})
	f.must(err)
}

type option func(*Options)

func inRun(run events.RunID) option    { return func(o *Options) { o.Request.RunID = &run } }
func inTask(task events.TaskID) option { return func(o *Options) { o.Request.TaskID = task } }
func again(o *Options)                 { o.Again = true }
func retry(o *Options)                 { o.Retry = true }
func noMoney(o *Options)               { o.Money = nil }
func noProgress(int, int)              {}

const head = "invoice;amount\n"

func (f *fixture) check(text string, options ...option) (*Plan, error) {
	o := Options{Request: wire.PrepareRequest{TaskID: "jan", Operation: "pay"}, StepColumn: "invoice", Money: map[string]string{"amount": "EUR"}}
	inRun("suppliers")(&o)
	o.Command = func(_ wire.PrepareRequest, id events.EffectID) string { return "--replaces " + string(id) }
	for _, change := range options {
		change(&o)
	}
	file, err := table.Read("f", strings.NewReader(text), f.encoding, o.StepColumn)
	if err != nil {
		return nil, err
	}
	return Check(f.Context(), f.producer, file, o)
}

// submit submits a file, waits for the outcomes, and compares the counts.
func (f *fixture) submit(text, want string, options ...option) *Plan {
	f.Helper()
	p, err := f.check(text, options...)
	f.must(err)
	f.must(p.Submit(f.Context(), noProgress))
	_, err = p.Wait(f.Context(), wire.WaitTerminal, time.Minute, noProgress)
	f.must(err)
	if got := fmt.Sprint(p.Tally().Counts); got != "map["+want+"]" {
		f.Fatalf("counts = %s, want %s; the first row has %+v", got, want, p.rows[0].result)
	}
	return p
}

func (f *fixture) wantRefusal(text, want string, options ...option) {
	f.Helper()
	if _, err := f.check(text, options...); !strings.Contains(fmt.Sprint(err), want) {
		f.Errorf("%q: got %v, want an error with %q", text, err, want)
	}
}

func (f *fixture) wantPaidOnce(want int) {
	f.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	for payload, n := range f.paid {
		if n != 1 {
			f.Errorf("%s was paid %d times, want once", payload, n)
		}
	}
	if len(f.paid) != want {
		f.Errorf("%d invoices were paid, want %d", len(f.paid), want)
	}
}

func invoices(prefix string, n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintf("%s-%d;%d,50\n", prefix, i, i+1))
	}
	return lines
}
