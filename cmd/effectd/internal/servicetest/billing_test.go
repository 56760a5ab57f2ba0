//go:build system || soak

package servicetest

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// billing is a node, and a bank that keeps its own record and does not deduplicate. An invoice's number
// is also its amount and its step.
type billing struct {
	*testNode
	address  string // of the service in the contract
	kill     func()
	operator *client.Client
	paid     sync.Map
}

// newBilling creates a ledger with the shipped card-payment contract, edited as in [editContract].
func newBilling(t *testing.T, edits ...string) *billing {
	address := freeAddress()
	contract := editContract(t, readBundledContract(t, "card-payment"), append(edits, cardServiceURL, "http://"+address)...)
	return &billing{address: address, testNode: newNode(t, map[string]string{"PAYMENTS_KEY": cardServiceAPIKey}, contract)}
}

// start starts or restarts the node.
func (b *billing) start() {
	b.kill = b.serve()
	if b.operator == nil {
		b.mustRun("task", "open", "bills", "--holder", "main/producer", "--expires", "24h", "--budget", "usd_cents=1000000000", "--budget", "effects=100000")
	}
	b.operator = b.connect("operator")
}

func (b *billing) connect(user string) *client.Client {
	c := must(client.Open(b.t.Context(), client.Config{Data: b.dir, User: user}))(b.t)
	b.t.Cleanup(c.Close)
	return c
}

// startBank serves charges. It answers with the status that respond returns, and pays if that is 200.
func (b *billing) startBank(address string, respond func(r *http.Request, invoice int) int) {
	handler := func(w http.ResponseWriter, r *http.Request) {
		c := charge{Status: "succeeded"}
		if json.UnmarshalRead(r.Body, &c) != nil {
			w.WriteHeader(http.StatusBadRequest)
		} else if status := respond(r, int(c.Amount)); status != http.StatusOK {
			w.WriteHeader(status)
		} else {
			b.pay(int(c.Amount))
			c.ID = fmt.Sprint("ch_", c.Amount)
			json.MarshalWrite(w, c)
		}
	}
	server := &httptest.Server{Listener: must(net.Listen("tcp", address))(b.t), Config: &http.Server{Handler: http.HandlerFunc(handler)}}
	server.Start()
	b.t.Cleanup(server.Close)
}

func (b *billing) pay(invoice int) {
	if _, wasPaid := b.paid.Swap(invoice, true); wasPaid {
		b.t.Errorf("invoice %d was paid twice", invoice)
	}
}

// unpaid returns the invoices from 1 to last that the bank has not paid.
func (b *billing) unpaid(last int) (invoices []int) {
	for i := 1; i <= last; i++ {
		if _, isPaid := b.paid.Load(i); !isPaid {
			invoices = append(invoices, i)
		}
	}
	return invoices
}

// queue is a producer that queues the invoices from 1 to last, for 1,000 customers in turn, and exits.
func (b *billing) queue(operation events.OperationName, last int) {
	producer := b.connect("producer")
	defer producer.Close()
	for i := 1; i <= last; i++ {
		request := wire.SubmitRequest{PrepareRequest: wire.PrepareRequest{TaskID: "bills", Operation: operation,
			Payload:       fmt.Appendf(nil, `{"customer":"c%d","amount":%d}`, i%1000, i),
			SealedContext: wire.SealedContext{RunID: new(events.RunID("run")), CausalID: new(events.CausalID(strconv.Itoa(i)))}}}
		eventually(b.t, "room in the queue", func() bool {
			_, err := producer.Queue(b.t.Context(), request)
			if full, ok := errors.AsType[*wire.Error](err); ok && full.Code == wire.CapacityExhausted {
				return false
			}
			check(b.t, err)
			return true
		})
	}
}

func (b *billing) status() wire.Status { return must(b.operator.Status(b.t.Context()))(b.t) }

func (b *billing) items() []wire.AttentionItem {
	return must(b.operator.Attention(b.t.Context()))(b.t).Items
}

// awaitItem returns the first item that matches.
func (b *billing) awaitItem(what string, matches func(wire.AttentionItem) bool) (item wire.AttentionItem) {
	b.t.Helper()
	eventually(b.t, what, func() bool {
		return slices.ContainsFunc(b.items(), func(i wire.AttentionItem) bool { item = i; return matches(i) })
	})
	b.t.Logf("%d %s: %s → %s", item.Count, item.Cause, item.Message, item.Remedy)
	return item
}

// reported returns the cause for each invoice that needs attention.
func (b *billing) reported() map[int]wire.AttentionCause {
	var request wire.ListRequest
	request.Attention, request.Limit = true, 500
	causes := map[int]wire.AttentionCause{}
	for {
		page := must(b.operator.List(b.t.Context(), request))(b.t)
		for _, e := range page.Items {
			step, _, _ := strings.Cut(string(e.CausalID), "#")
			causes[must(strconv.Atoi(step))(b.t)] = e.Attention.Cause
		}
		if page.Cursor == "" {
			return causes
		}
		request.Cursor = page.Cursor
	}
}

// finishWith runs a printed command, after which all invoices must be paid, and nothing reported.
func (b *billing) finishWith(remedy string, last int) {
	b.t.Helper()
	b.t.Log(b.mustRun(append(strings.Fields(strings.TrimPrefix(remedy, "effectd ")), "--yes")...))
	eventually(b.t, "the backlog to be paid", func() bool { return len(b.unpaid(last)) == 0 })
	eventually(b.t, "no item to be left", func() bool { return len(b.items()) == 0 })
	b.mustRun("verify")
}
