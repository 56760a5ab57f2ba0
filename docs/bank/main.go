// Bank is the payment service of "Describe a service". It does not detect duplicates, and it
// loses the response to every charge of the account "bob".
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"sync"
)

type charge struct {
	ID      string `json:"id"`
	Key     string `json:"key"`
	Account string `json:"account"`
	Cents   int    `json:"cents"`
}

type bank struct {
	mu      sync.Mutex
	charges []charge
}

func (b *bank) create(w http.ResponseWriter, r *http.Request) {
	var c charge
	if err := json.NewDecoder(r.Body).Decode(&c); err != nil {
		http.Error(w, `{"code": "invalid_request"}`, http.StatusBadRequest)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	c.ID, c.Key = fmt.Sprint("ch_", len(b.charges)+1), r.Header.Get("Idempotency-Key")
	b.charges = append(b.charges, c)
	fmt.Println(c.ID, "charged", c.Account, c.Cents, "with the key", c.Key)
	if c.Account == "bob" {
		panic(http.ErrAbortHandler) // closes the connection without a response
	}
	_ = json.NewEncoder(w).Encode(c)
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
	http.NotFound(w, r)
}

func main() {
	address := flag.String("listen", "127.0.0.1:8099", "address to listen on")
	flag.Parse()
	var b bank
	http.HandleFunc("POST /charges", b.create)
	http.HandleFunc("GET /charges/{key}", b.find)
	listener, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", listener.Addr())
	log.Fatal(http.Serve(listener, nil))
}
