package api

import (
	"context"
	"sync"

	"golang.org/x/time/rate"

	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

const (
	// largeRequestBytes is the size above which a request counts against its principal's bandwidth.
	largeRequestBytes = 8 << 10
	// principalBandwidth is the rate, in bytes per second, at which a node decodes large requests
	// from one principal. Decoding at this rate uses about a third of one CPU.
	principalBandwidth = 24 << 20
	// bandwidthBurst is the rate limiter's burst size, which equals the size of the largest
	// message.
	bandwidthBurst = 2 << 20
)

// bandwidthLimiter is a per-principal rate limiter that delays large requests before they are
// decoded, so that a single principal cannot keep every CPU busy. The zero value is ready to use.
type bandwidthLimiter struct {
	limiters sync.Map // maps endpoint.Caller to *rate.Limiter
}

// limit is middleware that throttles large requests. It must run after the check of the in-flight
// quota, because that quota limits how many requests can queue up here, and therefore how long they
// wait.
func (b *bandwidthLimiter) limit(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if len(r.Body) > largeRequestBytes {
			limiter, _ := b.limiters.LoadOrStore(r.Caller, rate.NewLimiter(principalBandwidth, bandwidthBurst))
			if limiter.(*rate.Limiter).WaitN(ctx, min(len(r.Body), bandwidthBurst)) != nil {
				return nil, wire.NewError(wire.QuotaExceeded, "the request was canceled while it was queued behind other "+
					"large requests from the same principal")
			}
		}
		return next(ctx, r)
	}
}
