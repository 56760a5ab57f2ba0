package intake

import (
	"context"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// An endpoint still replies when the denial queue is full and nothing is draining it. The denials
// that do not fit in the queue are counted as dropped (invariant I7).
func TestDroppedDenialsAreCounted(t *testing.T) {
	js := startServer(t, Config{})
	d := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger)
	code := wire.Forbidden
	serve := d.Noting(func(context.Context, endpoint.Request) (any, *wire.Error) { return nil, wire.NewError(code, "no") })
	for range maxQueuedDenials + 7 {
		if _, refusal := serve(t.Context(), endpoint.Request{Caller: endpoint.Caller{Tenant: "main", Principal: "p"}}); refusal == nil {
			t.Fatal("no refusal")
		}
	}
	if n := d.Dropped(); n != 7 {
		t.Errorf("%d dropped, want 7", n)
	}
	// denials with this code are never recorded, so they do not count as dropped
	code = wire.Expired
	serve(t.Context(), endpoint.Request{})
	if n := d.Dropped(); n != 7 {
		t.Errorf("%d dropped, want 7", n)
	}
}
