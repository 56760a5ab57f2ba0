package sealed

import (
	"bytes"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"

	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/nacl/box"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// Key encrypts and decrypts a ledger's payloads, and computes payload digests.
type Key struct {
	shared [32]byte // the key that the pair shares with itself, which is costly to derive
	public string
	salt   []byte
	former *Key // the previous key, or nil
}

// ParseKey parses a list of NATS curve key seeds, one per line. The first line is the current key,
// and any further lines are previous keys, newest first. The returned Key can also decrypt data
// that was encrypted with one of the previous keys. Because `text` contains secrets, the caller
// should zero it afterwards.
func ParseKey(text []byte) (*Key, error) {
	var first, last *Key
	for line := range bytes.Lines(text) {
		k, err := parseSeed(bytes.TrimSpace(line))
		if err != nil {
			return nil, err
		}
		if first == nil {
			first = k
		} else {
			last.former = k
		}
		last = k
	}
	if first == nil {
		return nil, errInvalidSeed
	}
	return first, nil
}

var errInvalidSeed = errors.New("expected the seed of a NATS curve (X25519) key")

func parseSeed(seed []byte) (*Key, error) {
	prefix, raw, err := nkeys.DecodeSeed(seed)
	if err != nil || prefix != nkeys.PrefixByteCurve {
		return nil, errInvalidSeed
	}
	defer clear(raw)
	k := &Key{}
	if k.salt, err = hkdf.Key(sha256.New, raw, nil, "effectd payload digest", sha256.Size); err != nil {
		return nil, err
	}
	pair, err := nkeys.FromCurveSeed(seed)
	if err != nil {
		return nil, err
	}
	defer pair.Wipe()
	if k.public, err = pair.PublicKey(); err != nil {
		return nil, err
	}
	public, err := nkeys.Decode(nkeys.PrefixByteCurve, []byte(k.public))
	if err != nil {
		return nil, err
	}
	box.Precompute(&k.shared, (*[32]byte)(public), (*[32]byte)(raw))
	return k, nil
}

// Public returns the public key.
func (k *Key) Public() string { return k.public }

// digest computes the keyed digest of a protected payload, which is recorded as `payload_sha256`
// (invariant S4). The payload must be canonical JSON.
func (k *Key) digest(c aggregate.Caller, run events.RunID, causal events.CausalID, payload events.Raw) events.Digest {
	body := events.CanonicalOf(struct {
		CausalID events.CausalID `json:"causal_id"`
		Payload  events.Raw      `json:"payload"`
		RunID    events.RunID    `json:"run_id"`
		Tenant   events.Tenant   `json:"tenant"`
		V        int             `json:"v"`
	}{causal, payload, run, c.Tenant, events.Format})
	mac := hmac.New(sha256.New, k.salt)
	mac.Write(body)
	return events.Digest(hex.EncodeToString(mac.Sum(nil)))
}

// CallDigests keys the plain digest of a guarded call's arguments with the current key, and then with each
// previous one. It returns nil for an empty digest.
func (k *Key) CallDigests(plain events.Digest) (keyed []events.Digest) {
	for ; k != nil && plain != ""; k = k.former {
		mac := hmac.New(sha256.New, k.salt)
		mac.Write([]byte("arguments " + plain)) // unlike the input of [Key.digest], this is not JSON
		keyed = append(keyed, events.Digest(hex.EncodeToString(mac.Sum(nil))))
	}
	return keyed
}

const nonceLen = 24

// seal gives the same format as [nkeys.KeyPair.Seal], with the key itself as the recipient.
func (k *Key) seal(payload events.Raw) []byte {
	var nonce [nonceLen]byte
	_, _ = rand.Read(nonce[:]) // it never fails
	return box.SealAfterPrecomputation(append([]byte(nkeys.XKeyVersionV1), nonce[:]...), payload, &nonce, &k.shared)
}

// open decrypts data that was sealed with the current key or a previous key.
func (k *Key) open(sealed []byte) (events.Raw, error) {
	rest, hasVersion := bytes.CutPrefix(sealed, []byte(nkeys.XKeyVersionV1))
	if !hasVersion || len(rest) <= nonceLen {
		return nil, nkeys.ErrInvalidEncrypted
	}
	for ; k != nil; k = k.former {
		if payload, ok := box.OpenAfterPrecomputation(nil, rest[nonceLen:], (*[nonceLen]byte)(rest), &k.shared); ok {
			return payload, nil
		}
	}
	return nil, nkeys.ErrCouldNotDecrypt
}

// CanOpen reports whether the current key or a previous key decrypts a stored payload.
func (k *Key) CanOpen(sealed []byte) bool {
	_, err := k.open(sealed)
	return err == nil
}

// hasPublicKey reports whether the given public key belongs to the current key or a previous key.
func (k *Key) hasPublicKey(public string) bool {
	for ; k != nil; k = k.former {
		if k.public == public {
			return true
		}
	}
	return false
}
