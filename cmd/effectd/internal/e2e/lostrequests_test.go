package e2e

import (
	"encoding/json/v2"
	"fmt"
	"net/http"
	"os/exec"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	lossyPayments = 1000
	// lateBookingDelay is between the timeout and the settling window of the page's operation.
	lateBookingDelay = 3 * time.Second
)

// A lossyBank does not detect duplicates. A customer's number decides the fault, so that no payment
// is lost more than twice. The bank also holds one send and later one query until the node has died.
type lossyBank struct {
	t *testing.T

	mu        sync.Mutex
	requests  map[int]int          // by customer
	charges   map[int]int          // by customer
	bookedAt  map[string]time.Time // by idempotency key
	isQueried map[string]bool      // by idempotency key
	held      int                  // the number of calls that have been held
}

// startLossyBank starts a bank, and gives the ledger the operation of "Finish lost requests".
func startLossyBank(t *testing.T, data string) *lossyBank {
	b := &lossyBank{t: t, requests: map[int]int{}, charges: map[int]int{}, bookedAt: map[string]time.Time{}, isQueried: map[string]bool{}}
	service := testkit.StartService(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			b.handleQuery(w, r)
		} else {
			b.handleCharge(w, r)
		}
	})
	_, file, _ := strings.Cut(readDocPage(t, "lost-requests.md"), "<<'YAML'\n")
	file, _, _ = strings.Cut(file, "YAML\n")
	writeFileInDir(t, data, "operations/charge.yaml", strings.ReplaceAll(file, "http://"+tutorialServiceAddr, service.URL))
	return b
}

func (b *lossyBank) handleCharge(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Account string `json:"account"`
	}
	if err := json.UnmarshalRead(r.Body, &body); err != nil {
		panic(http.ErrAbortHandler) // the node died during the send
	}
	customer, err := strconv.Atoi(strings.TrimPrefix(body.Account, "customer-"))
	if err != nil {
		b.t.Errorf("account = %q, want a numbered customer", body.Account)
	}

	b.mu.Lock()
	b.requests[customer]++
	isFirst := b.requests[customer] == 1
	isRequestLost := isFirst && customer%10 == 3 || b.requests[customer] == 2 && customer%250 == 3
	isResponseLost := isFirst && customer%10 == 7
	isLate := isFirst && customer%25 == 0
	isHeld := b.held == 0 && len(b.requests) >= lossyPayments/3
	if isHeld {
		b.held++
	}
	if !isRequestLost {
		at := time.Now()
		if isLate {
			at = at.Add(lateBookingDelay)
		}
		b.charges[customer]++
		b.bookedAt[r.Header.Get("Idempotency-Key")] = at
	}
	b.mu.Unlock()

	switch {
	case isHeld, isLate:
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	case isRequestLost, isResponseLost:
		panic(http.ErrAbortHandler)
	}
	fmt.Fprintf(w, `{"id": "ch_%s"}`, r.Header.Get("Idempotency-Key"))
}

func (b *lossyBank) handleQuery(w http.ResponseWriter, r *http.Request) {
	key := path.Base(r.URL.Path)
	b.mu.Lock()
	// Only a first query is held, because the one after a second comes five minutes later.
	isHeld := b.held == 1 && len(b.requests) >= 2*lossyPayments/3 && !b.isQueried[key]
	if isHeld {
		b.held++
	}
	b.isQueried[key] = true
	at, isCharged := b.bookedAt[key]
	b.mu.Unlock()

	switch {
	case isHeld:
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	case isCharged && !at.After(time.Now()):
		fmt.Fprintf(w, `{"id": "ch_%s"}`, key)
	default:
		http.Error(w, `{"code": "no_such_charge"}`, http.StatusNotFound)
	}
}

// await waits for a condition on the bank's fields.
func (b *lossyBank) await(what string, ok func() bool) {
	b.t.Helper()
	began := time.Now()
	eventually(b.t, what, func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return ok()
	})
	b.t.Logf("waited %.1f s until %s", time.Since(began).Seconds(), what)
}

// payThroughCrashes queues the payments with the sample producer, and calls crash during a send and
// during a query. After the producer has started, no command changes the ledger.
func (l *plainLedger) payThroughCrashes(b *lossyBank, crash func()) {
	t := l.t
	t.Helper()
	producer := l.start(l.program("nats.go", "pay"), "-server", l.url, "-count", fmt.Sprint(lossyPayments))
	b.await("a send is held", func() bool { return b.held >= 1 })
	crash()
	b.await("a query is held", func() bool { return b.held == 2 })
	crash()
	producer.awaitOutput(fmt.Sprint("queued ", lossyPayments))
	b.await("every customer is charged", func() bool { return len(b.charges) == lossyPayments })

	var budget wire.Budget
	eventually(t, "the task holds nothing", func() bool {
		time.Sleep(250 * time.Millisecond) // leaves the processor to the nodes
		budget = decodeJSON[wire.Task](t, effectd(t, "task", "get", "shop", "--json", "--data", l.data).want(t, 0)).Budgets["usd_cents"]
		return budget.Spent+budget.Available == budget.Max
	})
	if want := int64(lossyPayments * 500); budget.Spent != want {
		t.Errorf("spent = %d cents, want %d", budget.Spent, want)
	}
	if items := decodeJSON[wire.Attention](t, effectd(t, "attention", "--json", "--data", l.data)).Items; len(items) > 0 {
		t.Errorf("attention = %+v, want no items", items)
	}
	l.effectd("verify")
	b.mu.Lock()
	defer b.mu.Unlock()
	for customer := 1; customer <= lossyPayments; customer++ {
		if n := b.charges[customer]; n != 1 {
			t.Errorf("customer %d was charged %d times, want once", customer, n)
		}
	}
}

func (l *plainLedger) openShopTask() {
	l.t.Helper()
	l.effectd("task", "open", "shop", "--holder", "main/producer", "--budget", "USD=10000", "--budget", "effects=2000")
}

// Queued payments meet lost requests, lost responses, late bookings and two kills of the node. Each
// is paid once, without a person.
func TestLostRequestsAreFinished(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, address := t.TempDir(), fmt.Sprint("127.0.0.1:", porttest.Free(t))
	l := &plainLedger{t: t, dir: dir, data: filepath.Join(dir, "effectd-data"), url: "nats://" + address}
	l.effectd("init")
	bank := startLossyBank(t, l.data)
	node := serveInChildProcess(t, l.data, "--listen", address)
	l.openShopTask()
	l.payThroughCrashes(bank, func() {
		node.signalAndWait(t, syscall.SIGKILL)
		node = serveInChildProcess(t, l.data, "--listen", address)
	})
}

// The same holds for two nodes on three servers, if a killed leader comes back after the failover.
func TestLostRequestsAreFinishedOnCluster(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	// Each kill waits for this timeout. A failover that a stall causes does the payments no harm.
	const failoverConfig = "failover_timeout: 5s\n"
	c := startRunbookCluster(t, "")
	ca := filepath.Join(c.dir, "server.pem")
	l := &plainLedger{t: t, dir: c.dir, data: c.data, url: c.url, env: []string{"SSL_CERT_FILE=" + ca}}
	bank := startLossyBank(t, c.data)
	dirs := [2]string{c.data, filepath.Join(c.dir, "second")}
	var nodes [2]*backgroundCmd
	start := func(i int) {
		nodes[i] = startChildProcess(t, exec.Command(testkit.Effectd(t), serveArgs(dirs[i], c.flags())...))
	}
	editFile(t, filepath.Join(dirs[0], "effectd.yaml"), func(text string) string {
		return strings.Replace(text, longFailoverTimeoutConfig, failoverConfig, 1)
	})
	start(0)
	l.openShopTask()
	runBinary(t, append([]string{"join", "--data", dirs[1], "--tls-ca", ca}, c.flags()...)...).want(t, 0)
	for _, name := range []string{"keys/payload.xk", "keys/heads.key"} { // the nodes have no root key
		writeFileInDir(t, dirs[1], name, readFile(t, filepath.Join(dirs[0], name)))
	}
	editFile(t, filepath.Join(dirs[1], "effectd.yaml"), func(text string) string { return text + failoverConfig })
	start(1)

	// Node 0 leads until node 1 logs that it does.
	isLeader := func(i int) bool {
		log := nodes[i].errs.String()
		return strings.LastIndex(log, "this node is now the leader") > strings.LastIndex(log, "this node is now a standby")
	}
	l.payThroughCrashes(bank, func() {
		leader, standby := 0, 1
		if isLeader(1) {
			leader, standby = 1, 0
		}
		nodes[leader].signalAndWait(t, syscall.SIGKILL)
		eventually(t, "the standby takes over", func() bool { return isLeader(standby) })
		start(leader)
	})
}
