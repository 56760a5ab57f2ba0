package projector

import (
	"context"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A countCache holds the latest count for each reader.
type countCache[T any] struct {
	counting chan struct{} // holds a value while a count is running

	mu     sync.Mutex
	counts map[aggregate.Caller]cachedCount[T]
}

func (c *countCache[T]) init() {
	c.counting, c.counts = make(chan struct{}, 1), map[aggregate.Caller]cachedCount[T]{}
}

// run calls count once no other count is running. If ctx ends first, the count finishes in the background.
func (c *countCache[T]) run(ctx context.Context, count func() error) error {
	var err error
	done := make(chan error, 1)
	select {
	case c.counting <- struct{}{}:
		go func() {
			defer func() { <-c.counting }()
			done <- count()
		}()
		select {
		case err = <-done:
		case <-ctx.Done():
			err = ctx.Err()
		}
	case <-ctx.Done():
		err = ctx.Err()
	}
	return err
}

func (c *countCache[T]) get(reader aggregate.Caller) cachedCount[T] {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts[reader]
}

func (c *countCache[T]) set(reader aggregate.Caller, count cachedCount[T]) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts[reader] = count
}

// A cachedCount is valid in the period [from, until), for as long as its basis stays the same.
type cachedCount[T any] struct {
	totals      []T
	basis       countBasis
	from, until events.Instant
}

func (c cachedCount[T]) isValid(basis countBasis, now events.Instant) bool {
	return c.basis == basis && c.from <= now && now < c.until
}

type countBasis struct {
	rows        uint64 // see [Projection.droppedChanges]
	retractions int64  // counts the changes to the policy, to users, and to who may use a task
}
