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
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/dispatcher/socket/sockettest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

const (
	lossyWindow = 4 * time.Second
	// lateBooking is the longest time that the bank needs to show a payment.
	lateBooking = 2 * time.Second
	// cacheLifetime is how long the cache keeps a 404, and routerOutage how long the router answers for the bank.
	cacheLifetime = 2 * lossyWindow
	routerOutage  = 2 * lossyWindow
)

// lossyContract pads each payment, because the link drops only large packets.
const lossyContract = `name: pay
version: 1
input:
  type: object
  required: [account]
  additionalProperties: false
  properties: {account: {type: integer}}
resource: account/${payload.account}
exposes: [account]
timeout: 1m
expires: 1h
keep_trying: true
hold_after: 1000
adapter: {kind: http, method: POST, url: "http://%[1]s/payments", body: payload, headers: {X-Padding: %[3]s}}
outcomes:
  - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
reconcile:
  auto: true
  settling_window: %[2]s
  query: {url: "http://%[1]s/payments/${idempotency_key}"}
  rules:
    - {when: response.status == 200, outcome: succeeded, provider_ref: response.json.id}
    - {when: response.status == 404 && response.json.code == "no_such_payment", outcome: no_effect, retry: true}
`

// The situations that the test must have met.
const (
	requestRefused = "the router answers a payment with 502"
	responseLost   = "the bank pays, and its response is lost"
	queryNotRouted = "after the window, the router answers a query about a paid account with 404"
	queryFailed    = "after the window, the router answers a query about a paid account with 502"
	staleAnswer    = "after the window, the cache answers 404 for a paid account"
	cacheBypassed  = "a query bypasses a cached 404"
	absenceRetried = "a payment arrives after the bank has reported it absent"
)

// A lossyPath is a cache, a router and a bank that pays every request, in that order. An account's number
// selects what happens to its first payment.
type lossyPath struct {
	mu         sync.Mutex
	situations map[string]int
	accounts   map[string]int // by key
	arrived    map[string]time.Time
	cached     map[string]cachedNotFound
	wasAbsent  map[string]bool
	payments   map[int]int // by account
	visible    map[string]time.Time
}

type cachedNotFound struct {
	body string
	at   time.Time
}

func (p *lossyPath) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var payment struct {
		Account int `json:"account"`
	}
	if r.Method == http.MethodPost && json.UnmarshalRead(r.Body, &payment) != nil {
		return // the request was cut off
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var status int
	var body string
	if r.Method == http.MethodPost {
		status, body = p.routePayment(r.Header.Get("Idempotency-Key"), payment.Account)
	} else {
		status, body = p.queryCache(strings.TrimPrefix(r.URL.Path, "/payments/"), r.Header, w.Header())
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	fmt.Fprint(w, body)
}

const badGateway, noSuchPayment = `{"code": "bad_gateway"}`, `{"code": "no_such_payment"}`

func (p *lossyPath) routePayment(key string, account int) (int, string) {
	_, isRepeat := p.arrived[key]
	p.arrived[key], p.accounts[key] = time.Now(), account
	fate := account % 25
	if !isRepeat && fate == 0 {
		p.situations[requestRefused]++
		return http.StatusBadGateway, badGateway
	}
	if p.wasAbsent[key] {
		p.situations[absenceRetried]++
	}
	p.payments[account]++
	p.visible[key] = time.Now()
	if isRepeat || fate > 4 {
		return http.StatusOK, formatPayment(account)
	}
	if fate <= 2 {
		p.visible[key] = time.Now().Add(lateBooking)
	}
	p.situations[responseLost]++
	return http.StatusBadGateway, badGateway
}

func formatPayment(account int) string { return fmt.Sprintf(`{"id": "payment-%d"}`, account) }

// queryCache keeps 404s, and reports their age as RFC 9111 requires. For odd accounts it ignores `no-cache`, as
// Varnish and most content delivery networks do.
func (p *lossyPath) queryCache(key string, request, response http.Header) (int, string) {
	if kept, ok := p.cached[key]; ok && time.Since(kept.at) < cacheLifetime {
		if p.accounts[key]%2 == 1 || !strings.Contains(request.Get("Cache-Control"), "no-cache") {
			p.noteIfMisleading(key, staleAnswer)
			response.Set("Age", strconv.Itoa(int(time.Since(kept.at).Seconds())))
			return http.StatusNotFound, kept.body
		}
		p.situations[cacheBypassed]++
	}
	status, body := p.routeQuery(key)
	if body == noSuchPayment { // the router's own answers are not cacheable
		p.cached[key] = cachedNotFound{body, time.Now()}
	}
	return status, body
}

func (p *lossyPath) routeQuery(key string) (int, string) {
	isAway := time.Since(p.arrived[key]) < routerOutage
	switch fate := p.accounts[key] % 25; {
	case isAway && fate == 3:
		p.noteIfMisleading(key, queryNotRouted)
		return http.StatusNotFound, `{"code": "no_route"}`
	case isAway && fate == 4:
		p.noteIfMisleading(key, queryFailed)
		return http.StatusBadGateway, badGateway
	}
	at, isPaid := p.visible[key]
	if isPaid && !time.Now().Before(at) {
		return http.StatusOK, formatPayment(p.accounts[key])
	}
	p.wasAbsent[key] = true
	return http.StatusNotFound, noSuchPayment
}

// noteIfMisleading counts a situation in which an absence would lead to a second payment.
func (p *lossyPath) noteIfMisleading(key, situation string) {
	if _, isPaid := p.visible[key]; isPaid && time.Since(p.arrived[key]) > lossyWindow {
		p.situations[situation]++
	}
}

func (p *lossyPath) countPaidAccounts() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.payments)
}

// queryUnknownEffects is an impatient operator, who queries each unknown effect at once, and then every two
// seconds. A request can fail, because the node is killed.
func queryUnknownEffects(ctx context.Context, operator *client.Client) {
	asked := map[events.EffectID]time.Time{}
	for wait.For(ctx, 200*time.Millisecond) {
		round, cancel := context.WithTimeout(ctx, 5*time.Second)
		unknown, _ := operator.List(round, wire.ListRequest{State: string(wire.StateUnknown), Limit: 200})
		var queries sync.WaitGroup
		for _, e := range unknown.Items {
			if time.Since(asked[e.EffectID]) > 2*time.Second {
				asked[e.EffectID] = time.Now()
				queries.Go(func() { operator.Reconcile(round, wire.ReconcileRequest{EffectID: e.EffectID}) })
			}
		}
		queries.Wait()
		cancel()
	}
}

// listSucceededSteps returns the provider reference of each step that has succeeded, by its resource.
func listSucceededSteps(t *testing.T, operator *client.Client) map[string]string {
	references := map[string]string{}
	for request := (wire.ListRequest{Limit: 500}); ; {
		page := must(operator.List(t.Context(), request))(t)
		for _, e := range page.Items {
			if e.Outcome == events.OutcomeSucceeded {
				references[e.Resource] = e.ProviderRef
			}
		}
		request.Cursor = page.Cursor
		if page.Cursor == "" {
			return references
		}
	}
}

// The bank's own record shows one payment for each account, although the node is killed with requests in its
// sockets, and a cache and a router report that paid accounts have no payment.
func TestPaymentsOverALossyPathAreMadeOnce(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	const payments, kills, strandedPerKill = 1000, 4, 8
	path := &lossyPath{situations: map[string]int{}, accounts: map[string]int{}, arrived: map[string]time.Time{}, cached: map[string]cachedNotFound{},
		wasAbsent: map[string]bool{}, payments: map[int]int{}, visible: map[string]time.Time{}}
	web := httptest.NewServer(path)
	t.Cleanup(web.Close)
	link := sockettest.StartLink(t, web.Listener.Addr().String())
	n := newNode(t, nil, fmt.Sprintf(lossyContract, link.Address, lossyWindow, strings.Repeat("x", sockettest.RequestSize)))
	address := freeAddress()
	kill := n.serve("--listen", address)
	n.mustRun("task", "open", "work", "--holder", "main/producer", "--expires", "2h", "--budget", "effects=10000")
	open := func(user events.Principal) *client.Client {
		c := must(client.Dial(address, filepath.Join(n.dir, "keys", string(user)+".nk"), "main", user, nats.Timeout(waitTimeout)))(t)
		t.Cleanup(c.Close)
		return c
	}
	account := 0
	queueUpTo := func(producer *client.Client, end int) {
		for ; account < end; account++ {
			request := wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "work", Operation: "pay",
				Payload: fmt.Appendf(nil, `{"account":%d}`, account)}}
			request.RunID, request.CausalID = new(events.RunID("run")), new(events.CausalID(fmt.Sprint("pay-", account)))
			must(producer.Queue(t.Context(), request))(t)
		}
	}
	// startOperator returns a function that stops the operator.
	startOperator := func() func() {
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		operator := open("operator")
		running.Go(func() { queryUnknownEffects(ctx, operator) })
		return func() { cancel(); running.Wait(); operator.Close() }
	}

	stranded := 0
	for round := 1; round <= kills; round++ {
		producer, stopOperator := open("producer"), startOperator()
		end := round * payments / kills
		queueUpTo(producer, end-2*strandedPerKill)
		link.Lose()
		queueUpTo(producer, end)
		stranded = link.AwaitStuck(stranded + strandedPerKill)
		stopOperator()
		producer.Close()
		kill()
		link.SpareNewConnections()
		stranded = link.AwaitStuck(stranded)
		kill = n.serve("--listen", address)
	}
	stopOperator, auditor := startOperator(), open("operator")
	var references map[string]string
	eventually(t, "every payment to succeed", func() bool {
		if path.countPaidAccounts() < payments {
			return false
		}
		time.Sleep(time.Second) // the list is long
		references = listSucceededSteps(t, auditor)
		return len(references) == payments
	})
	stopOperator()

	// Every stranded request has been sent again by now, so one that arrives is a second payment.
	if late := link.Restore(); late != 0 {
		t.Errorf("requests that arrived after their node was killed = %d of %d, want 0", late, stranded)
	}
	web.Close()
	var repeated []int
	for _, account := range slices.Sorted(maps.Keys(path.payments)) {
		if path.payments[account] != 1 {
			repeated = append(repeated, account)
		}
		if got, want := references[fmt.Sprint("account/", account)], fmt.Sprint("payment-", account); got != want {
			t.Errorf("provider_ref of account %d = %q, want %q", account, got, want)
		}
	}
	if len(repeated) > 0 {
		t.Errorf("%d accounts were paid more than once: %v", len(repeated), repeated)
	}
	t.Logf("%4d  a request is in the socket of a killed node", stranded)
	for _, situation := range []string{requestRefused, responseLost, queryNotRouted, queryFailed, staleAnswer, cacheBypassed, absenceRetried} {
		t.Logf("%4d  %s", path.situations[situation], situation)
		if path.situations[situation] == 0 {
			t.Errorf("this never happened: %s", situation)
		}
	}
	n.mustRun("verify")
}
