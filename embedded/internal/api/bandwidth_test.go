package api

import (
	"context"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

func TestLargeRequestsArePacedPerPrincipal(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		serve := new(bandwidthLimiter).limit(func(context.Context, endpoint.Request) (any, *wire.Error) { return nil, nil })
		elapsed := func(who endpoint.Caller, n, size int) time.Duration {
			start, r := time.Now(), endpoint.Request{Caller: who, Body: make([]byte, size)}
			for range n {
				if _, refusal := serve(t.Context(), r); refusal != nil {
					t.Fatal(refusal)
				}
			}
			return time.Since(start).Round(time.Millisecond)
		}
		busy, other := endpoint.Caller{Principal: "busy"}, endpoint.Caller{Principal: "other"}
		if got := elapsed(busy, 26, 1<<20); got != time.Second {
			t.Errorf("26 MiB took %v", got)
		}
		if got := elapsed(busy, 10_000, 1<<10) + elapsed(other, 1, 1<<20); got != 0 {
			t.Errorf("small requests, or another principal, waited %v", got)
		}
	})
}
