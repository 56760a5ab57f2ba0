package ledger

import (
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A stateCache stores the state that resulted from each of the most recently appended entries,
// keyed by the entry's digest.
type stateCache struct {
	mu     sync.Mutex
	latest [4]struct {
		sum   events.Digest
		state *aggregate.State
	}
	next int
}

func (c *stateCache) add(sum events.Digest, s *aggregate.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.latest[c.next].sum, c.latest[c.next].state = sum, s
	c.next = (c.next + 1) % len(c.latest)
}

// Folded returns the cached state that resulted from the entry with the given digest. The records
// that the entry modified are marked as touched in that state. The local projection calls Folded to
// avoid applying the entry a second time.
//
// The caller takes ownership of the state, so each state is returned only once. Folded returns nil
// if the state is not in the cache or has already been returned.
func (l *Ledger) Folded(sum events.Digest) *aggregate.State {
	l.folded.mu.Lock()
	defer l.folded.mu.Unlock()
	for i := range l.folded.latest {
		if f := &l.folded.latest[i]; f.sum == sum && f.state != nil {
			s := f.state
			f.state = nil
			return s
		}
	}
	return nil
}
