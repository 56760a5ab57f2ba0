package sealed

import (
	"crypto/cipher"
	"sync"
	"time"
)

const (
	// recentFor is far below [minOrphanAge], so a recent payload cannot have been removed as an orphan and
	// stored again with another nonce.
	recentFor = time.Minute
	maxRecent = 4096
)

// recentCiphers has the result ciphers of the calls whose payloads this node has just stored, so that sealing
// a result does not have to read the payload back. They never decrypt anything.
type recentCiphers struct {
	mu        sync.Mutex
	bySubject map[string]cipher.AEAD
	since     time.Time // when the oldest was added
}

//nolint:forbidigo // The clock only expires a cache.
func (r *recentCiphers) add(subject string, aead cipher.AEAD) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.bySubject) >= maxRecent || time.Since(r.since) > recentFor {
		r.bySubject, r.since = map[string]cipher.AEAD{}, time.Now()
	}
	r.bySubject[subject] = aead
}

// take removes and returns the cipher for a payload's subject, or returns nil.
//
//nolint:forbidigo // The clock only expires a cache.
func (r *recentCiphers) take(subject string) cipher.AEAD {
	r.mu.Lock()
	defer r.mu.Unlock()
	aead := r.bySubject[subject]
	delete(r.bySubject, subject)
	if time.Since(r.since) > recentFor {
		return nil
	}
	return aead
}
