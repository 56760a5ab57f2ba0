package eventlog

import (
	"context"

	"github.com/effectd/effectd/events"
)

// Follow implements [Log] with a consumer of its own, whose name begins with `name`. The servers neither
// store nor replicate that consumer, and its entries need no acknowledgement. It is replaced if it is lost
// or stalls (invariant L8).
//
// Each node follows the whole log in this way, because the servers would replicate and sync a
// shared consumer's state twice for each entry.
//
// The caller must call [Deliveries.Stop], which deletes the consumer.
func (s *Stream) Follow(name string, from uint64) Deliveries {
	ctx, cancel := context.WithCancel(context.Background())
	f := &follower{entries: make(chan events.Stored), done: make(chan struct{}), cancel: cancel}
	t := &tailer{s: s, name: name, next: max(from, 1), fn: func(e events.Stored) error {
		select {
		case f.entries <- e:
			return nil
		case <-ctx.Done():
			return ErrClosed
		}
	}}
	go func() {
		defer close(f.done)
		f.err = t.run(ctx)
		if ctx.Err() != nil {
			f.err = ErrClosed
		}
	}()
	return f
}

type follower struct {
	entries chan events.Stored
	cancel  context.CancelFunc
	done    chan struct{}
	err     error // valid once done is closed
}

// Next implements [Deliveries].
func (f *follower) Next(ctx context.Context) (events.Stored, error) {
	select {
	case e := <-f.entries:
		return e, nil
	case <-f.done:
		return events.Stored{}, f.err
	case <-ctx.Done():
		return events.Stored{}, ctx.Err()
	}
}

// Stop implements [Deliveries].
func (f *follower) Stop() {
	f.cancel()
	<-f.done
}
