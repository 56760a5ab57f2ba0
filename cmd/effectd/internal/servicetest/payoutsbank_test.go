//go:build system || soak

package servicetest

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/events/base/wait"
)

const (
	payoutOrders = 1000
	payoutSecret = "secret-of-the-payout-webhooks"
)

// A payoutOrder is an order's number. Its three digits choose its faults independently, so that every
// combination occurs, however the requests are scheduled. Its amount identifies it at the bank.
type payoutOrder int

const firstOrderCents = 1000

func (o payoutOrder) step() string        { return fmt.Sprintf("P-%03d", o) }
func (o payoutOrder) cents() int64        { return firstOrderCents + int64(o) }
func (o payoutOrder) losesRequest() bool  { return o%10 == 3 }
func (o payoutOrder) losesResponse() bool { return o%10 == 6 }
func (o payoutOrder) isReturned() bool    { return o/10%10 == 4 }
func (o payoutOrder) isDeclined() bool    { return o/10%10 == 1 && o/100%2 == 0 }
func (o payoutOrder) isInvalid() bool     { return o/10%10 == 2 && o/100%4 == 0 }
func (o payoutOrder) isTroubled() bool    { return o.isReturned() || o.isDeclined() || o.isInvalid() }
func (o payoutOrder) fee() int64          { return int64(o/500) * 150 }

// reportsPayment leaves half of the lost responses to queries.
func (o payoutOrder) reportsPayment() bool { return o/10%2 == 0 }

type returnTiming int

const (
	returnAfterMail      returnTiming = iota
	returnBeforeResponse              // and before the webhook of the payment
	returnBeforePaid                  // races with the response and the mail
	returnBesidePaid                  // both webhooks are delivered at once
	returnAfterKills
)

func (o payoutOrder) returnTiming() returnTiming { return returnTiming(o / 100 % 5) }

type bankPayout struct {
	order       payoutOrder
	id, key     string
	account     string
	isCorrected bool
	mailed      chan struct{} // closed at the first mail

	isReturned bool // guarded by the bank's mutex, like mails
	mails      int
}

func (p *bankPayout) cost() int64 {
	if p.isReturned {
		return p.order.fee()
	}
	return p.order.cents()
}

// A payoutBank pays and mails, and detects no duplicates. Its record is the test's oracle.
type payoutBank struct {
	t          *testing.T
	url, hooks string
	killsDone  chan struct{}
	senders    sync.WaitGroup

	mu        sync.Mutex
	requests  map[string]int // by amount and account
	payouts   map[payoutOrder][]*bankPayout
	byID      map[string]*bankPayout
	ids       map[string]string // of each payout and mail, by idempotency key
	isQueried map[string]bool   // by idempotency key
	pending   int               // payouts whose webhooks have not all been delivered
	trap      string            // the method of the next payout call that is held until the node dies
}

func startPayoutBank(t *testing.T, hooks string) *payoutBank {
	b := &payoutBank{t: t, hooks: hooks, killsDone: make(chan struct{}), requests: map[string]int{}, payouts: map[payoutOrder][]*bankPayout{},
		byID: map[string]*bankPayout{}, ids: map[string]string{}, isQueried: map[string]bool{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /payouts", b.handlePayout)
	mux.HandleFunc("POST /mails", b.handleMail)
	mux.HandleFunc("GET /{kind}/{key}", b.handleQuery)
	server := httptest.NewServer(mux)
	t.Cleanup(func() { server.Close(); b.senders.Wait() })
	b.url = server.URL
	return b
}

func (b *payoutBank) setTrap(method string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.trap = method
}

func (b *payoutBank) isHoldingCall() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.trap == ""
}

// springTrap reports whether r is to be held. The caller holds the mutex.
func (b *payoutBank) springTrap(r *http.Request) bool {
	if b.trap != r.Method {
		return false
	}
	b.trap = ""
	return true
}

func (b *payoutBank) handlePayout(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Account string `json:"account"`
		Cents   int64  `json:"cents"`
	}
	if err := json.UnmarshalRead(r.Body, &body); err != nil {
		panic(http.ErrAbortHandler) // the node died during the send
	}
	o := payoutOrder(body.Cents - firstOrderCents)
	p := &bankPayout{order: o, key: r.Header.Get("Idempotency-Key"), account: body.Account, isCorrected: strings.HasSuffix(body.Account, "-new"),
		mailed: make(chan struct{})}
	isDeclined := o.isDeclined() && !p.isCorrected

	b.mu.Lock()
	b.requests[fmt.Sprint(body)]++
	isFirst, isHeld := b.requests[fmt.Sprint(body)] == 1, b.springTrap(r)
	isRequestLost, isResponseLost := isFirst && o.losesRequest(), isFirst && o.losesResponse()
	isPaid := !isRequestLost && !isDeclined
	earlier := b.payouts[o]
	if isPaid {
		p.id = fmt.Sprint("po_", len(b.byID)+1)
		b.payouts[o], b.byID[p.id], b.ids[p.key] = append(earlier, p), p, p.id
		b.pending++
	}
	b.mu.Unlock()

	if isPaid {
		if p.willReturn() && o.returnTiming() == returnBeforeResponse {
			b.deliver(p, "returned")
		}
		b.senders.Go(func() { b.report(p, earlier) })
	}
	switch {
	case isHeld:
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	case isRequestLost, isResponseLost:
		panic(http.ErrAbortHandler)
	case isDeclined:
		http.Error(w, `{"code": "declined"}`, http.StatusPaymentRequired)
	default:
		fmt.Fprintf(w, `{"id": %q}`, p.id)
	}
}

func (p *bankPayout) willReturn() bool { return p.order.isReturned() && !p.isCorrected }

// report delivers the webhooks of p, and repeats those of the order's earlier payouts.
func (b *payoutBank) report(p *bankPayout, earlier []*bankPayout) {
	for _, old := range earlier {
		b.deliver(old, "returned", "paid")
	}
	returnAfter := func(event <-chan struct{}) {
		b.deliver(p, "paid")
		select {
		case <-event:
			b.deliver(p, "returned", "returned", "paid")
		case <-b.t.Context().Done():
		}
	}
	switch timing := p.order.returnTiming(); {
	case !p.willReturn() && p.order.reportsPayment():
		b.deliver(p, "paid", "paid")
	case !p.willReturn():
	case timing == returnAfterMail:
		returnAfter(p.mailed)
	case timing == returnAfterKills:
		returnAfter(b.killsDone)
	case timing == returnBesidePaid:
		var both sync.WaitGroup
		both.Go(func() { b.deliver(p, "paid", "returned") })
		both.Go(func() { b.deliver(p, "returned", "paid") })
		both.Wait()
	default:
		b.deliver(p, "returned", "paid", "returned")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.pending--
}

// deliver sends a webhook of each type in turn. Like a real service, it repeats one until it gets 200.
func (b *payoutBank) deliver(p *bankPayout, types ...string) {
	for _, kind := range types {
		b.mu.Lock()
		if kind == "returned" {
			p.isReturned = true
		}
		b.mu.Unlock()
		body := fmt.Sprintf(`{"type": %q, "id": %q, "key": %q, "fee": %d}`, kind, p.id, p.key, p.order.fee())
		mac := hmac.New(sha256.New, []byte(payoutSecret))
		mac.Write([]byte(body))
		for {
			got, err := apiClient{base: b.hooks}.sendRequest("POST", "/hooks/payout", body, "X-Signature", hex.EncodeToString(mac.Sum(nil)))
			if err == nil && got.status != http.StatusServiceUnavailable {
				if got.status != http.StatusOK || strings.Contains(string(got.body), "unmatched") {
					b.t.Errorf("response to the webhook %s = %d %s, want it recorded or ignored", body, got.status, got.body)
				}
				break
			}
			if !wait.For(b.t.Context(), 250*time.Millisecond) {
				return
			}
		}
	}
}

func (b *payoutBank) handleMail(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Payout string `json:"payout"`
	}
	if err := json.UnmarshalRead(r.Body, &body); err != nil {
		panic(http.ErrAbortHandler)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.byID[body.Payout]
	if p == nil {
		b.t.Errorf("a mail announces %q, want a payout that the bank has made", body.Payout)
		return
	}
	p.mails++
	if p.mails == 1 {
		close(p.mailed)
	}
	b.ids[r.Header.Get("Idempotency-Key")] = "mail_" + p.id
	fmt.Fprintf(w, `{"id": "mail_%s"}`, p.id)
}

func (b *payoutBank) handleQuery(w http.ResponseWriter, r *http.Request) {
	key := r.PathValue("key")
	b.mu.Lock()
	// Only a first query is held, because the one after a second comes five minutes later.
	id, isHeld := b.ids[key], !b.isQueried[key] && b.springTrap(r)
	b.isQueried[key] = true
	b.mu.Unlock()
	switch {
	case isHeld:
		<-r.Context().Done()
		panic(http.ErrAbortHandler)
	case id == "":
		http.Error(w, fmt.Sprintf(`{"code": "no_such_%s"}`, strings.TrimSuffix(r.PathValue("kind"), "s")), http.StatusNotFound)
	default:
		fmt.Fprintf(w, `{"id": %q}`, id)
	}
}
