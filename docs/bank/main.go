// Bank is the payment service of "Describe a service" and "Finish lost requests". It does not detect
// duplicates, and it loses the response to every charge of the account "bob". With -lossy, it also
// mishandles the first request of some accounts. It also makes the payouts of "Pay again after a
// return".
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"sync"
	"time"
)

const (
	lateDelay   = 4 * time.Second // until a late charge is booked
	totalsDelay = 3 * time.Second // from the last charge to the line of totals
)

type fault int

const (
	none fault = iota
	lostRequest
	lostResponse
	lateBooking
)

// chooseFault returns the fault of the nth account's first request.
func chooseFault(n int) fault {
	switch {
	case n%10 == 3:
		return lostRequest
	case n%10 == 7:
		return lostResponse
	case n%50 == 10:
		return lateBooking
	}
	return none
}

type charge struct {
	ID      string `json:"id"`
	Key     string `json:"key"`
	Account string `json:"account"`
	Cents   int    `json:"cents"`
}

type bank struct {
	isLossy bool

	mu      sync.Mutex
	charges []charge
	faults  map[string]fault // of each account's first request
	totals  *time.Timer
}

func (b *bank) create(w http.ResponseWriter, r *http.Request) {
	var c charge
	if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
		http.Error(w, `{"code": "invalid_request"}`, http.StatusBadRequest)
		return
	}
	c.Key = r.Header.Get("Idempotency-Key")
	f := b.nextFault(c.Account)
	if f == lostRequest {
		fmt.Println("lost the request for", c.Account)
		panic(http.ErrAbortHandler) // closes the connection without a response
	}
	if f == lateBooking {
		time.Sleep(lateDelay)
	}
	b.book(&c)
	if f == lostResponse || c.Account == "bob" {
		panic(http.ErrAbortHandler)
	}
	_ = json.NewEncoder(w).Encode(c)
}

// nextFault returns the fault of a request. Only an account's first request has one.
func (b *bank) nextFault(account string) fault {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, isKnown := b.faults[account]; isKnown || !b.isLossy {
		return none
	}
	f := chooseFault(len(b.faults) + 1)
	b.faults[account] = f
	return f
}

func (b *bank) book(c *charge) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c.ID = fmt.Sprint("ch_", len(b.charges)+1)
	b.charges = append(b.charges, *c)
	fmt.Println(c.ID, "charged", c.Account, c.Cents, "with the key", c.Key)
	if b.totals != nil {
		b.totals.Stop()
	}
	if b.isLossy {
		b.totals = time.AfterFunc(totalsDelay, b.printTotals)
	}
}

func (b *bank) printTotals() {
	b.mu.Lock()
	defer b.mu.Unlock()
	charged, faults := map[string]bool{}, map[fault]int{}
	for _, c := range b.charges {
		charged[c.Account] = true
	}
	for _, f := range b.faults {
		faults[f]++
	}
	fmt.Printf("total: %d charges to %d accounts; lost %d requests and %d responses, booked %d late\n",
		len(b.charges), len(charged), faults[lostRequest], faults[lostResponse], faults[lateBooking])
}

func (b *bank) find(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range b.charges {
		if c.Key == r.PathValue("key") {
			_ = json.NewEncoder(w).Encode(c)
			return
		}
	}
	http.Error(w, `{"code": "no_such_charge"}`, http.StatusNotFound)
}

func main() {
	b := bank{faults: map[string]fault{}}
	address := flag.String("listen", "127.0.0.1:8099", "address to listen on")
	flag.BoolVar(&b.isLossy, "lossy", false, "lose a tenth of the requests and a tenth of the responses, book some charges late, and print totals")
	var payouts payoutService
	flag.StringVar(&payouts.webhookURL, "webhook", "", "URL that receives the returns of payouts")
	flag.Parse()
	http.HandleFunc("POST /charges", b.create)
	http.HandleFunc("GET /charges/{key}", b.find)
	http.HandleFunc("POST /payouts", payouts.create)
	http.HandleFunc("GET /payouts/{name}", payouts.find)
	http.HandleFunc("POST /payouts/{name}/return", payouts.sendBack)
	listener, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", listener.Addr())
	log.Fatal(http.Serve(listener, nil))
}
