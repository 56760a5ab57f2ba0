//go:build system || soak

package servicetest

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const invoiceContract = `name: transfer
version: 1
payload: protected
input: {type: object, required: [invoice, cents], properties: {invoice: {type: integer}, cents: {type: integer}}}
exposes: [invoice, cents]
resource: invoice/${payload.invoice}
cost: {usd_cents: payload.cents}
expires: 1h
timeout: 10m
concurrency: 32
secrets: [BANK_KEY]
adapter: {kind: http, method: POST, url: "%[1]s", headers: {Authorization: "Bearer ${secret.BANK_KEY}"}}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed}
  - {when: response.status == 402, outcome: no_effect, expected: true}
reconcile:
  auto: %[2]t
  query: {url: "%[1]s/${idempotency_key}", headers: {Authorization: "Bearer ${secret.BANK_KEY}"}}
  rules:
    - {when: response.status == 200, outcome: succeeded, means: completed, cost: {usd_cents: response.json.cents}}
`

const (
	transferSecret = "the key of the transfer bank"
	// The invoices below each of these numbers have the named state at the backup, unless an earlier
	// number covers them. The others are first requested in the gap, or after the restore.
	settledAtBackup, unknownAtBackup, sendingAtBackup, preparedAtBackup = 30, 33, 36, 39

	transferInvoices = 300
	gapPayments      = 200
	transferWorkers  = 8
)

type invoicePayment struct {
	Invoice int   `json:"invoice"`
	Cents   int64 `json:"cents"`
}

func isDeclinedInvoice(invoice int) bool { return invoice%20 == 7 }

// An invoiceBank detects no duplicates. Its record is the test's oracle.
type invoiceBank struct {
	lost chan struct{} // closed once the first node is dead

	mu     sync.Mutex
	paid   []invoicePayment
	keys   map[string]invoicePayment
	inGap  int // payments that the backup knows nothing of
	isHeld map[int]bool
}

func (b *invoiceBank) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var x invoicePayment
	switch {
	case r.Header.Get("Authorization") != "Bearer "+transferSecret:
		w.WriteHeader(http.StatusUnauthorized)
	case r.Method == http.MethodGet:
		b.answerQuery(w, r.URL.Path[1:])
	case json.UnmarshalRead(r.Body, &x) != nil:
		w.WriteHeader(http.StatusBadRequest)
	case isDeclinedInvoice(x.Invoice):
		w.WriteHeader(http.StatusPaymentRequired)
	case b.pay(r.Header.Get("Idempotency-Key"), x):
		<-b.lost
	case x.Invoice >= settledAtBackup && x.Invoice < unknownAtBackup:
		panic(http.ErrAbortHandler)
	}
}

func (b *invoiceBank) hasLostNode() bool {
	select {
	case <-b.lost:
		return true
	default:
		return false
	}
}

// pay reports whether the response is withheld until the node is lost.
func (b *invoiceBank) pay(key string, x invoicePayment) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.paid, b.keys[key] = append(b.paid, x), x
	if b.hasLostNode() {
		return false
	}
	if x.Invoice >= preparedAtBackup {
		b.inGap++
	}
	isSendingAtBackup := x.Invoice >= unknownAtBackup && x.Invoice < sendingAtBackup
	if isSendingAtBackup || b.inGap > gapPayments-transferWorkers {
		b.isHeld[x.Invoice] = true
	}
	return b.isHeld[x.Invoice]
}

// answerQuery answers only the restored node, so that the backup has unknown effects.
func (b *invoiceBank) answerQuery(w http.ResponseWriter, key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch x, isPaid := b.keys[key]; {
	case !b.hasLostNode():
		w.WriteHeader(http.StatusServiceUnavailable)
	case !isPaid:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.MarshalWrite(w, x)
	}
}

func (b *invoiceBank) countHeld() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.isHeld)
}

func (b *invoiceBank) exportKeys(withInvoices bool) (text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for key, x := range b.keys {
		text += key + "\n"
		if withInvoices {
			text += fmt.Sprintf("invoice/%d\n", x.Invoice)
		}
	}
	return text
}

func newTransferRequest(invoice int) wire.PrepareRequest {
	return wire.PrepareRequest{TaskID: "work", Operation: "transfer", Payload: events.CanonicalOf(invoicePayment{invoice, int64(1000 + invoice)}),
		SealedContext: wire.SealedContext{RunID: new(events.RunID("invoices")), CausalID: new(events.CausalID(fmt.Sprint(invoice)))}}
}

// requestTransfers requests a range of invoices, each until the reply that `wait` selects. It returns the first error.
func requestTransfers(ctx context.Context, c *client.Client, from, until int, wait string) error {
	invoices, errs := make(chan int, until-from), make(chan error, transferWorkers+1)
	for invoice := from; invoice < until; invoice++ {
		invoices <- invoice
	}
	close(invoices)
	var workers sync.WaitGroup
	for range transferWorkers {
		workers.Go(func() {
			for invoice := range invoices {
				if _, err := c.Submit(ctx, wire.SubmitRequest{PrepareRequest: newTransferRequest(invoice), Wait: wait, TimeoutMS: 60_000}); err != nil {
					errs <- fmt.Errorf("invoice %d: %w", invoice, err)
					return
				}
			}
		})
	}
	workers.Wait()
	errs <- nil
	return <-errs
}

// A lossOperator knows only the root key, the secret and the bank's export, and does what is printed.
type lossOperator struct {
	t        *testing.T
	dir      string // the working and home directory
	export   func() string
	repeat   func() // starts the producer
	commands []string
}

var (
	printedCommandPattern = regexp.MustCompile(`^ +(\S.*)$`)
	printedSecretsPattern = regexp.MustCompile(`^\d+\. Put these secrets in (\S+) .*: BANK_KEY$`)
)

func (o *lossOperator) newShell(line string) *exec.Cmd {
	o.commands = append(o.commands, line)
	cmd := newServerCommand(o.dir, "sh", "-c", line)
	cmd.Env = []string{"HOME=" + o.dir, "PATH=" + filepath.Dir(testkit.Effectd(o.t)) + ":" + os.Getenv("PATH")}
	return cmd
}

func (o *lossOperator) run(line string) string {
	o.t.Helper()
	out, err := o.newShell(line).CombinedOutput()
	o.t.Logf("$ %s\n%s", line, out)
	if err != nil {
		o.t.Fatalf("%s: %v, want exit code 0", line, err)
	}
	return string(out)
}

// follow takes the printed steps in order, and turns to the output of any command that has further ones.
func (o *lossOperator) follow(printed string) {
	for line := range strings.SplitSeq(printed, "\n") {
		command := printedCommandPattern.FindStringSubmatch(line)
		switch secrets := printedSecretsPattern.FindStringSubmatch(line); {
		case secrets != nil:
			o.run("install -D -m 600 " + writeFile(o.t, o.dir, "bank.key", transferSecret) + " " + secrets[1] + "/BANK_KEY")
		case strings.Contains(line, ". Start the producers"):
			o.repeat()
		case command == nil:
		case strings.Contains(line, "effectd serve"):
			o.t.Log("$", command[1])
			serveInShell(o.t, o.newShell(command[1]))
		case strings.HasSuffix(line, " FILE"):
			o.follow(o.run(strings.TrimSuffix(command[1], "FILE") + writeFile(o.t, o.dir, "sent.txt", o.export())))
			return
		default:
			o.run(command[1])
		}
	}
}

func serveInShell(t *testing.T, cmd *exec.Cmd) (kill func()) {
	ready := filepath.Join(t.TempDir(), "ready")
	stdout := must(os.Create(ready))(t)
	defer stdout.Close()
	cmd.Stdout = stdout
	return startServer(t, cmd, func() bool { return bytes.Contains(must(os.ReadFile(ready))(t), []byte("\n")) })
}

// A ledger loses its disk under load. Its operator runs only the commands that are printed, and its
// producer repeats its requests at the same address.
func TestTotalLossEndsInTheBanksRecord(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	t.Run("plain", func(t *testing.T) { t.Parallel(); checkTotalLoss(t, false) })
	t.Run("own_dirs", func(t *testing.T) { t.Parallel(); checkTotalLoss(t, true) })
}

// checkTotalLoss uses NATS and a query without `auto`, or else --config, --anchor, --api and business keys.
func checkTotalLoss(t *testing.T, hasOwnDirs bool) {
	bank := &invoiceBank{lost: make(chan struct{}), keys: map[string]invoicePayment{}, isHeld: map[int]bool{}}
	server, loseNode := httptest.NewServer(bank), sync.OnceFunc(func() { close(bank.lost) })
	t.Cleanup(server.Close)
	t.Cleanup(loseNode)
	disk, safe := t.TempDir(), t.TempDir()
	backup, spare, listen := filepath.Join(safe, "backup"), filepath.Join(safe, "spare"), freeAddress()
	rootKey := "EFFECTD_ROOT_KEY_FILE=" + writeFile(t, safe, "root.key", strings.Repeat("k", 32))
	original := &testNode{t: t, dir: filepath.Join(disk, "data"), env: []string{rootKey, "HOME=" + disk}}
	original.mustRun("init")
	contract, config, flags := fmt.Sprintf(invoiceContract, server.URL, hasOwnDirs), original.dir, []string{"--listen", listen}
	producer := client.Config{URL: "nats://" + listen, KeyFile: writeFile(t, safe, "producer.nk", string(must(os.ReadFile(filepath.Join(config, "keys", "producer.nk")))(t)))}
	if hasOwnDirs {
		api, anchor := freeAddress(), filepath.Join(disk, "anchor")
		contract, config = contract+"unique: {key: \"invoice/${payload.invoice}\"}\n", filepath.Join(disk, "config")
		flags = append(flags, "--config", config, "--api", api, "--anchor", anchor)
		check(t, os.Rename(filepath.Join(original.dir, "anchor"), anchor))
		check(t, os.Mkdir(config, 0o700))
		for _, name := range []string{"effectd.yaml", "policy.cedar", "operations"} {
			check(t, os.Rename(filepath.Join(original.dir, name), filepath.Join(config, name)))
		}
		producer = client.Config{APIURL: "http://" + api}
	}
	check(t, os.MkdirAll(filepath.Join(config, "secrets"), 0o700))
	writeFile(t, config, "secrets/BANK_KEY", transferSecret)
	writeFile(t, config, "operations/transfer.yaml", contract)
	writeFile(t, config, "effectd.yaml", "backup: "+backup+"\nbackup_every: 50ms\n")
	kill := original.serve(flags...)
	if hasOwnDirs {
		producer.Token = strings.TrimSpace(original.mustRun("user", "token", "producer"))
	}
	original.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "2h", "--budget", "usd_cents=1000000", "--budget", "effects=1000")

	c := must(client.Open(t.Context(), producer))(t)
	defer c.Close()
	check(t, requestTransfers(t.Context(), c, 0, unknownAtBackup, wire.WaitTerminal))
	check(t, requestTransfers(t.Context(), c, unknownAtBackup, sendingAtBackup, wire.WaitAdmitted))
	eventually(t, "the bank to hold the open sends", func() bool { return bank.countHeld() == sendingAtBackup-unknownAtBackup })
	var last wire.Effect
	for invoice := sendingAtBackup; invoice < preparedAtBackup; invoice++ {
		last = must(c.Prepare(t.Context(), newTransferRequest(invoice)))(t)
	}
	lastBackup := filepath.Join(safe, "last")
	// A later entry shows that the update with the last effect, and with its payload, has ended.
	awaitBackup := func(text string) {
		eventually(t, "the backup to have "+text, func() bool {
			log, _ := os.ReadFile(filepath.Join(backup, "log.jsonl")) // it may not exist yet
			return bytes.Contains(log, []byte(text))
		})
	}
	awaitBackup(string(last.EffectID))
	original.mustRun("task", "open", "the-last-entry", "--holder", "main/producer")
	awaitBackup("the-last-entry")
	original.mustRun("recover", "--from", backup, "--data", spare, "--spare")
	check(t, os.CopyFS(lastBackup, os.DirFS(backup)))

	load, stopLoad := context.WithCancel(t.Context())
	var loading sync.WaitGroup
	loading.Go(func() { _ = requestTransfers(load, c, sendingAtBackup, transferInvoices, wire.WaitTerminal) }) // the loss interrupts it
	defer stopLoad()
	eventually(t, "every worker to wait for the bank", func() bool { return bank.countHeld() == sendingAtBackup-unknownAtBackup+transferWorkers })
	kill()
	stopLoad()
	loading.Wait()
	c.Close()
	loseNode()
	check(t, os.RemoveAll(disk))
	check(t, os.RemoveAll(backup))
	check(t, os.Rename(lastBackup, backup))

	o := &lossOperator{t: t, dir: t.TempDir(), export: func() string { return bank.exportKeys(hasOwnDirs) }}
	// readFates reports whether every invoice has its outcome.
	fates := map[int]wire.Fate{}
	readFates := func() bool {
		for invoice := range transferInvoices {
			fates[invoice] = must(c.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newTransferRequest(invoice)}))(t).Fate
			if fates[invoice] == wire.FateUnknown || fates[invoice] == wire.FateUnderway {
				return false
			}
		}
		return true
	}
	o.repeat = func() {
		c = must(client.Open(t.Context(), producer))(t)
		t.Cleanup(func() { c.Close() })
		check(t, requestTransfers(t.Context(), c, settledAtBackup, transferInvoices, wire.WaitTerminal))
		if hasOwnDirs {
			eventually(t, "the automatic queries", readFates)
		}
	}
	o.follow(o.run(rootKey + " effectd recover --from " + backup + " --data " + spare + " --accept-loss"))

	if n := len(o.commands); n > 8 || !strings.HasPrefix(o.commands[n-1], "effectd attention") {
		t.Errorf("the restore took these commands, want at most 8 that end with attention:\n%s", strings.Join(o.commands, "\n"))
	}
	readFates()
	restored := &testNode{t: t, dir: spare, env: []string{"HOME=" + o.dir}}
	bank.wantRecordIn(restored, fates)
	if hasOwnDirs {
		for _, file := range []string{"anchor/anchor", "config/policy.cedar", "config/secrets/BANK_KEY"} {
			if _, err := os.Stat(filepath.Join(disk, file)); err != nil {
				t.Errorf("%v, want the file where the lost node had it", err)
			}
		}
	}
}

// wantRecordIn compares the bank's record with a ledger and with its producer's results.
func (b *invoiceBank) wantRecordIn(n *testNode, fates map[int]wire.Fate) {
	b.mu.Lock()
	paid, inGap := slices.Clone(b.paid), b.inGap
	b.mu.Unlock()
	t, times, sum := n.t, map[int]int{}, int64(0)
	if inGap != gapPayments {
		t.Errorf("the gap had %d payments, want %d", inGap, gapPayments)
	}
	for _, x := range paid {
		times[x.Invoice]++
		sum += x.Cents
	}
	for invoice := range transferInvoices {
		wantTimes, wantFate := 1, wire.FateDone
		if isDeclinedInvoice(invoice) {
			wantTimes, wantFate = 0, wire.FateNotDone
		}
		if times[invoice] != wantTimes || fates[invoice] != wantFate {
			t.Errorf("invoice %d was paid %d times and is %q, want %d and %q", invoice, times[invoice], fates[invoice], wantTimes, wantFate)
		}
	}
	var task wire.Task
	check(t, json.Unmarshal([]byte(n.mustRun("task", "get", "work", "--json")), &task))
	if got := task.Budgets["usd_cents"]; got.Spent != sum || got.Reserved != 0 || got.Unknown != 0 {
		t.Errorf("the budget is %+v, want the bank's sum of %d spent, and nothing reserved or unknown", got, sum)
	}
	n.mustRun("user", "rotate", "auditor")
	n.mustRun("verify")
}
