package testnode

import (
	"fmt"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func NewQueuedChargeRequest(run string, n int) wire.SubmitRequest {
	return wire.SubmitRequest{PrepareRequest: NewChargeRequest(run, fmt.Sprint(n), 1+n%9)}
}

// Enqueue adds a request to the queue.
func (r *Fixture) Enqueue(who string, request wire.SubmitRequest) wire.Queued {
	r.Helper()
	q, err := r.UserClient(who).Queue(r.Context(), request)
	Must(r, err)
	return q
}

// EnqueueRaw publishes body to a producer's queue, and waits until it is stored.
func (r *Fixture) EnqueueRaw(who, body string) {
	r.Helper()
	m, err := r.UserClient(who).Conn().Request(wire.RequestsSubject("main", events.Principal(who)), []byte(body), WaitTimeout)
	if err != nil || strings.Contains(string(m.Data), "error") {
		r.Fatalf("%s: %v", m.Data, err)
	}
}

// AwaitEmptyQueue waits until the queue is empty.
func (r *Fixture) AwaitEmptyQueue() {
	r.Helper()
	Eventually(r, "the intake is empty", func() bool { return IsQueueEmpty(r.Status()) })
}

// IsQueueEmpty reports whether the request queue is being served and is empty. Checking the length
// is not enough, because an unresponsive queue also reports a length of zero.
func IsQueueEmpty(s wire.Status) bool { return s.Intake.Serving && s.Intake.Waiting == 0 }

// AwaitIdle waits until no effect is admitted or dispatched.
func (r *Fixture) AwaitIdle() {
	r.Helper()
	Eventually(r, "no effect is in flight", func() bool {
		states := r.Status().Effects
		return states[wire.StateAdmitted] == 0 && states[wire.StateDispatched] == 0
	})
}

// AwaitQueuedOutcome waits for the outcome of a queued request.
func (r *Fixture) AwaitQueuedOutcome(run, causal string) (e wire.Effect) {
	r.Helper()
	Eventually(r, "effect "+run+"/"+causal+" ends", func() bool {
		var err error
		e, err = r.UserClient("operator").Get(r.Context(), wire.GetRequest{RunID: events.RunID(run), CausalID: events.CausalID(causal), Wait: wire.WaitTerminal, TimeoutMS: WaitTimeout.Milliseconds()})
		return err == nil
	})
	return e
}

// CollectPreparedCausalIDs returns the causal IDs of the effects that were prepared in the given
// run, in log order.
func CollectPreparedCausalIDs(entries []events.Stored, run string) (ids []string) {
	for _, entry := range entries {
		for i := range entry.Events {
			if ev := &entry.Events[i]; ev.Type == events.TypePrepared && string(ev.RunID) == run {
				ids = append(ids, string(ev.CausalID))
			}
		}
	}
	return ids
}

func SequentialIDs(n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(i))
	}
	return ids
}

func (r *Fixture) ListDenials() []wire.Denial {
	r.Helper()
	page, err := r.UserClient("operator").Denials(r.Context(), wire.DenialListRequest{Limit: 500})
	Must(r, err)
	return page.Items
}
