package home

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

// Moved is the content of moved.json, the tombstone that is left behind when a ledger moves out of
// a directory. A copy of the directory includes the tombstone. The copy has the full history if its
// log ends at the entry that the tombstone records.
type Moved struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	To       string          `json:"to"` // destination, as described by the owner
	At       events.Instant  `json:"at"`
	Seq      uint64          `json:"seq"` // sequence number of the last entry
	SHA256   events.Digest   `json:"sha256"`
}

// Ends reports whether the tombstone records this entry as the end of the log. It returns false if
// m is nil.
func (m *Moved) Ends(seq uint64, sha events.Digest) bool {
	return m != nil && m.Seq == seq && m.SHA256 == sha
}

func (m *Moved) Error() string {
	return fmt.Sprintf("this ledger was moved to %s on %s; run it from its new location", m.To, m.At.Time().Format(time.DateOnly))
}

func movedFile(dir string) string { return filepath.Join(dir, "moved.json") }

// Moved returns the directory's tombstone, or nil if there is none.
func (h *Home) Moved() (*Moved, error) { return readMoved(h.dir) }

// StoreMoved returns the tombstone that is written when only the log moves to another NATS server.
func (h *Home) StoreMoved() (*Moved, error) { return readMoved(h.NATSDir()) }

func readMoved(dir string) (*Moved, error) {
	text, err := os.ReadFile(movedFile(dir))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	m := new(Moved)
	if err == nil {
		err = json.Unmarshal(text, m)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", movedFile(dir), err)
	}
	return m, nil
}

// Leave writes the tombstone to the directory.
func (h *Home) Leave(m Moved) error { return writeMoved(h.dir, m) }

// LeaveStore writes the tombstone to the local NATS store, if there is one.
func (h *Home) LeaveStore(m Moved) error {
	if !exists(h.NATSDir()) {
		return nil
	}
	return writeMoved(h.NATSDir(), m)
}

func writeMoved(dir string, m Moved) error {
	m.V = events.Format
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return atomicfile.Write(movedFile(dir), append(text, '\n'), fileMode)
}

// Arrived removes the tombstone from a copied directory.
func (h *Home) Arrived() error { return removeFile(movedFile(h.dir)) }
