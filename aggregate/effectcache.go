package aggregate

import (
	"hash/maphash"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/events"
)

// An effectCache has the effects that were last read from one snapshot. A send or a verdict reads its effect
// many times, and decoding it each time would cost more than the rest of the work.
type effectCache struct {
	small [512]atomic.Pointer[Effect]
	large [64]atomic.Pointer[Effect] // those with an extra weight
}

var effectCacheSeed = maphash.MakeSeed()

// useSnapshot makes the state read its evicted records from the given snapshot.
func (s *State) useSnapshot(to Snapshot) {
	seq, _ := to.At()
	if s.snapshot == nil || seq != s.decodedAt {
		s.decoded, s.decodedAt = new(effectCache), seq
	}
	s.snapshot = to
}

// readEffect returns the snapshot's record of an effect that is not in memory, or nil.
func (s *State) readEffect(id events.EffectID) *Effect {
	if s.snapshot == nil {
		return nil
	}
	c, hash := s.decoded, maphash.String(effectCacheSeed, string(id))
	small, large := &c.small[hash%uint64(len(c.small))], &c.large[hash%uint64(len(c.large))]
	for _, e := range [...]*Effect{small.Load(), large.Load()} {
		if e != nil && e.ID == id {
			return e
		}
	}
	// Only the copy escapes, so callers can build the ID on the stack.
	stored := events.EffectID(strings.Clone(string(id)))
	e := decodeRecord[Effect](s, s.readSnapshot(Key{KindEffect, string(stored)}))
	if e == nil {
		s.checkNotWaiting(stored)
		return nil
	}
	if e.ExtraWeight() > 0 {
		large.Store(e)
	} else {
		small.Store(e)
	}
	return e
}
