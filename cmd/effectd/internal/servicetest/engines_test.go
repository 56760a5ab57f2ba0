//go:build system || soak

package servicetest

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// An engine describes how to observe one of the workers in docs/engines.
type engine struct {
	name string
	// progress selects the state and the number of executions of the only job or workflow, and
	// whether its step has a checkpoint. The next two fields are the expected rows.
	progress, interrupted, recovered string
	// expire, if set, makes the engine's timeouts for a dead worker pass.
	expire string
	// unfinished counts the jobs or workflows that the engine will run again.
	unfinished string
}

var (
	dbosEngine = engine{
		name:        "dbos",
		progress:    "select status, recovery_attempts, exists(select from dbos.operation_outputs) from dbos.workflow_status",
		interrupted: "PENDING|1|f",
		recovered:   "SUCCESS|2|t",
		unfinished:  "select count(*) from dbos.workflow_status where status <> 'SUCCESS'",
	}
	riverEngine = engine{
		name:        "river",
		progress:    "select state, attempt, finalized_at is not null from river_job",
		interrupted: "running|1|f",
		recovered:   "completed|2|t",
		expire:      "update river_job set attempted_at = attempted_at - interval '2 hours'; delete from river_leader",
		unfinished:  "select count(*) from river_job where finalized_at is null",
	}
)

// A worker that is killed between the payment and the engine's checkpoint runs the step again, and
// the service receives one request. Neither a fork nor a new database pays again.
func TestEnginesPayOnceAcrossCrashes(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for _, e := range []engine{dbosEngine, riverEngine} {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			s := newEngineSetup(t, e)
			database := s.postgres.createDatabase("first")
			w := s.startWorker(database)
			killed := make(chan struct{})
			s.service.answerOnce("INV-1", func() int {
				w.kill()
				close(killed)
				return http.StatusCreated
			})
			w.submit("INV-1", 4200)
			select {
			case <-killed:
			case <-time.After(waitTimeout):
				t.Fatalf("the service received no charge; the worker printed:\n%s", w.output())
			}
			if got := s.postgres.query(database, e.progress); got != e.interrupted {
				t.Fatalf("progress after the crash = %q, want %q", got, e.interrupted)
			}
			if e.expire != "" {
				s.postgres.query(database, e.expire)
			}

			w = s.startWorker(database)
			w.await("INV-1: paid")
			s.awaitIdle(database)
			if got := s.postgres.query(database, e.progress); got != e.recovered {
				t.Errorf("progress after the recovery = %q, want %q", got, e.recovered)
			}
			s.service.wantRequests(t, "INV-1", 1)

			const duplicate = "INV-1: needs a person: refused: duplicate_effect"
			if e == dbosEngine {
				w.kill()
				s.startWorker(database, "-fork", "pay-INV-1").await(duplicate)
				w = s.startWorker(s.postgres.createDatabase("second"))
				w.submit("INV-1", 4200)
				w.await("INV-1: paid")
			} else {
				w.submit("INV-1", 4200)
				w.await(duplicate)
				// Another invoice gets the first job's ID, but must not get its effect.
				second := s.postgres.createDatabase("second")
				w = s.startWorker(second)
				w.submit("INV-2", 4200)
				w.await("INV-2: paid")
				if id := s.postgres.query(second, "select id from river_job"); id != "1" {
					t.Errorf("ID of the first job in a new database = %s, want 1", id)
				}
				w.submit("INV-1", 4200)
				w.await(duplicate)
			}
			s.service.wantRequests(t, "INV-1", 1)
		})
	}
}

// The workers wait while a payment can still succeed, and end with the verdict that the guide lists.
func TestEnginesFollowAdvice(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	for _, e := range []engine{dbosEngine, riverEngine} {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			s := newEngineSetup(t, e)
			n := s.node
			policy := string(must(os.ReadFile(filepath.Join(n.dir, "policy.cedar")))(t))
			writeFile(t, n.dir, "policy.cedar", policy+`
permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
forbid (principal, action == Action::"commit", resource == Operation::"charge") when { context.payload.cents == 777 };
`)
			n.mustRun("policy", "apply")
			database := s.postgres.createDatabase("first")
			w := s.startWorker(database, "-poll", "200ms")
			onEffect := func(command string, flags ...string) func(invoice string) {
				return func(invoice string) {
					n.mustRun(append([]string{command, s.findEffect(invoice)}, flags...)...)
				}
			}
			run := func(args ...string) func(string) { return func(string) { n.mustRun(args...) } }
			for _, c := range []struct {
				invoice       string
				cents, status int
				before        func(invoice string)
				waits         string // the detail of the verdict "later", which remedy ends
				remedy        func(invoice string)
				want          string
				requests      int
			}{
				{invoice: "accepted", cents: 1, status: 202, want: "accepted", requests: 1},
				{invoice: "declined", cents: 1, status: 402, want: "not paid", requests: 1},
				{invoice: "partial", cents: 1, status: 207, want: "needs a person: partial", requests: 1},
				{invoice: "invalid", cents: 0, want: "needs a person: refused: input_schema_violation"},
				{invoice: "throttled", cents: 1, status: 429, want: "paid", requests: 2},
				{invoice: "approved", cents: 777, waits: "waiting for approval", remedy: onEffect("approve", "--yes"), want: "paid", requests: 1},
				{invoice: "denied", cents: 777, waits: "waiting for approval", remedy: onEffect("deny", "--yes"), want: "needs a person"},
				{invoice: "lost", cents: 1, status: 500, waits: "unknown", remedy: onEffect("reconcile"), want: "paid", requests: 1},
				{invoice: "large", cents: 20000, waits: "refused: budget_exceeded",
					remedy: run("task", "amend", "payables", "--budget", "usd_cents=50000"), want: "paid", requests: 1},
				{invoice: "paused", cents: 1, before: run("pause", "--reason", "maintenance"), waits: "refused: paused",
					remedy: run("resume"), want: "paid", requests: 1},
			} {
				if c.status != 0 {
					s.service.answerOnce(c.invoice, func() int { return c.status })
				}
				if c.before != nil {
					c.before(c.invoice)
				}
				w.submit(c.invoice, c.cents)
				if c.waits != "" {
					w.await(c.invoice + ": later: " + c.waits)
				}
				if c.remedy != nil {
					c.remedy(c.invoice)
				}
				w.await(c.invoice + ": " + c.want)
				s.awaitIdle(database)
				s.service.wantRequests(t, c.invoice, c.requests)
			}
		})
	}
}

// An engineSetup is everything that a worker needs.
type engineSetup struct {
	t        *testing.T
	engine   engine
	program  string
	postgres *postgres
	service  *invoiceService
	node     *testNode
}

func newEngineSetup(t *testing.T, e engine) *engineSetup {
	t.Helper()
	s := &engineSetup{t: t, engine: e, postgres: startPostgres(t), program: filepath.Join(t.TempDir(), e.name)}
	testkit.Build(t, "../../../../docs/engines/"+e.name, s.program)
	s.service = startInvoiceService(t)
	s.node = startNode(t, nil, editContract(t, readTestdata(t, "invoice-charge.yaml"), "SERVICE", s.service.URL))
	s.node.mustRun("task", "open", "payables", "--holder", "main/producer", "--expires", "1h", "--budget", "usd_cents=10000")
	return s
}

func (s *engineSetup) awaitIdle(database string) {
	s.t.Helper()
	eventually(s.t, "the engine to finish its work", func() bool { return s.postgres.query(database, s.engine.unfinished) == "0" })
}

// findEffect returns the ID of the invoice's only effect.
func (s *engineSetup) findEffect(invoice string) string {
	s.t.Helper()
	var page wire.List[wire.Effect]
	check(s.t, json.Unmarshal([]byte(s.node.mustRun("list", "--resource", "invoice/"+invoice, "--json")), &page))
	if len(page.Items) != 1 {
		s.t.Fatalf("invoice %s has %d effects, want 1", invoice, len(page.Items))
	}
	return string(page.Items[0].EffectID)
}

type engineWorker struct {
	t     *testing.T
	input io.Writer
	log   string
	kill  func()
}

func (s *engineSetup) startWorker(database string, flags ...string) *engineWorker {
	t := s.t
	t.Helper()
	dir := t.TempDir()
	cmd := newServerCommand(dir, s.program, append([]string{"-database", database, "-data", s.node.dir}, flags...)...)
	w := &engineWorker{t: t, input: must(cmd.StdinPipe())(t), log: filepath.Join(dir, "log")}
	log := must(os.Create(w.log))(t)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	check(t, cmd.Start())
	w.kill = sync.OnceFunc(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	t.Cleanup(func() {
		w.kill()
		if t.Failed() {
			t.Logf("output of the worker:\n%s", w.output())
		}
	})
	return w
}

func (w *engineWorker) output() string { return string(must(os.ReadFile(w.log))(w.t)) }

func (w *engineWorker) submit(invoice string, cents int) {
	w.t.Helper()
	must(fmt.Fprintf(w.input, `{"invoice": %q, "cents": %d}`+"\n", invoice, cents))(w.t)
}

func (w *engineWorker) await(text string) {
	w.t.Helper()
	eventually(w.t, fmt.Sprintf("the worker to print %q", text), func() bool { return strings.Contains(w.output(), " "+text) })
}

// An invoiceService charges for every request, without detecting duplicates.
type invoiceService struct {
	*testkit.Service
	mu      sync.Mutex
	answers map[string]func() int
}

func startInvoiceService(t *testing.T) *invoiceService {
	s := &invoiceService{answers: map[string]func() int{}}
	s.Service = testkit.StartService(t, s.ServeHTTP)
	return s
}

// answerOnce sets the function that chooses the status for the invoice's next charge. It is called
// after the charge has been recorded.
func (s *invoiceService) answerOnce(invoice string, status func() int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers[invoice] = status
}

func (s *invoiceService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	invoice := strings.TrimPrefix(r.URL.Path, "/charges/")
	if r.Method == http.MethodGet {
		if s.CountPath(r.URL.Path) == 0 {
			w.WriteHeader(http.StatusNotFound)
		}
		return
	}
	status := http.StatusCreated
	if answer := s.answers[invoice]; answer != nil {
		delete(s.answers, invoice)
		status = answer()
	}
	w.WriteHeader(status)
}

func (s *invoiceService) wantRequests(t *testing.T, invoice string, want int) {
	t.Helper()
	if got := s.CountPath("/charges/" + invoice); got != want {
		t.Errorf("the service received %d charges for invoice %s, want %d", got, invoice, want)
	}
}
