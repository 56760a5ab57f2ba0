package intake

import (
	"context"
	"testing"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// I7: an endpoint replies even if no denials are being stored, and the overflow is counted.
func TestDenialOverflowIsCounted(t *testing.T) {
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
	code = wire.Expired // neither an authority code nor a capacity code
	serve(t.Context(), endpoint.Request{})
	if n := d.Dropped(); n != 7 {
		t.Errorf("%d dropped, want 7", n)
	}
}
