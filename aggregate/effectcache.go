package aggregate

import (
	"hash/maphash"
	"strings"
	"sync/atomic"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// An effectCache has the waiting effects that were last read from one snapshot. Sending one reads it several
// times, and decoding it each time would cost as much as the send.
type effectCache [256]atomic.Pointer[Effect]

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
	switch {
	case e == nil:
		s.checkNotWaiting(stored)
	case e.State == wire.StateAdmitted:
		slot.Store(e)
	}
	return e
}
