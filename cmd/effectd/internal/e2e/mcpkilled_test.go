package e2e

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/embedded/payments"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// billCount is the number of bills that the scripted agent pays. With 36 bills, each process is
// killed once at each kill point.
var billCount = tiertest.Pick(0, 36, 100)

// agentEnv is the name of an environment variable that makes the test binary run as the scripted
// agent. The variable's value is the path of the data directory.
const agentEnv = "EFFECTD_TEST_AGENT"

// payBills implements the scripted agent, which runs in a separate process. When it reads a line
// such as "pay 7", it pays that bill, retrying with the same step name until it gets a result, and
// then prints a line such as "paid 7 settled". It also prints "server PID" each time it starts an
// MCP server.
func payBills(dir string) error {
	tell := func(format string, args ...any) { fmt.Printf(format+"\n", args...) }
	connect := func(ctx context.Context) (*testAgent, error) {
		cmd := exec.Command(os.Getenv("EFFECTD_TEST_BINARY"), "mcp", "--data", dir, "--task", "bills")
		cmd.Stderr = os.Stderr
		session, err := sdk.NewClient(&sdk.Implementation{Name: "agent", Version: "1"}, nil).Connect(ctx, &sdk.CommandTransport{Command: cmd}, nil)
		if err != nil {
			return nil, err
		}
		tell("server %d", cmd.Process.Pid)
		return &testAgent{ClientSession: session}, nil
	}
	ctx := context.Background()
	var a *testAgent
	for orders := bufio.NewScanner(os.Stdin); orders.Scan(); {
		n := strings.TrimPrefix(orders.Text(), "pay ")
		for over := false; !over; {
			if a == nil {
				var err error
				if a, err = connect(ctx); err != nil {
					a = nil
					continue // the node is restarting
				}
			}
			r, err := a.tryCall(ctx, "charge", chargeToolArguments("bill-"+n, "shop-"+n, 1))
			if err != nil { // the outcome is unknown
				_ = a.Close()
				a = nil
				continue
			}
			if r.isError {
				return fmt.Errorf("bill %s: %s", n, r.text)
			}
			over = r.State == wire.StateSettled || r.State == wire.StateUnknown
			if over {
				tell("paid %s %s", n, r.State)
			}
		}
	}
	return nil
}

// A killProxy is a payment service proxy that kills a process during a charge, either before the
// service receives the request or before the response is returned. Every received request is
// forwarded, even if the sender has died.
type killProxy struct {
	beforeRequest  atomic.Pointer[func()] // runs before the request is forwarded
	beforeResponse atomic.Pointer[func()] // runs before the response is returned
}

func (p *killProxy) start(t *testing.T, service string) string {
	t.Helper()
	strike := func(r *http.Request, now *atomic.Pointer[func()]) {
		if r.Method == http.MethodPost {
			if f := now.Swap(nil); f != nil {
				(*f)()
			}
		}
	}
	proxy := testkit.NewForwarder(t, service, nil)
	proxy.ModifyResponse = func(r *http.Response) error { strike(r.Request, &p.beforeResponse); return nil }
	front := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		strike(r, &p.beforeRequest)
		// Give the request a new context that is detached from the client. The context must be
		// cancelable, because otherwise the reverse proxy aborts the request when the client
		// disconnects.
		alive, done := context.WithCancel(context.WithoutCancel(r.Context()))
		defer done()
		proxy.ServeHTTP(w, r.WithContext(alive))
	})
	return front.URL + mustGet(url.Parse(service))(t).Path
}

// An agent pays a series of bills while the node, the MCP server and the agent itself are each
// killed at every stage of a payment. Each bill must still be charged exactly once.
func TestAgentPaysEachBillOnceDespiteKills(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	var g killProxy
	contract := payments.Contract(g.start(t, service.URL))
	if err := os.WriteFile(filepath.Join(dir, "operations", "charge.yaml"), []byte(contract), 0o600); err != nil {
		t.Fatal(err)
	}
	node := serveInChildProcess(t, dir)
	effectd(t, "task", "open", "bills", "-b", "usd_cents=100", "--holder", "main/producer", "--data", dir).want(t, 0)
	a := startAgentProcess(t, dir)

	kill := map[string]func(){
		"node":   func() { node.signalAndWait(t, syscall.SIGKILL) },
		"server": func() { a.killServer(t) },
		"agent":  func() { a.kill() },
	}
	revive := map[string]func(){
		"node":   func() { node = serveInChildProcess(t, dir) },
		"server": func() {},
		"agent":  func() { a = startAgentProcess(t, dir) },
	}
	who := []string{"node", "server", "agent"}
	for n := range billCount {
		if n%4 != 0 { // most bills are paid without killing any process
			a.pay(t, n)
			a.awaitPaid(t, n)
			continue
		}
		victim, moment := who[n/4%3], n/12%3
		killed := make(chan struct{})
		strike := func() { kill[victim](); close(killed) }
		switch moment {
		case 0: // kill before the agent makes the request
			strike()
		case 1: // kill before the service receives the request
			g.beforeRequest.Store(&strike)
			a.pay(t, n)
		case 2: // kill before the service's response is returned
			g.beforeResponse.Store(&strike)
			a.pay(t, n)
		}
		<-killed
		revive[victim]()
		// A newly started agent must also be told to pay the current bill.
		if moment == 0 || victim == "agent" {
			a.pay(t, n)
		}
		a.awaitPaid(t, n)
	}
	charges, again := service.Charges()
	if charges != billCount || again != 0 {
		t.Errorf("%d charges for %d bills, %d sent again", charges, billCount, again)
	}
	effectd(t, "verify", "--data", dir).want(t, 0)
}

// An agentProcess is a handle to a child process that runs the scripted agent.
type agentProcess struct {
	cmd    *exec.Cmd
	orders *bufio.Writer
	lines  chan string
	server int
}

func startAgentProcess(t *testing.T, dir string) *agentProcess {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), agentEnv+"="+dir, "EFFECTD_TEST_BINARY="+testkit.Effectd(t))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	p := &agentProcess{cmd: cmd, orders: bufio.NewWriter(in), lines: make(chan string, 10*billCount)}
	go func() {
		defer close(p.lines)
		for text := bufio.NewScanner(out); text.Scan(); {
			p.lines <- text.Text()
		}
		_ = cmd.Wait()
	}()
	t.Cleanup(p.kill)
	return p
}

func (p *agentProcess) kill() { _ = p.cmd.Process.Kill() }

// killServer kills the agent's MCP server process, if one is running.
func (p *agentProcess) killServer(t *testing.T) {
	t.Helper()
	for more := true; more; {
		select {
		case line := <-p.lines:
			p.handleLine(line)
		default:
			more = false
		}
	}
	if p.server != 0 {
		_ = syscall.Kill(p.server, syscall.SIGKILL)
	}
}

func (p *agentProcess) handleLine(line string) {
	if pid, ok := strings.CutPrefix(line, "server "); ok {
		p.server, _ = strconv.Atoi(pid)
	}
}

func (p *agentProcess) pay(t *testing.T, n int) {
	t.Helper()
	if _, err := fmt.Fprintf(p.orders, "pay %d\n", n); err != nil {
		t.Fatal(err)
	}
	if err := p.orders.Flush(); err != nil {
		t.Fatal(err)
	}
}

// awaitPaid waits until the agent reports the result for a bill.
func (p *agentProcess) awaitPaid(t *testing.T, n int) {
	t.Helper()
	for late := time.After(waitTimeout); ; {
		select {
		case line, running := <-p.lines:
			if !running {
				t.Fatalf("the agent exited before it paid bill %d", n)
			}
			if p.handleLine(line); strings.HasPrefix(line, fmt.Sprintf("paid %d ", n)) {
				return
			}
		case <-late:
			t.Fatalf("bill %d is not paid", n)
		}
	}
}
