package effecttest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events"
)

// A fakeClock is a wall clock and a monotonic clock that the test controls.
type fakeClock struct {
	mu   sync.Mutex
	wall events.Instant
	mono time.Duration
}

func newFakeClock() *fakeClock { return &fakeClock{wall: events.InstantOf(time.Now())} }

func (c *fakeClock) read() ledger.Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ledger.Reading{Wall: c.wall, Mono: c.mono}
}

// advance moves both the wall clock and the monotonic clock forward by d. To move only the wall
// clock, use step.
func (c *fakeClock) advance(d time.Duration)       { c.move(d, d) }
func (c *fakeClock) stepWallClock(d time.Duration) { c.move(d, 0) }

func (c *fakeClock) move(wall, mono time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wall, c.mono = c.wall.Add(wall), c.mono+mono
}

// bootstrap initializes a minimal ledger in which the given principals are producers.
func bootstrap(t testing.TB, l *ledger.Ledger, producers ...events.Principal) {
	t.Helper()
	testnode.BootstrapWithServiceURL(t, l, "http://127.0.0.1:1", producers...)
}

// A waitSignalContext signals a WaitGroup when its Done method is first called.
type waitSignalContext struct {
	context.Context
	once    *sync.Once
	waiting *sync.WaitGroup
}

func newWaitSignalContext(ctx context.Context, notified *sync.WaitGroup) waitSignalContext {
	notified.Add(1)
	return waitSignalContext{ctx, new(sync.Once), notified}
}

func (c waitSignalContext) Done() <-chan struct{} {
	c.once.Do(c.waiting.Done)
	return c.Context.Done()
}
