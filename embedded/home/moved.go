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

// Moved is the tombstone of a ledger: moved.json, in the directory that it has left. A copy
// of the directory takes it along, and has the whole history if it names that log's end.
type Moved struct {
	V        int             `json:"v"`
	LedgerID events.LedgerID `json:"ledger_id"`
	To       string          `json:"to"` // in the owner's words
	At       events.Instant  `json:"at"`
	Seq      uint64          `json:"seq"` // of the last entry
	SHA256   events.Digest   `json:"sha256"`
}

// Ends reports whether the tombstone names this end of the log; nil names none.
func (m *Moved) Ends(seq uint64, sha events.Digest) bool {
	return m != nil && m.Seq == seq && m.SHA256 == sha
}

func (m *Moved) Error() string {
	return fmt.Sprintf("this ledger was moved to %s on %s: serve it there", m.To, m.At.Time().Format(time.DateOnly))
}

func movedFile(dir string) string { return filepath.Join(dir, "moved.json") }

// Moved is the tombstone in the directory; nil if there is none.
func (h *Home) Moved() (*Moved, error) { return readMoved(h.dir) }

// StoreMoved is the tombstone of the log alone, which has left for another NATS server.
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

// Leave puts the tombstone into the directory.
func (h *Home) Leave(m Moved) error { return writeMoved(h.dir, m) }

// LeaveStore puts it into the store, if there is one.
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

// Arrived removes the tombstone that a copy has brought along.
func (h *Home) Arrived() error { return removeFile(movedFile(h.dir)) }
