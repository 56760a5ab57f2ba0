package ledger

import (
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// stateCache keeps the states after the most recently appended entries, keyed by entry digest.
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

// Folded returns the cached state after the entry with the given digest, with the entry's changes
// marked as touched. The local projection uses this state to avoid folding the entry again. The
// caller takes ownership of the state. Folded returns nil if the state is not cached or was already
// taken.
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
