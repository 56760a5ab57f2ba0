//go:build system || soak

package servicetest

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// One producer queues work for 200 customers, five of which are in trouble. All work of the others is
// sent once, and nobody runs a command.
func TestFiveTroubledCustomersHarmNoOther(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	var days sync.WaitGroup // they mostly wait, so they share one of the places for parallel tests
	days.Go(func() { t.Run("one node", func(t *testing.T) { checkCustomerDay(t, oneSendEach, false) }) })
	days.Go(func() { t.Run("without per_resource", func(t *testing.T) { checkCustomerDay(t, "", false) }) })
	days.Go(func() { t.Run("failover", func(t *testing.T) { checkCustomerDay(t, oneSendEach, true) }) })
	days.Wait()
}

func checkCustomerDay(t *testing.T, pacing string, failsOver bool) {
	const roundEvery, window, mostUnknowns = 10 * time.Second, 2 * time.Minute, 25
	d := newCustomerDay(t, pacing)
	b := &billing{}
	if failsOver {
		b.testNode, b.kill = startLeaderAndStandby(t, d.contract)
	} else {
		b.testNode = newNode(t, nil, d.contract)
		b.serve()
	}
	d.producer, b.operator = b.connect("producer"), b.connect("operator")
	d.openTasks(func(args ...string) { b.mustRun(args...) })

	terms := []time.Time{time.Now()} // when each leader began
	d.queueTroubles()
	d.queueRound()
	if failsOver {
		d.awaitHealthyWork() // a crash would leave the sends in flight unknown, whatever their neighbors do
		b.kill()
		terms = append(terms, time.Now())
	}
	for range tiertest.Pick(0, window/2, window) / roundEvery {
		next := time.After(roundEvery)
		d.queueRound()
		<-next
	}
	d.awaitHealthyWork()

	defer func() {
		if t.Failed() {
			t.Log(b.run("attention").stdout)
		}
	}()
	for _, customer := range []string{"failing", "hanging", "looping"} {
		b.awaitItem("an item for the "+customer+" customer", func(i wire.AttentionItem) bool { return strings.Contains(i.Message, "customer/"+customer) })
	}
	for _, item := range b.items() {
		if strings.Contains(item.Message, "customer/healthy") || item.Cause == wire.AttentionQueued {
			t.Errorf("attention reports %q, want nothing about a healthy customer or the queue", item.Message)
		}
	}
	for i, began := range terms {
		end := slices.MinFunc(append([]time.Time{began.Add(window)}, terms[i+1:]...), time.Time.Compare)
		for _, customer := range []string{"failing", "hanging"} {
			sends := d.countSends(customer, began, end)
			if t.Logf("leader %d made %d effects of the %s customer unknown", i+1, sends, customer); sends == 0 || sends > mostUnknowns {
				t.Errorf("want 1 to %d", mostUnknowns)
			}
		}
	}
	d.checkTroubles()
	b.mustRun("verify")
}

// startLeaderAndStandby starts a new ledger with two nodes on three servers. Commands use the leader's directory.
func startLeaderAndStandby(t *testing.T, contract string) (leader *testNode, killLeader func()) {
	leader = &testNode{t: t, dir: filepath.Join(t.TempDir(), "leader")}
	urls := startCluster(t, leader.mustRun("nats-config", "--store", "/STORE"))
	leader.mustRun("init", "--nats", urls)
	writeFile(t, filepath.Join(leader.dir, "operations"), "0.yaml", contract)
	flags := []string{"--nats", urls, "--nkey", filepath.Join(leader.dir, "keys", "ledger.nk")}
	kill := leader.serve(flags...)
	standby := &testNode{t: t, dir: filepath.Join(t.TempDir(), "standby")}
	standby.mustRun(append([]string{"join"}, flags...)...)
	// The standby starts just before the crash, so that a stalled machine cannot cause another failover.
	return leader, func() { standby.serve(flags...); kill() }
}

const (
	healthyCustomers = 195
	troubledBacklog  = 200
	oneSendEach      = "per_resource: {concurrency: 1}"

	// A charge is one cent, except that the looping customer reaches its limit with ten.
	dailyCents, allowedLoops, requestedLoops = 1000, 10, 1050
)

const customerContract = `name: charge
version: 1
payload: plain
input:
  type: object
  required: [customer, invoice, amount]
  properties: {customer: {type: string}, invoice: {type: integer}, amount: {type: integer}}
resource: customer/${payload.customer}
exposes: [customer, amount]
cost: {usd_cents: payload.amount}
expires: 24h
keep_trying: true
adapter: {kind: http, method: POST, url: "%s"}
outcomes:
  - {when: response.status == 200, outcome: succeeded, means: completed, cost: {usd_cents: payload.amount}}
  - {when: response.status == 429, outcome: no_effect, retry: true}
%s
`

type customerCharge struct {
	Customer string `json:"customer"`
	Invoice  int    `json:"invoice"`
	Amount   int    `json:"amount"`
}

// A customerDay is a producer, and a service that records each request and treats a customer as its name says.
type customerDay struct {
	t          testing.TB
	contract   string
	retryAfter string
	producer   *client.Client
	rounds     int
	dueCents   int // what the task has spent once all work that can be done is settled

	mu       sync.Mutex
	arrivals map[customerCharge][]time.Time
}

func newCustomerDay(t testing.TB, pacing string) *customerDay {
	d := &customerDay{t: t, retryAfter: "20", arrivals: map[customerCharge][]time.Time{}}
	if pacing == "" {
		d.retryAfter = "2" // it delays every customer
	}
	service := httptest.NewServer(d)
	t.Cleanup(service.Close)
	d.contract = fmt.Sprintf(customerContract, service.URL+"/charges", pacing)
	return d
}

func (d *customerDay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var c customerCharge
	if json.UnmarshalRead(r.Body, &c) != nil {
		panic(http.ErrAbortHandler) // the node was killed
	}
	d.mu.Lock()
	d.arrivals[c] = append(d.arrivals[c], time.Now())
	if len(d.arrivals[c]) > 1 && c.Customer != "throttled" {
		d.t.Errorf("%+v was sent again, want it sent once", c)
	}
	d.mu.Unlock()
	time.Sleep(20 * time.Millisecond) // makes the send slots scarce
	switch c.Customer {
	case "failing":
		w.WriteHeader(http.StatusInternalServerError)
	case "hanging":
		<-r.Context().Done()
	case "throttled":
		w.Header().Set("Retry-After", d.retryAfter)
		w.WriteHeader(http.StatusTooManyRequests)
	}
}

// openTasks gives the paused customer its own task. The others share one, so that taking turns cannot protect them.
func (d *customerDay) openTasks(run func(args ...string)) {
	for _, task := range []string{"bills", "paused"} {
		run("task", "open", task, "--holder", "main/producer", "--expires", "48h", "--budget", "usd_cents=1000000000", "--budget", "effects=1000000",
			"--limit", fmt.Sprintf("usd_cents=%d/24h/resource", dailyCents))
	}
	run("pause", "--task", "paused", "--reason", "a dispute")
}

func (d *customerDay) queue(charges []customerCharge) {
	var group errgroup.Group
	group.SetLimit(requestsInFlight)
	for _, c := range charges {
		r := wire.PrepareRequest{TaskID: "bills", Operation: "charge", Payload: events.CanonicalOf(c),
			SealedContext: wire.SealedContext{RunID: new(events.RunID(c.Customer)), CausalID: new(events.CausalID(fmt.Sprint(c.Invoice)))}}
		if c.Customer == "paused" {
			r.TaskID = "paused"
		}
		group.Go(func() error { return d.publish(wire.SubmitRequest{PrepareRequest: r}) })
	}
	check(d.t, group.Wait())
}

// publish repeats an unacknowledged request, as [client.Client.Queue] requires. A new leader moves the
// queue's leader, and the servers drop the publishes that are in flight at that moment.
func (d *customerDay) publish(r wire.SubmitRequest) error {
	ctx, cancel := context.WithTimeout(d.t.Context(), 5*time.Second)
	defer cancel()
	_, err := d.producer.Queue(ctx, r)
	if err != nil && ctx.Err() != nil {
		_, err = d.producer.Queue(d.t.Context(), r)
	}
	return err
}

func (d *customerDay) queueTroubles() {
	var charges []customerCharge
	for i := range troubledBacklog {
		for _, customer := range []string{"failing", "hanging", "throttled", "paused"} {
			charges = append(charges, customerCharge{customer, i, 1})
		}
	}
	for i := range requestedLoops {
		charges = append(charges, customerCharge{"looping", i, dailyCents / allowedLoops})
	}
	d.dueCents += dailyCents
	d.queue(charges)
}

func healthyCharges(round int) (charges []customerCharge) {
	for i := range healthyCustomers {
		charges = append(charges, customerCharge{fmt.Sprint("healthy-", i), round, 1})
	}
	return charges
}

// queueRound queues one charge for each healthy customer.
func (d *customerDay) queueRound() {
	d.queue(healthyCharges(d.rounds))
	d.rounds++
	d.dueCents += healthyCustomers
}

func (d *customerDay) account(task events.TaskID) wire.Task {
	return must(d.producer.TaskGet(d.t.Context(), wire.TaskGetRequest{TaskID: task}))(d.t)
}

// awaitHealthyWork returns when the ledger and the service both have every healthy charge.
func (d *customerDay) awaitHealthyWork() {
	eventually(d.t, "the healthy work to be settled", func() bool { return d.account("bills").Budgets["usd_cents"].Spent == int64(d.dueCents) })
	arrivals := d.copyArrivals()
	for round := range d.rounds {
		for _, c := range healthyCharges(round) {
			if len(arrivals[c]) != 1 {
				d.t.Fatalf("%+v was sent %d times, want once", c, len(arrivals[c]))
			}
		}
	}
}

func (d *customerDay) copyArrivals() map[customerCharge][]time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.arrivals)
}

func (d *customerDay) countSends(customer string, from, until time.Time) (count int) {
	for c, times := range d.copyArrivals() {
		for _, at := range times {
			if c.Customer == customer && at.After(from) && at.Before(until) {
				count++
			}
		}
	}
	return count
}

// checkTroubles checks that each trouble has occurred, and that the limit and the pause have held.
func (d *customerDay) checkTroubles() {
	for _, customer := range []string{"failing", "hanging", "throttled"} {
		if d.countSends(customer, time.Time{}, time.Now()) == 0 {
			d.t.Errorf("the %s customer had no send, want some", customer)
		}
	}
	for customer, want := range map[string]int{"looping": allowedLoops, "paused": 0} {
		if got := d.countSends(customer, time.Time{}, time.Now()); got != want {
			d.t.Errorf("the %s customer had %d sends, want %d", customer, got, want)
		}
	}
	if got := d.account("paused").Budgets["effects"].Reserved; got != troubledBacklog {
		d.t.Errorf("the paused customer has %d waiting effects, want %d", got, troubledBacklog)
	}
}
