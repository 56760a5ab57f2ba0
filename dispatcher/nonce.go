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

// nonces are the secrets of claims: 256 bits in hexadecimal, another one for each request. So a
// claim that the log shows can be told apart from one that was asked for before, and given up:
// that one is never fired (D3). They are derived, and only counted for effects with a claim
// whose fate is open, however long that takes.
type nonces struct {
	mu    sync.Mutex
	mac   hash.Hash // with the secret of this process
	asked map[events.EffectID]uint64
}

// next is the nonce of one more request for a claim.
func (n *nonces) next(entropy io.Reader, id events.EffectID) (string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mac == nil {
		secret := make([]byte, sha256.Size)
		if _, err := io.ReadFull(entropy, secret); err != nil {
			return "", fmt.Errorf("dispatcher: entropy: %w", err)
		}
		n.mac, n.asked = hmac.New(sha256.New, secret), map[events.EffectID]uint64{}
	}
	n.asked[id]++
	return n.of(id, n.asked[id]), nil
}

func (n *nonces) of(id events.EffectID, request uint64) string {
	mac := n.mac
	mac.Reset()
	mac.Write(binary.BigEndian.AppendUint64(nil, request))
	mac.Write([]byte(id))
	return hex.EncodeToString(mac.Sum(nil))
}

// found is the nonce with a digest among those of an effect; empty if it is another process's.
func (n *nonces) found(id events.EffectID, digest events.Digest) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for request := n.asked[id]; request > 0; request-- {
		if nonce := n.of(id, request); aggregate.DigestNonce(nonce) == digest {
			return nonce
		}
	}
	return ""
}

// forget ends the count of an effect whose claim is decided.
func (n *nonces) forget(id events.EffectID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.asked, id)
}
