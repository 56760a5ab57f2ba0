package home

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/events"
)

// Moved is the content of moved.json, the tombstone that is left in a data directory when its
// ledger moves elsewhere. Copying the directory also copies the tombstone, so the copy can be
// checked for completeness. It has the full history if its log ends at the entry that the tombstone
// records.
type Moved struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	To       string          `json:"to"` // destination, as described by the owner
	At       events.Instant  `json:"at"`
	Seq      uint64          `json:"seq"` // sequence number of the last entry
	SHA256   events.Digest   `json:"sha256"`
}

// Ends reports whether the entry with the given sequence number and digest is the one that the
// tombstone records as the last in the log. It returns false if m is nil.
func (m *Moved) Ends(seq uint64, sha events.Digest) bool {
	return m != nil && m.Seq == seq && m.SHA256 == sha
}

func (m *Moved) Error() string {
	return fmt.Sprintf("this ledger was moved to %s on %s; run it from its new location", m.To, m.At.Time().Format(time.DateOnly))
}

func tombstoneFile(dir string) string { return filepath.Join(dir, "moved.json") }

// Moved returns the directory's tombstone, or nil if there is none.
func (h *Home) Moved() (*Moved, error) { return readTombstone(h.dir) }

// StoreMoved returns the tombstone in the local NATS store, or nil if there is none. That tombstone
// is written when the log moves to another NATS server but the data directory stays in place.
func (h *Home) StoreMoved() (*Moved, error) { return readTombstone(h.NATSDir()) }

func readTombstone(dir string) (*Moved, error) {
	m := new(Moved)
	if found, err := readJSON(tombstoneFile(dir), m); !found {
		return nil, err
	}
	return m, nil
}

// Leave writes a tombstone to the data directory to record that the ledger has moved elsewhere.
func (h *Home) Leave(m Moved) error { return writeTombstone(h.dir, m) }

// LeaveStore writes the tombstone to the local NATS store, if there is one.
func (h *Home) LeaveStore(m Moved) error {
	if !exists(h.NATSDir()) {
		return nil
	}
	return writeTombstone(h.NATSDir(), m)
}

func writeTombstone(dir string, m Moved) error {
	m.V = events.Format
	return writeJSON(tombstoneFile(dir), m, fileMode)
}

// Arrived removes the tombstone from the copy of the data directory at the destination of a move.
func (h *Home) Arrived() error { return removeFile(tombstoneFile(h.dir)) }
