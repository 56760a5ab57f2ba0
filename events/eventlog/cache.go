package eventlog

import (
	"bytes"
	"sync"

	"github.com/effectd/effectd/events"
)

const (
	cacheEntries = 256
	cacheBytes   = 6 << 20 // of bodies; decoded they take a few times that
	// bulk is how many messages at once count as a reading of the past. Nobody else in
	// the process will want the same ones soon, so they are not kept.
	bulk = 16
	// bulkBytes is how long several messages are together that count so, too.
	bulkBytes = 512 << 10
)

// cache keeps the entries seen last by the digest of their bytes, so that the
// writer, the projector and the dispatcher of one process decode an entry once.
// It finds an entry by that digest, or by comparing its bytes with those of a message.
type cache struct {
	mu    sync.Mutex
	known map[events.Digest]events.Stored
	at    map[uint64]events.Digest // the entry seen last with a sequence
	order []events.Digest          // oldest first
	bytes int
}

func newCache() *cache {
	return &cache{known: map[events.Digest]events.Stored{}, at: map[uint64]events.Digest{}}
}

func (c *cache) get(sum events.Digest) (events.Stored, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s, ok := c.known[sum]
	return s, ok
}

// of is the entry that has the bytes of a message. To compare them takes a fraction of the time
// that it takes to hash them.
func (c *cache) of(m message) (events.Stored, bool) {
	c.mu.Lock()
	s, ok := c.known[c.at[m.seq]]
	c.mu.Unlock()
	return s, ok && bytes.Equal(s.Body, m.body)
}

func (c *cache) put(s events.Stored) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(s.Body) > cacheBytes {
		return
	}
	c.at[s.Seq] = s.SHA256
	if _, ok := c.known[s.SHA256]; ok {
		return
	}
	for len(c.order) > 0 && (len(c.order) >= cacheEntries || c.bytes+len(s.Body) > cacheBytes) {
		oldest := c.known[c.order[0]]
		c.order = c.order[1:]
		c.bytes -= len(oldest.Body)
		delete(c.known, oldest.SHA256)
		if c.at[oldest.Seq] == oldest.SHA256 {
			delete(c.at, oldest.Seq)
		}
	}
	c.known[s.SHA256] = s
	c.order = append(c.order, s.SHA256)
	c.bytes += len(s.Body)
}
