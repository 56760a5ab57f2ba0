package dispatcher

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"sync"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// A nonceSource generates secret 256-bit claim nonces, encoded in hexadecimal. Each claim attempt
// gets a different nonce, so a claim in the log can be distinguished from an earlier, abandoned
// attempt, which must never lead to a send (D3). Nonces are derived from a counter, so only one
// integer is stored for each effect with an unresolved claim.
type nonceSource struct {
	mu       sync.Mutex
	mac      hash.Hash // keyed with a per-process secret
	attempts map[events.EffectID]uint64
}

// next returns the nonce for a new claim attempt.
func (n *nonceSource) next(entropy io.Reader, id events.EffectID) (string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mac == nil {
		secret := make([]byte, sha256.Size)
		if _, err := io.ReadFull(entropy, secret); err != nil {
			return "", fmt.Errorf("dispatcher: read entropy: %w", err)
		}
		n.mac, n.attempts = hmac.New(sha256.New, secret), map[events.EffectID]uint64{}
	}
	n.attempts[id]++
	return n.derive(id, n.attempts[id]), nil
}

func (n *nonceSource) derive(id events.EffectID, request uint64) string {
	mac := n.mac
	mac.Reset()
	mac.Write(binary.BigEndian.AppendUint64(nil, request))
	mac.Write([]byte(id))
	return hex.EncodeToString(mac.Sum(nil))
}

// find returns the effect's nonce that has the given digest, or "" if another process made the
// claim.
func (n *nonceSource) find(id events.EffectID, digest events.Digest) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for request := n.attempts[id]; request > 0; request-- {
		if nonce := n.derive(id, request); aggregate.DigestNonce(nonce) == digest {
			return nonce
		}
	}
	return ""
}

// forget deletes the counter of an effect whose claim is resolved.
func (n *nonceSource) forget(id events.EffectID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.attempts, id)
}
