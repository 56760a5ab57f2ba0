//go:build system || soak

package servicetest

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// In these tests, the producer never comes back, and the operator knows only what needs attention.

// A backlog meets throttling, a bad recipient, kill -9, a missing secret and an outage. Each invoice
// is paid once without help, or is reported.
func TestUnattendedBacklogBehindNginx(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const invoices, outage, mostReported = 5000, 5 * time.Minute, 60
	installedPath(t, "debian/usr/sbin/nginx")
	b, upstream := newBilling(t), freeAddress()
	isBad := func(invoice int) bool { return invoice%1000 == 7 }
	var requests atomic.Int64
	var isDown atomic.Bool
	killed, markKilled := context.WithCancel(t.Context())
	defer markKilled()
	b.startBank(upstream, func(_ *http.Request, invoice int) int {
		switch n := requests.Add(1); {
		case n == invoices/2:
			isDown.Store(true)
		case n > invoices/5:
			<-killed.Done() // the bank pays after the node has died
		}
		if isDown.Load() {
			panic(http.ErrAbortHandler) // nginx answers 502
		}
		if isBad(invoice) {
			return http.StatusInternalServerError
		}
		return http.StatusOK
	})
	b.start()
	b.queue("card-payment", invoices)
	config := fmt.Sprintf(`split_clients $request_id $throttled { 20%% 1; * 0; }
		server { listen %s; location / { if ($throttled) { return 429; } proxy_pass http://%s; } }`, b.address, upstream)
	stopNginx := startNginx(t, t.TempDir(), b.address, config)

	eventually(t, "a fifth to be sent", func() bool { return requests.Load() > invoices/5 })
	b.kill()
	markKilled()
	check(t, os.Remove(filepath.Join(b.dir, "secrets", "PAYMENTS_KEY")))
	b.start()
	eventually(t, "the wait for the secret", func() bool {
		return slices.ContainsFunc(b.status().Held, func(h wire.Held) bool { return h.HeldBy == wire.HeldByCredential })
	})
	b.setSecret("PAYMENTS_KEY", cardServiceAPIKey)

	eventually(t, "the outage", isDown.Load)
	recovery := time.After(outage)
	item := b.awaitItem("the report of the outage", func(i wire.AttentionItem) bool { return i.Cause != wire.AttentionUnknown && i.Count > invoices/5 })
	if strings.Contains(item.Message, "--replace") {
		t.Errorf("the item is %q, want no advice to replace what will still be sent", item.Message)
	}
	stopNginx()
	<-recovery
	isDown.Store(false)
	startNginx(t, t.TempDir(), b.address, config)

	eventually(t, "the backlog to clear", func() bool { return len(b.unpaid(invoices)) <= mostReported })
	eventually(t, "every unpaid invoice to be reported as unknown", func() bool {
		causes := b.reported()
		return !slices.ContainsFunc(b.unpaid(invoices), func(i int) bool { return causes[i] != wire.AttentionUnknown })
	})
	t.Logf("%d of %d are unpaid, and %d are reported", len(b.unpaid(invoices)), invoices, len(b.reported()))
	b.mustRun("verify")
}

const transferContract = `name: transfer
version: 1
input: {type: object, required: [customer, amount], additionalProperties: false, properties: {customer: {type: string}, amount: {type: integer, maximum: 290}}}
resource: customer/${payload.customer}
exposes: [customer, amount]
cost: {usd_cents: payload.amount}
expires: 24h
keep_trying: true
adapter: {kind: nats}
outcomes:
  - {when: response.status == 0, outcome: succeeded, means: completed}
  - {when: response.status == 1, outcome: failed, cost: {usd_cents: "0"}}
  - {when: response.status == 2, outcome: no_effect, retry: true}
`

func (b *billing) addPolicy(text string) {
	writeFile(b.t, b.dir, "policy.cedar", string(must(os.ReadFile(filepath.Join(b.dir, "policy.cedar")))(b.t))+text)
}

// An executor and the node restart during a backlog. What stays unpaid was refused by the policy, or is
// reported, including the requests that never became effects.
func TestUnattendedExecutorLosesNothing(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const invoices, valid, forbidden = 300, 290, 5
	b := newBilling(t)
	writeFile(t, filepath.Join(b.dir, "operations"), "transfer.yaml", transferContract)
	b.addPolicy(`forbid (principal, action in [Action::"commit", Action::"request_approval"], resource == Operation::"transfer") when { context.payload.amount <= 5 };`)
	b.mustRun("user", "add", "--role", "executor", "--operations", "transfer", "bank")
	b.start()
	b.queue("transfer", invoices)
	var throttled sync.Map
	transfer := func(_ context.Context, job client.Job) (any, error) {
		var c charge
		if err := job.Payload(&c); err != nil {
			return nil, err
		}
		switch _, isRetry := throttled.Swap(c.Amount, true); {
		case c.Amount%50 == 0:
			return nil, client.ErrDeclined
		case c.Amount%7 == 0 && !isRetry:
			return nil, client.ErrNothingDone
		}
		b.pay(int(c.Amount))
		return c, nil
	}
	for _, interrupt := range []func(){func() {}, b.kill} {
		var jobs atomic.Int64
		ctx, stop := context.WithTimeout(t.Context(), waitTimeout)
		executor := b.connect("bank")
		executor.Serve(ctx, "transfer", func(ctx context.Context, job client.Job) (any, error) {
			if jobs.Add(1) == invoices/4 {
				interrupt()
				stop()
			}
			return transfer(ctx, job)
		})
		stop()
		executor.Close()
	}
	b.start()
	go b.connect("bank").Serve(t.Context(), "transfer", transfer)

	b.awaitItem("the denied requests", func(i wire.AttentionItem) bool { return i.Cause == wire.AttentionDenied && i.Count == invoices-valid })
	eventually(t, "every unpaid invoice to be reported as failed or unknown", func() bool {
		causes := b.reported()
		return !slices.ContainsFunc(b.unpaid(valid), func(i int) bool { return i > forbidden && causes[i] != "failed" && causes[i] != wire.AttentionUnknown })
	})
	if causes := b.reported(); len(causes) > 40 || causes[forbidden] != "" {
		t.Errorf("reported %v, want only the declines, and the sends in flight at a restart", causes)
	}
	b.mustRun("verify")
}

func TestUnattendedBacklogAfterChangeOfCredential(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const invoices, newKey = 200, "rotated-service-key"
	b := newBilling(t)
	b.startBank(b.address, func(r *http.Request, _ int) int {
		if !strings.HasSuffix(r.Header.Get("Authorization"), newKey) {
			return http.StatusUnauthorized
		}
		return http.StatusOK
	})
	b.start()
	b.queue("card-payment", invoices)
	eventually(t, "the whole backlog to be reported", func() bool { return len(b.reported()) == invoices })
	b.setSecret("PAYMENTS_KEY", newKey)
	item := b.awaitItem("a remedy", func(i wire.AttentionItem) bool { return strings.HasPrefix(i.Remedy, "effectd retry") })
	b.finishWith(item.Remedy, invoices)
}

func TestUnattendedBacklogAfterExpiry(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	invoices := tiertest.Pick(10, 10, 600)
	b := newBilling(t, "expires: 24h", tiertest.Pick("", "expires: 6s", "expires: 30s"))
	b.start()
	b.queue("card-payment", invoices)
	item := b.awaitItem("the expiry", func(i wire.AttentionItem) bool { return i.Cause == "expired" && i.Count == int64(invoices) })
	b.kill()
	b.startBank(b.address, func(*http.Request, int) int { return http.StatusOK })
	b.start()
	b.finishWith(item.Remedy, invoices)
}

// Approvals that take over a minute, expected declines and brief throttling never cause an item.
func TestUnattendedHealthyDayIsSilent(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const invoices, approvals, declineEvery = 10_000, 30, 20
	b := newBilling(t)
	b.addPolicy(`permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
		forbid (principal, action == Action::"commit", resource == Operation::"card-payment") when { context.payload.amount <= 30 };`)
	var throttled sync.Map
	b.startBank(b.address, func(_ *http.Request, invoice int) int {
		_, isRetry := throttled.Swap(invoice, true)
		// Each burst of six can cause a hold. A longer one could also fail its probes for over a minute.
		isThrottled := invoice%37 == 0 || invoice%4000 > 3993
		switch {
		case isThrottled && !isRetry:
			return http.StatusTooManyRequests
		case invoice%declineEvery == 0:
			return http.StatusPaymentRequired
		}
		return http.StatusOK
	})
	b.start()
	day, endDay := context.WithCancel(t.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer endDay()
	watcher.Go(func() {
		for tick := time.Tick(250 * time.Millisecond); day.Err() == nil; <-tick {
			if got, err := b.operator.Attention(t.Context()); err != nil || len(got.Items) > 0 {
				t.Errorf("attention = %+v, %v; want no item", got.Items, err)
				return
			}
		}
	})
	b.queue("card-payment", invoices)
	eventually(t, "the payments without approval", func() bool { return len(b.unpaid(invoices)) < invoices/declineEvery+approvals })
	time.Sleep(70 * time.Second) // whatever is not underway becomes an item within a minute
	for i := 1; i <= approvals; i++ {
		b.mustRun("approve", "--yes", string(b.runEffectCommand("get", "--run-id", "run", "--step", fmt.Sprint(i)).EffectID))
	}
	eventually(t, "the approved payments", func() bool { return len(b.unpaid(invoices)) == invoices/declineEvery })
	b.mustRun("verify")
}
