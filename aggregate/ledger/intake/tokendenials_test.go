package intake

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

func noteMany(d *Denials, token string, code wire.Code, n int) {
	for range n {
		d.Note(endpoint.Request{Caller: endpoint.Caller{Tenant: "main", Principal: "p"}, TokenID: token,
			Body: []byte(`{"run_id":"r","causal_id":"s"}`)}, wire.NewError(code, strings.Repeat("x", 64<<10)))
	}
}

// Invariant I16.
func TestDenialsOfTokenAreRationed(t *testing.T) {
	now := events.Instant(1)
	d := NewDenials(t.Context(), startServer(t, Config{}), Config{}, func() events.Instant { return now }, discardLogger)
	wantQueued := func(token string, code wire.Code, n, want int) {
		t.Helper()
		queued, dropped := len(d.queue), d.Dropped()
		noteMany(d, token, code, n)
		if got, lost := len(d.queue)-queued, int(d.Dropped()-dropped); got != want || lost != n-want {
			t.Errorf("of %d denials of %q with %s, %d were queued and %d dropped, want %d queued", n, token, code, got, lost, want)
		}
	}
	wantQueued("a", wire.InvalidRequest, 300, tokenDenialBurst)
	now = now.Add(tokenDenialInterval + time.Second)
	wantQueued("a", wire.InvalidRequest, 5, 1)
	wantQueued("a", wire.Unauthenticated, 5, 5)
	wantQueued("a", wire.UnknownTask, 300, tokenDenialBurst)
	for i := range 6 {
		noteMany(d, fmt.Sprint(i), wire.Unauthenticated, tokenDenialBurst)
	}
	wantQueued("", wire.Forbidden, 5, 5)
}

// Invariant I16.
func TestFloodOfRemovedTokenEvictsNothing(t *testing.T) {
	c := Config{DenialBytes: 32 << 10}
	d := NewDenials(t.Context(), startServer(t, c), c, func() events.Instant { return 1 }, discardLogger)
	noteMany(d, "", wire.Forbidden, 1)
	noteMany(d, "flood", wire.Unauthenticated, 50)
	noteMany(d, "later", wire.Unauthenticated, 1)
	if oldest := storeThroughLater(t, d); oldest.Code != wire.Forbidden {
		t.Errorf("the oldest denial has the code %s, want the one from before the flood", oldest.Code)
	}
}

// Invariant I16.
func TestFloodOfTokenKeepsQueuedDenialWithItsCode(t *testing.T) {
	js := startServer(t, Config{})
	d := NewDenials(t.Context(), js, Config{}, func() events.Instant { return 1 }, discardLogger)
	small := Config{}.DenialStream()
	small.MaxMsgsPerSubject = 20
	if _, err := js.UpdateStream(t.Context(), small); err != nil {
		t.Fatal(err)
	}
	if err := d.put(t.Context(), wire.Denial{Tenant: "main", Code: wire.UnknownTask, RequestSeq: 7}); err != nil {
		t.Fatal(err)
	}
	noteMany(d, "flood", wire.UnknownTask, 30)
	noteMany(d, "later", wire.UnknownTask, 1)
	if oldest := storeThroughLater(t, d); oldest.RequestSeq != 7 {
		t.Errorf("the oldest denial is of the token %q, want that of the queued request", oldest.TokenID)
	}
}

// storeThroughLater runs d until it has stored a denial of the token "later", and returns the oldest that is left.
func storeThroughLater(t *testing.T, d *Denials) wire.Denial {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); d.Run(ctx) }()
	defer func() { cancel(); <-done }()
	var page wire.List[wire.Denial]
	hasNewest := func() bool {
		var err error
		page, err = d.Read(ctx, "main", wire.DenialListRequest{Limit: 100})
		return err == nil && len(page.Items) > 0 && page.Items[0].TokenID == "later"
	}
	if wait.Until(ctx, time.Minute, 50*time.Millisecond, hasNewest); !hasNewest() {
		t.Fatal("another token's denial is missing, want it to be stored after the flood")
	}
	return page.Items[len(page.Items)-1]
}
