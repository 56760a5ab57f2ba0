package prooftest

import (
	"context"
	"testing"
	"time"
)

// ExpireWhen returns a context whose deadline passes as soon as `reached` returns true. It makes a
// call time out at a chosen stage, however slow the machine is. Give the call itself a distant
// deadline. `reached` is polled on another goroutine until the test ends.
func ExpireWhen(t *testing.T, reached func() bool) context.Context {
	ctx, stopped := expiringContext{context.Background(), make(chan struct{})}, make(chan struct{})
	go func() {
		defer close(stopped)
		defer close(ctx.done)
		for !reached() && t.Context().Err() == nil {
			time.Sleep(time.Millisecond)
		}
	}()
	t.Cleanup(func() { <-stopped })
	return ctx
}

type expiringContext struct {
	context.Context
	done chan struct{}
}

func (c expiringContext) Done() <-chan struct{} { return c.done }

func (c expiringContext) Err() error {
	select {
	case <-c.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}
