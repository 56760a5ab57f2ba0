package demo

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// A bank is a fake service that pays invoices and sends emails. It makes at most one transfer for
// each idempotency key.
type bank struct {
	fakeServer

	mu        sync.Mutex
	transfers map[string]string // transfer IDs by idempotency key
	isDown    bool
	failures  int
}

// A fakeServer is the HTTP server of a fake service.
type fakeServer struct {
	url    string
	server *http.Server
}

func (f *fakeServer) listen(name string, routes http.Handler) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("demo: start the %s: %w", name, err)
	}
	f.url, f.server = "http://"+listener.Addr().String(), &http.Server{Handler: routes, ReadHeaderTimeout: 5 * time.Second}
	go func() { _ = f.server.Serve(listener) }() // returns when the server is closed
	return nil
}

func (f *fakeServer) close() {
	if f.server != nil {
		_ = f.server.Close()
	}
}

func (b *bank) start() error {
	b.transfers = map[string]string{}
	routes := http.NewServeMux()
	routes.HandleFunc("POST /transfers", b.handleTransfer)
	routes.HandleFunc("GET /transfers/{key}", b.handleTransferLookup)
	routes.HandleFunc("POST /emails", func(w http.ResponseWriter, r *http.Request) { respond(w, r, http.StatusOK, `{}`) })
	return b.listen("bank", routes)
}

// setDown starts or ends an outage. During an outage, the bank responds to every transfer with a
// 502, although it still executes most of the transfers.
func (b *bank) setDown(is bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isDown = is
}

func (b *bank) handleTransfer(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isDown {
		b.failures++
	}
	key := r.Header.Get("Idempotency-Key")
	if b.transfers[key] == "" && (!b.isDown || b.failures%4 != 0) {
		b.transfers[key] = fmt.Sprint("tr_", 4100+len(b.transfers))
	}
	if b.isDown {
		respond(w, r, http.StatusBadGateway, `{"error": "no response from the clearing system"}`)
		return
	}
	respond(w, r, http.StatusOK, `{"id": "`+b.transfers[key]+`"}`)
}

func (b *bank) handleTransferLookup(w http.ResponseWriter, r *http.Request) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if id := b.transfers[r.PathValue("key")]; id != "" {
		respond(w, r, http.StatusOK, `{"id": "`+id+`"}`)
		return
	}
	respond(w, r, http.StatusNotFound, `{"error": "no such transfer"}`)
}

func respond(w http.ResponseWriter, r *http.Request, status int, body string) {
	_, _ = io.Copy(io.Discard, r.Body)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body)
}
