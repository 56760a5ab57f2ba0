package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A notifySocket receives a service's sd_notify messages, as systemd does.
type notifySocket struct{ socket *net.UnixConn }

func newNotifySocket(t *testing.T) (notifySocket, string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	return notifySocket{socket}, path
}

// waitForMessage waits for a message that contains the given line, and returns the whole message.
func (n notifySocket) waitForMessage(t *testing.T, line string) string {
	t.Helper()
	if err := n.socket.SetReadDeadline(time.Now().Add(waitTimeout)); err != nil {
		t.Fatal(err)
	}
	for buffer := make([]byte, 4096); ; {
		size, err := n.socket.Read(buffer)
		if err != nil {
			t.Fatalf("no %s: %v", line, err)
		}
		if text := string(buffer[:size]); strings.Contains("\n"+text+"\n", "\n"+line+"\n") {
			return text
		}
	}
}

// A blockingService is a fake payment service that holds back all of its responses until its `open`
// channel is closed.
type blockingService struct {
	*httptest.Server
	open chan struct{}
	keys chan string // receives the idempotency key of each request
}

func newBlockingService(t *testing.T, token string) *blockingService {
	s := &blockingService{open: make(chan struct{}), keys: make(chan string, 100)}
	s.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		s.keys <- r.Header.Get("Idempotency-Key")
		<-s.open
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, `{"id": "ch_1", "amount": 1}`)
	}))
	t.Cleanup(s.Close)
	return s
}

// The node tells the service manager when it is ready, that it is still alive, and when it is
// shutting down. If it is shut down under load, it first completes the sends that are in flight, so
// no effect is lost or sent twice. The test also covers reading the payment service's token from a
// systemd credential.
func TestGracefulShutdownUnderLoad(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, credentials := newLedgerDir(t), t.TempDir()
	service := newBlockingService(t, "a credential")
	writeFileInDir(t, dir, "operations/charge.yaml", payments.Contract(service.URL))
	writeFileInDir(t, credentials, payments.Token, "a credential\n")
	manager, socket := newNotifySocket(t)
	serving := func() *exec.Cmd {
		cmd := exec.Command(effectdBinaryPath(t), "serve", "--data", dir, "--listen", "127.0.0.1:0")
		cmd.Env = append(os.Environ(), "CREDENTIALS_DIRECTORY="+credentials, "NOTIFY_SOCKET="+socket, "WATCHDOG_USEC=400000")
		return cmd
	}
	node := startChildProcess(t, serving())
	if said := manager.waitForMessage(t, "READY=1"); !strings.Contains(said, "\nSTATUS="+node.first) {
		t.Errorf("%q, and on standard output %q", said, node.first)
	}
	manager.waitForMessage(t, "WATCHDOG=1")
	effectd(t, "doctor", "--data", dir).wantStdout(t, payments.Token+" of charge: provided as a systemd credential")

	effectd(t, "task", "open", "shop", "-b", "usd_cents=1000", "--holder", "main/producer", "--data", dir).want(t, 0)
	submit := func(n int) []string {
		return []string{"submit", "--json", "-t", "shop", "-o", "charge", "--run-id", "r", "--causal-id", fmt.Sprint(n), "--data", dir, `{"account":"a","amount":1}`}
	}
	charge := func(n int, more ...string) cmdResult { return effectd(t, append(submit(n), more...)...) }
	const sent, late = 5, 10
	keys := map[string]int{}
	for n := range sent {
		charge(n).want(t, 0)
		keys[<-service.keys]++
	}
	// Any result is acceptable. A request that arrives as the node exits gets no reply.
	var asking sync.WaitGroup
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	for n := range late {
		asking.Go(func() { invocation{}.execute(ctx, strings.NewReader(""), io.Discard, io.Discard, submit(sent+n)) })
	}
	stopped := make(chan int, 1)
	go func() { stopped <- node.signalAndWait(t, syscall.SIGTERM) }()
	manager.waitForMessage(t, "STOPPING=1")
	manager.waitForMessage(t, "WATCHDOG=1")
	close(service.open)
	if code := <-stopped; code != 0 {
		t.Fatalf("exit code %d\n%s", code, node.errs)
	}
	giveUp()
	asking.Wait()

	startChildProcess(t, serving())
	for n := range sent + late {
		x := decodeJSON[wire.Effect](t, charge(n, "--wait", "terminal").want(t, 0))
		if x.State != wire.StateSettled || x.Outcome != events.OutcomeSucceeded || n < sent && !x.Repeat {
			t.Errorf("%d: %s, repeat %v", n, describeState(&x), x.Repeat)
		}
	}
	for range late {
		keys[<-service.keys]++
	}
	if len(service.keys) > 0 || len(keys) != sent+late {
		t.Errorf("some effects were sent more than once: %v, and %d more requests", keys, len(service.keys))
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
}

// The watchdog is fed only while the liveness check passes.
func TestWatchdogIsFedOnlyWhileLive(t *testing.T) {
	t.Parallel()
	states := make(chan string, 1)
	s := &supervisor{log: slog.New(slog.DiscardHandler), notify: func(state string) error {
		select {
		case states <- state:
		default:
		}
		return nil
	}}
	ctx, cancel := context.WithCancel(t.Context())
	asked, answers, ended := make(chan bool), make(chan error), make(chan bool)
	go func() {
		defer close(ended)
		s.feedWatchdog(ctx, time.Millisecond, func(time.Duration) error { asked <- true; return <-answers })
	}()
	for range 3 {
		<-asked
		answers <- errors.New("it hangs")
	}
	<-asked // a new check has started, so the previous one has finished
	if len(states) > 0 {
		t.Errorf("sent %s while the node hangs", <-states)
	}
	answers <- nil
	if state := <-states; state != "WATCHDOG=1" {
		t.Errorf("sent %s", state)
	}
	cancel()
	for done := false; !done; {
		select {
		case <-asked:
			answers <- nil
		case <-ended:
			done = true
		}
	}
}
