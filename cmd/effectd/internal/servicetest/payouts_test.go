//go:build system || soak

package servicetest

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const payoutMailContract = `name: mail
version: 1
input: {type: object, required: [payout], additionalProperties: false, properties: {payout: {type: string, format: effect-ref}}}
resource: mail/${payload.payout}
exposes: [payout]
notice: true
conditions:
  - when: references.payout.operation == "payout" && references.payout.outcome == "succeeded"
cost: {}
expires: 24h
keep_trying: true
adapter: {kind: http, method: POST, url: "http://127.0.0.1:8099/mails", body: '{"payout": references.payout.provider_ref}'}
outcomes:
  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
reconcile:
  auto: true
  settling_window: 2s
  query: {url: "http://127.0.0.1:8099/mails/${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
    - {when: response.status == 404 && response.json.code == "no_such_mail", outcome: no_effect, retry: true}
`

// A marketplace runs the producer and the operation of "Pay again after a return".
type marketplace struct {
	*testNode
	bank                  *payoutBank
	home, address, api    string
	killNode, killService func()
	ordered               payoutOrder // the number of orders in the file
	isCorrected           map[payoutOrder]bool
}

// A payoutRow is a row of the producer's table.
type payoutRow struct {
	Denied, EffectID, Resource, Advice string
	Cents                              map[string]int64
}

func startMarketplace(t *testing.T) *marketplace {
	m := &marketplace{home: t.TempDir(), address: freeAddress(), api: freeAddress(), isCorrected: map[payoutOrder]bool{}}
	m.bank = startPayoutBank(t, "http://"+m.api)
	_, payout, _ := strings.Cut(string(must(os.ReadFile("../../../../docs/start/payouts.md"))(t)), "<<'YAML'\n")
	payout, _, _ = strings.Cut(payout, "YAML\n")
	localize := func(contract string) string { return editContract(t, contract, "http://127.0.0.1:8099", m.bank.url) }
	m.testNode = newNode(t, map[string]string{"BANK": payoutSecret}, localize(payout), localize(payoutMailContract))
	check(t, os.Symlink(m.dir, filepath.Join(m.home, "effectd-data")))
	m.startNode()
	m.mustRun("task", "open", "sellers", "--holder", "main/producer", "--budget", "USD=100000", "--budget", "effects=10000")
	return m
}

func (m *marketplace) startNode() { m.killNode = m.serve("--listen", m.address, "--api", m.api) }

func (m *marketplace) startService() {
	t := m.t
	program := testkit.BuildOnce(t, "payouts", func(file string) { testkit.Build(t, "../../../../docs/nats/payouts", file) })
	output := must(os.OpenFile(filepath.Join(m.home, "output"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))(t)
	defer output.Close()
	cmd := newServerCommand(m.home, program, "-server", m.address, "-notice", "mail")
	cmd.Stdout = output
	m.killService = startServer(t, cmd, func() bool { return true })
}

func (m *marketplace) account(o payoutOrder) string {
	if m.isCorrected[o] {
		return fmt.Sprintf("seller-%d-new", o%97)
	}
	return fmt.Sprint("seller-", o%97)
}

// order writes the first `count` orders, and waits until the table has them.
func (m *marketplace) order(count payoutOrder) {
	orders := map[string]any{}
	for o := range count {
		cents := o.cents()
		if o.isInvalid() && !m.isCorrected[o] {
			cents = -cents
		}
		orders[o.step()] = map[string]any{"account": m.account(o), "cents": cents}
	}
	check(m.t, os.Rename(writeFile(m.t, m.home, "orders.new", string(must(json.Marshal(orders))(m.t))), filepath.Join(m.home, "orders.json")))
	m.ordered = count
	eventually(m.t, "the table to have the orders", func() bool { return m.readTable()[(count-1).step()] != nil })
}

// correct changes the chosen orders that end unpaid. The producer applies a change once that has happened.
func (m *marketplace) correct(isChosen func(payoutOrder) bool) {
	for o := range m.ordered {
		if o.isTroubled() && isChosen(o) {
			m.isCorrected[o] = true
		}
	}
	m.order(m.ordered)
}

func (m *marketplace) readTable() map[string]*payoutRow {
	var table struct{ Rows map[string]*payoutRow }
	data, err := os.ReadFile(filepath.Join(m.home, "table.json"))
	if !errors.Is(err, fs.ErrNotExist) {
		check(m.t, errors.Join(err, json.Unmarshal(data, &table)))
	}
	return table.Rows
}

// findDifferences compares the table with the bank's record, and that with the orders.
func (m *marketplace) findDifferences() (differences []string) {
	rows := m.readTable()
	m.bank.mu.Lock()
	defer m.bank.mu.Unlock()
	differ := func(format string, args ...any) { differences = append(differences, fmt.Sprintf(format, args...)) }
	if m.bank.pending > 0 {
		differ("%d payouts have undelivered webhooks, want none", m.bank.pending)
	}
	for o := range m.ordered {
		want, wantPayouts := payoutRow{Advice: "done", Resource: "account/" + m.account(o)}, 1
		switch {
		case o.isReturned() && m.isCorrected[o]:
			wantPayouts = 2
		case m.isCorrected[o]:
		case o.isReturned():
			want.Advice = "new_step"
		case o.isDeclined():
			want.Advice, wantPayouts = "new_step", 0
		case o.isInvalid():
			want, wantPayouts = payoutRow{}, 0
		}
		r, payouts := rows[o.step()], m.bank.payouts[o]
		if len(payouts) > wantPayouts {
			m.t.Fatalf("the bank has paid %s %d times, want %d", o.step(), len(payouts), wantPayouts)
		}
		var cents, wantCents int64
		for _, n := range r.Cents {
			cents += n
		}
		for _, p := range payouts {
			wantCents += p.cost()
			if p.mails > 1 {
				m.t.Fatalf("%s of %s has %d mails, want at most one", p.id, o.step(), p.mails)
			}
			if !p.isReturned && p.mails == 0 {
				differ("%s of %s has no mail, want one", p.id, o.step())
			}
			if !p.isReturned && "account/"+p.account != r.Resource {
				differ("%s has the resource %q, want the account %s", o.step(), r.Resource, p.account)
			}
		}
		isDenied, wantDenied := r.Denied != "", want.Advice == ""
		if len(payouts) != wantPayouts || r.Advice != want.Advice || r.Resource != want.Resource || cents != wantCents || isDenied != wantDenied {
			differ("%s = %+v after %d payouts, want the advice %q for %q, and %d cents after %d",
				o.step(), *r, len(payouts), want.Advice, want.Resource, wantCents, wantPayouts)
		}
	}
	mails, wantMails := 0, 0
	for step, r := range rows {
		switch {
		case !strings.Contains(step, "/notice/"):
		case r.Advice == "done":
			mails++
		case r.Advice == "wait", r.Advice == "" && r.Denied == "":
			differ("%s = %+v, want it to have ended", step, *r)
		}
	}
	for _, p := range m.bank.byID {
		wantMails += p.mails
	}
	if mails != wantMails {
		differ("the table has %d sent mails, want %d", mails, wantMails)
	}
	return differences
}

// wantBankRecord waits until the table equals the bank's record, and compares the task with that. It returns
// the cost of each recipient.
func (m *marketplace) wantBankRecord() map[string]int64 {
	t := m.t
	t.Helper()
	var differences []string
	defer func() {
		if len(differences) > 0 {
			t.Errorf("%d differences, including:\n%s", len(differences), strings.Join(differences[:min(20, len(differences))], "\n"))
		}
	}()
	eventually(t, "the table to equal the bank's record", func() bool {
		time.Sleep(200 * time.Millisecond) // the table is long
		differences = m.findDifferences()
		return len(differences) == 0
	})
	var task wire.Task
	check(t, json.Unmarshal([]byte(m.mustRun("task", "get", "sellers", "--json")), &task))
	m.bank.mu.Lock()
	defer m.bank.mu.Unlock()
	costs, total := map[string]int64{}, int64(0)
	for _, p := range m.bank.byID {
		costs["account/"+p.account] += p.cost()
		total += p.cost()
	}
	if got := task.Budgets["usd_cents"]; got.Spent != total || got.Available != got.Max-total {
		t.Errorf("the task's budget = %+v, want %d cents spent and none held", got, total)
	}
	return costs
}

func (m *marketplace) wantNothingInAttention() {
	var attention wire.Attention
	check(m.t, json.Unmarshal([]byte(m.run("attention", "--json").stdout), &attention))
	for _, item := range attention.Items {
		m.t.Errorf("attention has %q, want nothing", item.Message)
	}
}

// sumFeed computes each recipient's cost from the feed's `settled` and `returned` events, with nats.go alone.
func (m *marketplace) sumFeed() map[string]int64 {
	t := m.t
	eventually(t, "the feed to catch up", func() bool {
		var status wire.Status
		check(t, json.Unmarshal([]byte(m.run("ledger", "status", "--json").stdout), &status))
		return status.Feed.Last > 0 && status.Feed.Behind == 0
	})
	key := must(nats.NkeyOptionFromSeed(filepath.Join(m.dir, "keys", "auditor.nk")))(t)
	nc := must(nats.Connect(m.address, key, nats.CustomInboxPrefix("_INBOX.main.auditor"), nats.Timeout(waitTimeout)))(t)
	defer nc.Close()
	feed := must(must(jetstream.New(nc, jetstream.WithDefaultTimeout(waitTimeout)))(t).Stream(t.Context(), "EFFECT_FEED"))(t)
	costs := map[string]int64{}
	for _, kind := range []string{"settled", "returned"} {
		for next := uint64(1); ; {
			message, err := feed.GetMsg(t.Context(), next, jetstream.WithGetMsgSubject("effects.event.main.payout."+kind))
			if errors.Is(err, jetstream.ErrMsgNotFound) {
				break
			}
			check(t, err)
			data := decode[struct {
				Data struct {
					About                   struct{ Resource string }
					Cost, Charged, Released map[string]int64
				}
			}](t, response{body: message.Data}).Data
			if kind == "settled" {
				costs[data.About.Resource] += data.Cost["usd_cents"]
			} else {
				costs[data.About.Resource] += data.Charged["usd_cents"] - data.Released["usd_cents"]
			}
			next = message.Sequence + 1
		}
	}
	return costs
}

// The producer's table, the task and the feed agree with the bank after lost messages, declines, returns, invalid
// requests and four kills. Once the task is open, no command changes the ledger.
func TestPayoutTableEqualsBankRecord(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	m := startMarketplace(t)
	began := time.Now()
	lap := func(what string) { t.Logf("%4.1f s  %s", time.Since(began).Seconds(), what) }
	isEven := func(o payoutOrder) bool { return o%2 == 0 }
	killNodeDuringCall := func() {
		eventually(t, "the bank to hold a call", m.bank.isHoldingCall)
		m.killNode()
		m.startNode()
	}

	m.bank.setTrap(http.MethodGet)
	m.startService()
	m.order(payoutOrders / 2)
	eventually(t, "the first payout", func() bool {
		m.bank.mu.Lock()
		defer m.bank.mu.Unlock()
		return len(m.bank.byID) > 0
	})
	m.killService()
	m.startService()
	m.correct(isEven)
	killNodeDuringCall()
	lap("killed the service among its first requests, and the node during a query")

	m.bank.setTrap(http.MethodPost)
	m.order(payoutOrders)
	m.correct(isEven)
	killNodeDuringCall()
	eventually(t, "a result in the second half", func() bool { return m.readTable()[payoutOrder(payoutOrders/2).step()].Advice == "done" })
	m.killService()
	close(m.bank.killsDone)
	m.startService()
	lap("killed the node during a send, and the service among its results")

	m.wantBankRecord()
	lap("the table is right, with half of the unpaid orders corrected")
	m.correct(func(payoutOrder) bool { return true })
	want := m.wantBankRecord()
	lap("the table is right, with every order paid")

	for line := range strings.Lines(string(must(os.ReadFile(filepath.Join(m.home, "output")))(t))) {
		if strings.Contains(line, "ask_operator") {
			t.Errorf("the producer printed %q, want no call for an operator", line)
		}
	}
	m.wantNothingInAttention()
	if got := m.sumFeed(); !maps.Equal(got, want) {
		t.Errorf("costs by the feed = %v, want %v", got, want)
	}
	m.mustRun("verify")
}

// listSentKeys writes the idempotency keys of the bank's payouts or mails, whose IDs have a prefix.
func (m *marketplace) listSentKeys(prefix string) (file string) {
	m.bank.mu.Lock()
	defer m.bank.mu.Unlock()
	var keys strings.Builder
	for key, id := range m.bank.ids {
		if strings.HasPrefix(id, prefix) {
			fmt.Fprintln(&keys, key)
		}
	}
	return writeFile(m.t, m.home, prefix+"keys", keys.String())
}

// The producer runs through two restores of one copy. It repeats the requests that the ledger has lost, so
// each payout of the gap is charged again, and is neither paid nor announced again.
func TestPayoutTableIsRightAfterRestores(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	m := startMarketplace(t)
	m.startService()
	m.order(5)
	m.wantBankRecord()
	m.killNode()
	saved := filepath.Join(m.home, "saved")
	check(t, exec.Command("cp", "-a", m.dir, saved).Run())
	m.startNode()
	m.order(33) // the gap has payouts, declines and invalid orders, and corrections of both
	m.correct(func(o payoutOrder) bool { return o%2 == 0 })
	m.wantBankRecord()

	for _, orders := range []payoutOrder{36, 39} {
		m.killNode()
		m.dir = filepath.Join(m.home, fmt.Sprint("restored", orders))
		check(t, exec.Command("cp", "-a", saved, m.dir).Run())
		m.mustRun("ledger", "confirm-place", "--allow", "payout", "--already-sent", m.listSentKeys("po_"))
		m.mustRun("ledger", "confirm-place", "--allow", "mail", "--already-sent", m.listSentKeys("mail_"))
		lost := m.readTable()[payoutOrder(30).step()].EffectID
		m.startNode()
		eventually(t, "the producer to notice the restore", func() bool { return m.readTable()[payoutOrder(30).step()].EffectID != lost })
		m.order(orders)
		m.wantBankRecord()
	}
	m.correct(func(payoutOrder) bool { return true })
	m.wantBankRecord()
	m.wantNothingInAttention()
	m.mustRun("verify")
}
