package projector

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"github.com/effectd/effectd/events"
)

// Digest returns a SHA-256 hash of the logical contents of all rows, which requires reading the
// whole store. Two projections that have applied the same entries have the same digest (invariant
// P2).
//
// The rows are hashed in key order, and each key and value is prefixed with its length as an 8-byte
// big-endian integer.
func (p *Projection) Digest() (events.Digest, error) {
	sum := sha256.New()
	var length [8]byte
	add := func(b []byte) {
		binary.BigEndian.PutUint64(length[:], uint64(len(b)))
		sum.Write(length[:])
		sum.Write(b)
	}
	err := p.withSnapshot(func(s snapshot) error {
		w, err := newRowIterator(s.rows)
		if err != nil {
			return err
		}
		for ; w.valid; w.next() {
			add(w.key)
			add(w.value)
		}
		return w.close()
	})
	if err != nil {
		return "", err
	}
	return events.Digest(hex.EncodeToString(sum.Sum(nil))), nil
}
