package anchor

import (
	"bytes"
	"crypto/sha256"
	"encoding/json/v2"
	"fmt"

	"github.com/effectd/effectd/events"
)

// A Mark identifies the last observed entry of a log.
type Mark struct {
	LedgerID    events.LedgerID `json:"ledger_id"`
	Fingerprint events.Digest   `json:"fingerprint"` // fingerprint of the store
	Seq         uint64          `json:"seq"`
	SHA256      events.Digest   `json:"sha256"` // digest of the entry with sequence number Seq
	Time        events.Instant  `json:"time"`
}

// checkSameLog returns [ErrOther] if m and o cannot belong to the same log.
func (m Mark) checkSameLog(o Mark) error {
	switch {
	case m.LedgerID != o.LedgerID:
		return fmt.Errorf("%w: the ledger IDs differ", ErrOther)
	case m.Fingerprint != o.Fingerprint:
		return fmt.Errorf("%w: fingerprint differs", ErrOther)
	case m.Seq == o.Seq && m.SHA256 != o.SHA256:
		return fmt.Errorf("%w: entry %d differs", ErrOther, m.Seq)
	}
	return nil
}

const (
	// slotSize is the largest sector or page size in common use, so that a torn write to one slot
	// cannot damage the other slot.
	slotSize     = 4096
	checksumSize = sha256.Size
)

// A slotRecord is the decoded content of one slot in the anchor file. Of the two records, the one
// with the higher Count is newer.
type slotRecord struct {
	V     int    `json:"v"`
	Count uint64 `json:"count"`
	Mark
}

// encode returns the contents of one slot: a checksum followed by space-padded JSON.
func (r slotRecord) encode() ([]byte, error) {
	r.V = events.Format
	text := events.CanonicalOf(r)
	if len(text) > slotSize-checksumSize {
		return nil, fmt.Errorf("the anchor record (%d bytes) is too large for a slot in the anchor file", len(text))
	}
	slot := bytes.Repeat([]byte{' '}, slotSize)
	copy(slot[checksumSize:], text)
	sum := sha256.Sum256(slot[checksumSize:])
	copy(slot, sum[:])
	return slot, nil
}

// decode parses a slot and reports whether it is intact. If the slot was written by a newer version
// of effectd, decode returns [events.ErrNewer]. Such a slot must not be skipped, because it may
// contain the latest mark.
func decode(slot []byte) (r slotRecord, intact bool, err error) {
	if sum := sha256.Sum256(slot[checksumSize:]); string(sum[:]) != string(slot[:checksumSize]) {
		return r, false, nil
	}
	if err := events.Newer(slot[checksumSize:], events.Format); err != nil {
		return r, false, err
	}
	err = json.Unmarshal(slot[checksumSize:], &r, json.RejectUnknownMembers(true))
	return r, err == nil && r.V == events.Format, nil
}
