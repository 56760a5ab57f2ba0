package eventlog

import (
	"context"

	"github.com/effectd/effectd/events"
)

// Follow implements [Log]. Unlike a stream, it skips an entry that is missing.
func (m *Memory) Follow(_ string, from uint64) Deliveries {
	return &memoryFollower{m: m, next: max(from, 1)}
}

type memoryFollower struct {
	m       *Memory
	next    uint64
	stopped bool
}

// Next implements [Deliveries].
func (f *memoryFollower) Next(ctx context.Context) (events.Stored, error) {
	defer context.AfterFunc(ctx, f.m.wake)()
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	for {
		switch seq := f.next; {
		case ctx.Err() != nil:
			return events.Stored{}, ctx.Err()
		case f.stopped:
			return events.Stored{}, ErrClosed
		case seq > uint64(len(f.m.bodies)):
			f.m.grown.Wait()
		default:
			f.next++
			if body := f.m.bodies[seq-1]; body != nil {
				return f.m.opener.decode(message{seq, body})
			}
		}
	}
}

// Stop implements [Deliveries].
func (f *memoryFollower) Stop() {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	f.stopped = true
	f.m.grown.Broadcast()
}
