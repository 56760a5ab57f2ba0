package aggregate

import (
	"hash/maphash"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/events"
)

// An effectCache has the effects that were last read from one snapshot. A send or a verdict reads its effect
// many times, and decoding it each time would cost more than the rest of the work.
type effectCache [512]atomic.Pointer[Effect]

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
	slot := &s.decoded[maphash.String(effectCacheSeed, string(id))%uint64(len(s.decoded))]
	if e := slot.Load(); e != nil && e.ID == id {
		return e
	}
	// Only the copy escapes, so callers can build the ID on the stack.
	stored := events.EffectID(strings.Clone(string(id)))
	e := decodeRecord[Effect](s, s.readSnapshot(Key{KindEffect, string(stored)}))
	if e == nil {
		s.checkNotWaiting(stored)
		return nil
	}
	slot.Store(e)
	return e
}
