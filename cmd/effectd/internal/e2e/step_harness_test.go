package e2e

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/wire"
)

// A scriptedBank is a [books] whose service decides by the amount. It pays unless a test has told it otherwise.
type scriptedBank struct {
	*books
	file string // the operation's file

	mu       sync.Mutex
	statuses map[int][]int // the next responses; the last one is repeated
	gates    map[int]*gate
	amounts  []int // that were paid
}

// A gate keeps a request in flight.
type gate struct{ reached, opened chan struct{} }

// openScriptedBank appends `settings` to the operation file.
func openScriptedBank(t *testing.T, settings string) *scriptedBank {
	t.Helper()
	return openScriptedBankWith(t, settings, func(dir string) *backgroundCmd { return serve(t, dir) })
}

func openScriptedBankWith(t *testing.T, settings string, start func(dir string) *backgroundCmd) *scriptedBank {
	t.Helper()
	k := &scriptedBank{books: &books{t: t, dir: newLedgerDir(t)}, statuses: map[int][]int{}, gates: map[int]*gate{}}
	service := testkit.StartService(t, k.ServeHTTP)
	k.file = strings.Replace(invoiceContract, "URL/payments", service.URL+", body: payload", 1) + "timeout: 10m\n" + settings
	k.addService("", "")
	writeFileInDir(t, k.dir, "operations/pay.yaml", k.file)
	k.api = decodeJSON[embedded.Ready](t, cmdResult{out: start(k.dir).first + "\n"}).APIURL
	k.do("task", "open", "shop", "-b", "USD=1000", "--holder", "producer").want(t, 0)
	return k
}

func (k *scriptedBank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var p struct {
		Amount int `json:"amount"`
	}
	json.UnmarshalRead(r.Body, &p)
	k.mu.Lock()
	g := k.gates[p.Amount]
	delete(k.gates, p.Amount)
	k.mu.Unlock()
	if g != nil {
		close(g.reached)
		select {
		case <-g.opened:
		case <-k.t.Context().Done():
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	status := http.StatusCreated
	if next := k.statuses[p.Amount]; len(next) > 0 {
		status, k.statuses[p.Amount] = next[0], next[min(1, len(next)-1):]
	}
	switch status {
	case http.StatusCreated:
		k.amounts = append(k.amounts, p.Amount)
	case http.StatusTooManyRequests:
		w.Header().Set("Retry-After", "1")
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"id":"ch_%d"}`, k.requests.Add(1))
}

func (k *scriptedBank) answer(cents int, statuses ...int) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.statuses[cents] = statuses
}

// request submits a step whose invoice has the step's name, and returns the ID that its producer is given.
func (k *scriptedBank) request(step string, cents int, more ...string) string {
	k.t.Helper()
	r := k.submitAmount(step, step, cents, append(more, "--json")...)
	id := decodeJSON[wire.Effect](k.t, r).EffectID
	if id == "" {
		k.t.Fatalf("step %s was refused, want an effect: %s", step, r.out)
	}
	return string(id)
}

// hold keeps the next request for an amount in flight.
func (k *scriptedBank) hold(cents int) *gate {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.gates[cents] = &gate{make(chan struct{}), make(chan struct{})}
	return k.gates[cents]
}

// requestAndHold is like request, but the step stays in flight until the returned function is called.
func (k *scriptedBank) requestAndHold(step string, cents int, more ...string) (id string, release func()) {
	k.t.Helper()
	g := k.hold(cents)
	id = k.request(step, cents, more...)
	<-g.reached
	return id, func() { close(g.opened) }
}

// decline returns the ID of a step that the service has declined once.
func (k *scriptedBank) decline(step string, cents int) string {
	k.t.Helper()
	k.answer(cents, http.StatusPaymentRequired, http.StatusCreated)
	return k.request(step, cents, "--wait", "terminal")
}

// awaitOutput returns the result of a command once its standard output contains text.
func (k *scriptedBank) awaitOutput(text string, args ...string) (r cmdResult) {
	k.t.Helper()
	eventually(k.t, strings.Join(args, " ")+" prints "+text, func() bool {
		r = k.do(args...)
		return strings.Contains(r.out, text)
	})
	return r
}

// wantPaid checks the amounts that the service has paid, in ascending order, and verifies the log.
func (k *scriptedBank) wantPaid(want ...int) {
	k.t.Helper()
	k.mu.Lock()
	got := slices.Sorted(slices.Values(k.amounts))
	k.mu.Unlock()
	if !slices.Equal(got, want) {
		k.t.Errorf("the service paid %v, want %v", got, want)
	}
	k.do("verify").want(k.t, 0)
}

// wantFate checks that the output begins with the fate of a step.
func (r cmdResult) wantFate(t *testing.T, want string) cmdResult {
	t.Helper()
	line, _, _ := strings.Cut(r.out, "\n")
	if got := strings.Join(strings.Fields(line), " "); !strings.HasPrefix(got, "fate "+want) {
		t.Errorf("first line = %q, want the fate %q", got, want)
	}
	return r
}
