// Command transfers is the example bank of docs/guides/payment-run.md. It writes every transfer to
// statement.csv, and does not detect duplicates. The first request for certain invoices fails, is
// returned or loses its response.
package main

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"sync"
	"time"
)

func main() {
	address := flag.String("listen", "127.0.0.1:8099", "address to listen on")
	flag.Parse()
	statement, err := os.Create("statement.csv")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := fmt.Fprintln(statement, "Date,Payee,Reference,Amount"); err != nil {
		log.Fatal(err)
	}
	b := &bank{statement: statement}
	http.HandleFunc("POST /transfers", b.transfer)
	listener, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("listening on", listener.Addr())
	server := &http.Server{ReadHeaderTimeout: time.Minute}
	log.Fatal(server.Serve(listener))
}

type bank struct {
	statement *os.File
	seen      sync.Map // the invoice numbers of earlier requests
}

func (b *bank) transfer(w http.ResponseWriter, r *http.Request) {
	var t struct {
		Invoice    string  `json:"invoice"`
		SupplierNo string  `json:"supplier_no"`
		Supplier   string  `json:"supplier"`
		Amount     float64 `json:"amount"`
	}
	if err := json.NewDecoder(r.Body).Decode(&t); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	var n int
	_, _ = fmt.Sscanf(t.Invoice, "INV-%d", &n) // any other name counts as invoice 0
	_, again := b.seen.LoadOrStore(n, true)
	if !again && n%90 == 0 {
		panic(http.ErrAbortHandler) // fail before the transfer
	}
	reference := t.SupplierNo + "/" + t.Invoice
	b.book(t.Supplier, "Transfer "+reference, -t.Amount)
	if !again && n%150 == 7 {
		b.book(t.Supplier, "Return of "+reference, t.Amount)
	}
	if !again && n%6 == 0 {
		panic(http.ErrAbortHandler) // lose the response
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(map[string]string{"id": rand.Text(), "status": "booked"})
}

func (b *bank) book(payee, text string, cents float64) {
	today := time.Now().Format(time.DateOnly) //nolint:forbidigo // a program of its own
	_, err := fmt.Fprintf(b.statement, "%s,%q,%s,%.2f\n", today, payee, text, cents/100)
	if err != nil {
		log.Fatal(err)
	}
}
