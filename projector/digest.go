package projector

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"github.com/effectd/effectd/events"
)

// Digest returns the SHA-256 of the logical contents of all rows in key order. Each key and value
// is prefixed with its 8-byte big-endian length. Projections of the same log prefix have the same
// digest (P2). Digest reads the whole store.
func (p *Projection) Digest() (events.Digest, error) {
	sum := sha256.New()
	var length [8]byte
	add := func(b []byte) {
		binary.BigEndian.PutUint64(length[:], uint64(len(b)))
		sum.Write(length[:])
		sum.Write(b)
	}
	err := p.snapshot(func(s snapshot) error {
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
