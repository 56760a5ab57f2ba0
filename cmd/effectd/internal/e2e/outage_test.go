package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const patientContract = `name: pay
version: 1
input: {type: object, required: [invoice], additionalProperties: false, properties: {invoice: {type: string}}}
resource: invoice/${payload.invoice}
exposes: [invoice]
cost: {usd_cents: "100"}
expires: 24h
timeout: 5m
on_unreachable: wait
adapter: {kind: http, method: POST, url: "http://ADDRESS/payments", body: payload}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
`

// A stoppedService refuses connections until it is started. It owns its port from the beginning, so
// that no other program can receive its requests.
type stoppedService struct {
	address string
	socket  *os.File

	mu       sync.Mutex
	requests map[string]int // by body
}

func newStoppedService(t *testing.T) *stoppedService {
	t.Helper()
	syscall.ForkLock.RLock()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	syscall.CloseOnExec(fd)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	s := &stoppedService{socket: os.NewFile(uintptr(fd), "service"), requests: map[string]int{}}
	t.Cleanup(func() { s.socket.Close() })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	s.address = fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port)
	return s
}

func (s *stoppedService) start(t *testing.T) {
	t.Helper()
	if err := syscall.Listen(int(s.socket.Fd()), 1024); err != nil {
		t.Fatal(err)
	}
	listener, err := net.FileListener(s.socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.requests[string(body)]++
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
}

// With a new ledger's defaults, payments wait through an outage and a crash for as long as their
// operation allows, and each is then paid once. Only the soak tier waits for ten minutes. Every tier
// checks how long the payments could have waited.
func TestPaymentsWaitThroughOutageAndRestart(t *testing.T) {
	t.Parallel()
	count, outage := tiertest.Pick(20, 100, 3000), tiertest.Pick(0, 0, 10*time.Minute)
	serve, stop := tiertest.Pick(serve, serveInChildProcess, serveInChildProcess), tiertest.Pick(syscall.SIGTERM, syscall.SIGKILL, syscall.SIGKILL)
	dir, service := newLedgerDir(t), newStoppedService(t)
	writeFileInDir(t, dir, "operations/pay.yaml", strings.Replace(patientContract, "ADDRESS", service.address, 1))
	node := serve(t, dir)
	effectd(t, "task", "open", "shop", "--budget", "usd_cents=1000000", "--budget", "effects=10000", "--expires", "48h",
		"--holder", "main/producer", "--data", dir).want(t, 0)
	countIn := func(state wire.State) int {
		return int(decodeJSON[wire.Status](t, effectd(t, "ledger", "status", "--json", "--data", dir)).Effects[state])
	}
	payload := func(n int) string { return fmt.Sprintf(`{"invoice":"%d"}`, n) }

	producer := openClient(t, client.Config{Data: dir, User: "producer"})
	var submits errgroup.Group
	submits.SetLimit(16)
	for n := range count {
		submits.Go(func() error {
			run, step := events.RunID("march"), events.CausalID(fmt.Sprint(n))
			r := wire.SubmitRequest{Wait: wire.WaitAdmitted, PrepareRequest: wire.PrepareRequest{TaskID: "shop", Operation: "pay",
				Payload: events.Raw(payload(n)), SealedContext: wire.SealedContext{RunID: &run, CausalID: &step}}}
			if n%5 == 0 {
				_, err := producer.Queue(t.Context(), r)
				return err
			}
			_, err := producer.Submit(t.Context(), r)
			return err
		})
	}
	if err := submits.Wait(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "every payment is admitted", func() bool { return countIn(wire.StateAdmitted) == count })
	for _, step := range []string{"0", "1"} { // one was queued, and one was submitted
		x := decodeJSON[wire.Effect](t, effectd(t, "get", "--run-id", "march", "--step", step, "--json", "--data", dir))
		if got := x.ExpiresAt.Sub(x.CreatedAt); got != 24*time.Hour {
			t.Fatalf("lifetime of step %s = %v, want 24h", step, got)
		}
	}

	time.Sleep(outage / 2)
	node.signalAndWait(t, stop)
	serve(t, dir)
	time.Sleep(outage / 2)
	if got := countIn(wire.StateAdmitted); got != count {
		t.Fatalf("%d payments are waiting after the outage, want %d", got, count)
	}
	service.start(t)
	recovered := time.Now()
	eventually(t, "every payment has ended", func() bool { return countIn(wire.StateSettled) == count })
	t.Logf("%d payments waited for %v, and ended within %v after that", count, outage, time.Since(recovered).Round(time.Second))

	service.mu.Lock()
	defer service.mu.Unlock()
	for n := range count {
		if got := service.requests[payload(n)]; got != 1 {
			t.Errorf("invoice %d was paid %d times, want once", n, got)
		}
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
}
