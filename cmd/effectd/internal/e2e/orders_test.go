package e2e

import (
	"fmt"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// orderChargeContract describes a service that does not deduplicate.
const orderChargeContract = `name: charge
version: 1
payload: plain
input: {type: object, required: [account, amount], additionalProperties: false, properties: {account: {type: string}, amount: {type: integer}}}
resource: account/${payload.account}
exposes: [account]
expires: 1h
timeout: 10s
keep_trying: true
adapter: {kind: http, method: POST, url: "URL/${payload.account}"}
outcomes: [{when: response.status == 200, outcome: succeeded, means: completed}]
`

// The sample pays each order once, while it, the node and the NATS server are killed.
func TestOrdersSamplePaysEachOrderOnce(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	orders := tiertest.Pick(400, 400, 5000)
	bank := testkit.StartService(t, nil)
	timesPaid := func(account string) int { return bank.CountPath("/" + account) }

	l := newPlainLedger(t, t.TempDir())
	ledgerServer := newKillableServer(t, l.effectd("nats-config", "--store", t.TempDir())+longAuthTimeoutConfig)
	shopServer := newKillableServer(t, fmt.Sprintf("jetstream {store_dir: %q}\n", t.TempDir()))
	l.url, l.env = ledgerServer.url, []string{"ORDERS_URL=" + shopServer.url}
	writeFileInDir(t, l.data, "effectd.yaml", singleReplicaConfig)
	l.effectd("init", "--nats", l.url)
	writeFileInDir(t, l.data, "operations/charge.yaml", strings.ReplaceAll(orderChargeContract, "URL", bank.URL))
	flags := []string{"--nats", l.url, "--nkey", filepath.Join(l.data, "keys", "ledger.nk")}
	node := serveInChildProcess(t, l.data, flags...)
	l.effectd("task", "open", "shop", "--budget", fmt.Sprint("effects=", 2*orders), "--holder", "main/producer")

	shop := mustGet(nats.Connect(shopServer.url, nats.Timeout(waitTimeout), nats.MaxReconnects(-1)))(t)
	t.Cleanup(shop.Close)
	js := mustGet(jetstream.New(shop, jetstream.WithDefaultTimeout(waitTimeout)))(t)
	mustGet(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}}))(t)
	malformed := []string{"{", `{"account":"nameless","amount":1}`, `{"id":"large","account":"` + strings.Repeat("x", 200<<10) + `"}`}
	for _, body := range malformed {
		mustGet(js.Publish(t.Context(), "orders", []byte(body)))(t)
	}
	publish := func(from, to int) {
		for n := from; n < to; n++ {
			mustGet(js.Publish(t.Context(), "orders", fmt.Appendf(nil, `{"id":"%d","account":"%[1]d","amount":1}`, n)))(t)
		}
	}

	program := l.program("nats.js", "orders")
	sample := l.start(program)
	kills := []func(){
		func() {
			sample.kill()
			sample = l.start(program)
		},
		func() {
			node.signalAndWait(t, syscall.SIGKILL)
			node = serveInChildProcess(t, l.data, flags...)
		},
		func() { // the sample dies with an order that the queue does not have
			ledgerServer.kill()
			publish(orders-1, orders)
			sample.awaitOutput("waiting:")
			sample.kill()
			ledgerServer.start()
			sample = l.start(program)
		},
		func() {
			ledgerServer.kill()
			shopServer.kill()
			ledgerServer.start()
			shopServer.start()
		},
	}
	for i, kill := range kills {
		from, to := i*(orders-1)/len(kills), (i+1)*(orders-1)/len(kills)
		publish(from, to)
		publish(from, from+10) // as after a lost acknowledgement
		sample.await("it works on the new orders", func() bool { return timesPaid(fmt.Sprint(from)) > 0 })
		kill()
	}

	eventually(t, "the test has reconnected", func() bool { return shop.Stats().Reconnects > 0 && shop.IsConnected() })
	sample.await("only the malformed orders are unacknowledged", func() bool {
		c, err := js.Consumer(t.Context(), "ORDERS", "payments")
		return err == nil && c.CachedInfo().NumPending == 0 && c.CachedInfo().NumAckPending == len(malformed)
	})
	// A kill between a claim and its send leaves an unknown effect, which an operator resolves from the bank's records.
	unknown := 0
	eventually(t, "every order is paid", func() bool {
		r := effectd(t, "list", "--state", "unknown", "--json", "--data", l.data)
		if r.code != 0 {
			return false
		}
		for _, x := range decodeJSON[wire.List[wire.Effect]](t, r).Items {
			unknown++
			settle := []string{"settle", string(x.EffectID), "--source", "bank", "--reference", "statement", "--yes", "--outcome"}
			if timesPaid(path.Base(x.Resource)) > 0 {
				l.effectd(append(settle, "succeeded")...)
				continue
			}
			l.effectd(append(settle, "no_effect")...)
			l.effectd("retry", string(x.EffectID), "--replace", "--yes")
		}
		return len(bank.Sends()) >= orders
	})
	for n := range orders {
		if got := timesPaid(fmt.Sprint(n)); got != 1 {
			t.Errorf("order %d was paid %d times, want once", n, got)
		}
	}
	t.Logf("%d orders, of which %d were unknown after a kill", orders, unknown)
	l.effectd("verify")
}

// A killableServer is a NATS server that keeps its address when it is started again.
type killableServer struct {
	url         string
	start, kill func()
}

func newKillableServer(t *testing.T, config string) killableServer {
	t.Helper()
	port, file := fmt.Sprint(porttest.Free(t)), writeTempFile(t, "server.conf", config)
	var process *backgroundCmd
	start := func() {
		cmd := exec.Command("sh", "-c", `exec "$0" "$@" 2>&1`, requireNATSServer(t), "-c", file, "-a", "127.0.0.1", "-p", port)
		process = startAndWaitForOutput(t, cmd, "Server is ready")
	}
	start()
	return killableServer{"nats://127.0.0.1:" + port, start, func() { process.signalAndWait(t, syscall.SIGKILL) }}
}
