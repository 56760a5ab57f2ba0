package peer

import (
	"sync"

	"github.com/effectd/effectd/events"
)

// wonClaims remembers the nonces of the claims that were recently reported as won. It ensures that
// if several callers use the same nonce, only the first one is told that it won the claim
// (invariant R3).
type wonClaims struct {
	mu     sync.Mutex
	known  map[events.Digest]struct{}
	recent []events.Digest
	next   int
}

// maxWonClaims is the number of nonces that wonClaims remembers. It exceeds the number of claims
// that a process can have in flight.
const maxWonClaims = 1 << 13

// addIfNew adds a nonce to the set. It returns true if the nonce was added, and false if it was
// already present.
func (w *wonClaims) addIfNew(nonce events.Digest) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, known := w.known[nonce]; known {
		return false
	}
	if w.known == nil {
		w.known = map[events.Digest]struct{}{}
	}
	w.known[nonce] = struct{}{}
	if len(w.recent) < maxWonClaims {
		w.recent = append(w.recent, nonce)
		return true
	}
	delete(w.known, w.recent[w.next])
	w.recent[w.next], w.next = nonce, (w.next+1)%maxWonClaims
	return true
}
