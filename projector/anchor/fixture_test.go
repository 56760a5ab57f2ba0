package anchor

import (
	"strconv"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/events"
)

const testLedgerID = events.LedgerID("01JZZZZZZZZZZZZZZZZZZZZZZZ")

var testFingerprint = events.DigestBytes([]byte("fingerprint"))

// newTestMark returns a test mark for the entry with the given sequence number.
func newTestMark(seq uint64) Mark {
	return Mark{LedgerID: testLedgerID, Fingerprint: testFingerprint, Seq: seq, SHA256: events.DigestBytes([]byte(strconv.FormatUint(seq, 10))),
		Time: events.Instant(1_700_000_000_000_000_000 + int64(seq))}
}

// createAnchor creates and opens an anchor whose initial mark has the given sequence number.
func createAnchor(fs vfs.FS, seq uint64) (*Anchor, error) {
	if err := Create(fs, "anchor", newTestMark(seq)); err != nil {
		return nil, err
	}
	return Open(fs, "anchor")
}
