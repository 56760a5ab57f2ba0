// Package queueload is the producer with which the benchmarks fill the request queue.
package queueload

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

const (
	fullPause   = 20 * time.Millisecond // how long to wait before publishing to a full queue again
	fullTimeout = time.Minute           // how long the queue may stay full
)

// Publish queues the requests 0, 1, 2 and so on until `request` returns false, with up to inFlight
// publishes awaiting their acknowledgements. It waits while the queue is full, and returns the number
// of queued requests. The function `request` is called concurrently.
func Publish(ctx context.Context, c *client.Client, inFlight int, request func(i int) (wire.SubmitRequest, bool)) (int, error) {
	var next, published atomic.Int64
	p := &producer{client: c}
	group, ctx := errgroup.WithContext(ctx)
	for range inFlight {
		group.Go(func() error {
			for {
				r, ok := request(int(next.Add(1) - 1))
				if !ok {
					return nil
				}
				if err := p.publish(ctx, r); err != nil {
					return err
				}
				published.Add(1)
			}
		})
	}
	err := group.Wait()
	return int(published.Load()), err
}

type producer struct {
	client *client.Client
	// retrying is held by the one goroutine that polls a full queue, so that rejected publishes do
	// not take processor time from the node.
	retrying sync.Mutex
}

func (p *producer) publish(ctx context.Context, r wire.SubmitRequest) error {
	if _, err := p.client.Queue(ctx, r); !isFull(err) {
		return err
	}
	p.retrying.Lock()
	defer p.retrying.Unlock()
	for deadline := time.Now().Add(fullTimeout); ; {
		_, err := p.client.Queue(ctx, r)
		if !isFull(err) {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("the queue has been full for %v: %w", fullTimeout, err)
		}
		if !wait.For(ctx, fullPause) {
			return context.Cause(ctx)
		}
	}
}

func isFull(err error) bool {
	var refusal *wire.Error
	return errors.As(err, &refusal) && refusal.Code == wire.CapacityExhausted
}
