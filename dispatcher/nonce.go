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

// A nonceSource generates the secret 256-bit nonces that identify claims, encoded in hexadecimal.
//
// Each attempt to claim an effect gets a different nonce. This lets the dispatcher tell whether a
// claim in the log belongs to the current attempt or to an earlier, abandoned one, which must never
// lead to a send (invariant D3). Because the nonces are derived from a counter, the source needs to
// store only one integer for each effect whose claim is unresolved.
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

// find searches the nonces that were generated for an effect, and returns the one with the given
// digest. It returns "" if none matches, which means that another process made the claim.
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

// forget deletes an effect's attempt counter. It is called once the outcome of the claim is known.
func (n *nonceSource) forget(id events.EffectID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.attempts, id)
}
