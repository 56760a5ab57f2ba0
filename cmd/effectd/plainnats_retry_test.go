package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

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
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b.mu.Lock()
		defer b.mu.Unlock()
		name := path.Base(r.URL.Path)
		if early := time.Until(b.notBefore[name]); early > 0 {
			t.Errorf("%s was retried %v too early", name, early)
		}
		if b.requests++; b.requests%10 != 0 {
			b.paid[name]++
			return
		}
		if b.requests%1000 == 10 { // the header delays the whole operation
			b.notBefore[name] = time.Now().Add(retryAfter * time.Second)
			w.Header().Set("Retry-After", fmt.Sprint(retryAfter))
		}
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	t.Cleanup(service.Close)
	writeFileInDir(t, data, "operations/note.yaml", `name: note
version: 1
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
			startChildProcess(t, exec.Command(effectdBinaryPath(t), serveArgs(second, c.flags())...))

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
