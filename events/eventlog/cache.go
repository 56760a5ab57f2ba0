package eventlog

import (
	"bytes"
	"sync"

	"github.com/effectd/effectd/events"
)

const (
	maxCacheEntries = 256
	// counts only the encoded bodies; decoded entries use several times more
	maxCacheBytes = 6 << 20
	// bulkReadMessages is the number of messages above which a read counts as a bulk read. Entries
	// from a bulk read are not cached, because no other reader is likely to need them soon.
	bulkReadMessages = 16
	// bulkReadBytes is the total size above which a read of several messages counts as a bulk read.
	bulkReadBytes = 512 << 10
)

// cache stores recently seen entries, so that the writer, projector and dispatcher of a process
// decode each entry only once. Entries are looked up by digest, or by sequence and body.
type cache struct {
	mu    sync.Mutex
	known map[events.Digest]events.Stored
	at    map[uint64]events.Digest // digest of the most recent entry at each sequence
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

// lookup returns the cached entry that has the same bytes as m. It compares the bytes directly,
// which is much faster than computing m's digest.
func (c *cache) lookup(m message) (events.Stored, bool) {
	c.mu.Lock()
	s, ok := c.known[c.at[m.seq]]
	c.mu.Unlock()
	return s, ok && bytes.Equal(s.Body, m.body)
}

func (c *cache) put(s events.Stored) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(s.Body) > maxCacheBytes {
		return
	}
	c.at[s.Seq] = s.SHA256
	if _, ok := c.known[s.SHA256]; ok {
		return
	}
	for len(c.order) > 0 && (len(c.order) >= maxCacheEntries || c.bytes+len(s.Body) > maxCacheBytes) {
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
