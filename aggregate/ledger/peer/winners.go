package peer

import (
	"sync"

	"github.com/effectd/effectd/events"
)

// wonClaims contains the nonces of the claims most recently reported as won. If several callers use
// the same nonce, only the first wins (R3).
type wonClaims struct {
	mu     sync.Mutex
	known  map[events.Digest]struct{}
	recent []events.Digest
	next   int
}

// maxWonClaims is the number of nonces that wonClaims remembers. It exceeds the number of claims
// that a process can have in flight.
const maxWonClaims = 1 << 13

// addIfNew records a nonce, and reports whether the nonce was not already recorded.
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
