package dispatcher

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// newWrappedHarness returns a running harness in which "note" and "wire" are writes of one server.
// Only "wire" needs approval. Each send takes a second.
func newWrappedHarness(t *testing.T, charge string) *harness {
	const contract = `{name: %s, version: 2, input: {type: object}, resource: tool, return_response: true, %s,
adapter: {kind: mcp, command: [/bin/server], tool: any}, outcomes: [{when: response.status == 0, outcome: succeeded}]}`
	const write = "wrapped: {server: files}"
	h := newHarness(t, fmt.Sprintf(contract, "note", write), fmt.Sprintf(contract, "wire", write), fmt.Sprintf(contract, "charge", charge))
	h.mu.Lock()
	h.epoch = time.Now()
	h.mu.Unlock()
	h.cfg.Adapters = map[string]Adapter{"mcp": h}
	h.fire = func(context.Context, Send, time.Time) aggregate.Result {
		time.Sleep(time.Second)
		return successResult()
	}
	h.startDispatcher()
	return h
}

// Writes that are approved in reverse run in the order requested, and never overlap. A call that
// nobody decides does not block them (invariant D13).
func TestWrappedWritesRunOneAtATimeInOrder(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newWrappedHarness(t, "wrapped: {server: files}")
		h.submit("wire", "forgotten")
		ids := []events.EffectID{h.submit("wire", "1"), h.submit("wire", "2"), h.submit("wire", "3")}
		for _, i := range []int{2, 1, 0} {
			h.world.State = h.ledger.State()
			h.do(rehearsal.Approver.Actor(), h.world.Approve(rehearsal.Approver, ids[i]))
			time.Sleep(approvalGap * 3 / 4)
		}
		ids = append(ids, h.submit("note", "4"), h.submit("charge", "5"))
		time.Sleep(time.Minute)
		var ended events.Instant
		for i, id := range ids {
			e := h.effect(id)
			if e.Settled == nil || e.Claim.At < ended {
				t.Fatalf("write %d is %s with the claim %+v, want it sent after %s", i+1, e.State, e.Claim, ended)
			}
			ended = e.UpdatedAt
		}
	})
}

func TestWrappedWriteDelaysNeitherReadsNorOtherServers(t *testing.T) {
	for _, other := range []string{"wrapped: {server: files}, read_only: true, cost: {}", "wrapped: {server: mail}"} {
		tiertest.Bubble(t, func(t *testing.T) {
			h := newWrappedHarness(t, other)
			for _, name := range []events.OperationName{"note", "charge"} {
				h.submit(name, events.CausalID(name))
				time.Sleep(time.Second / 4)
			}
			h.wantTrace("fired note", "fired charge")
		})
	}
}
