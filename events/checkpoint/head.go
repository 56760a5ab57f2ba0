package checkpoint

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/events"
)

// ErrInvalid indicates that a head, proof or document failed verification. All verification errors
// in this package wrap it.
var ErrInvalid = errors.New("not proven")

// MaxSize is the maximum number of events in a log. It equals [events.MaxAmount], the upper bound
// on every integer that the ledger stores.
const MaxSize = events.MaxAmount

// A Head describes a log as of a particular event. Its Merkle root covers every event from the
// start of the log up to and including that one.
type Head struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	Size     int64           `json:"size"`     // number of events
	Root     tlog.Hash       `json:"root"`     // Merkle root of the events
	Position events.Position `json:"position"` // position of the last event
	Entry    events.Digest   `json:"entry_sha256"`
	Time     events.Instant  `json:"time"` // time of the last entry
}

const originPrefix = "effectd/"

// Origin returns the origin line that identifies a ledger in its signed heads. The same string is
// used as the name of the ledger's key.
func Origin(id events.LedgerID) string { return originPrefix + string(id) }

// Text returns the canonical text encoding of h, which is the message that the ledger's key signs.
func (h Head) Text() string {
	return fmt.Sprintf("%s\n%d\n%s\nposition %s\nentry %s\ntime %s\n", Origin(h.LedgerID), h.Size, h.Root, h.Position, h.Entry, h.Time)
}

// ParseText parses the text encoding of a head. It accepts only the canonical form that [Head.Text]
// produces (invariant T1).
func ParseText(text string) (Head, error) {
	lines := strings.Split(text, "\n")
	bad := func(what string) (Head, error) { return Head{}, fmt.Errorf("%w: head: %s", ErrInvalid, what) }
	if len(lines) != 7 {
		return bad("expected six lines")
	}
	var h Head
	var err error
	id, ours := strings.CutPrefix(lines[0], originPrefix)
	h.LedgerID = events.LedgerID(id)
	if !ours || id == "" {
		return bad("the origin line does not identify an effectd ledger")
	}
	if h.Size, err = strconv.ParseInt(lines[1], 10, 64); err != nil || h.Size < 1 || h.Size > MaxSize {
		return bad("invalid size")
	}
	if h.Root, err = tlog.ParseHash(lines[2]); err != nil {
		return bad("invalid root hash")
	}
	if h.Position, err = events.ParsePosition(strings.TrimPrefix(lines[3], "position ")); err != nil {
		return bad("invalid position")
	}
	h.Entry = events.Digest(strings.TrimPrefix(lines[4], "entry "))
	if !events.ValidDigest(string(h.Entry)) {
		return bad("invalid entry digest")
	}
	if h.Time, err = events.ParseInstant(strings.TrimPrefix(lines[5], "time ")); err != nil {
		return bad("invalid time")
	}
	if h.Text() != text {
		return bad("not in canonical form")
	}
	return h, nil
}

// Contains verifies an inclusion proof. It returns nil if the proof shows that `body` is the event
// at index `leaf`, counting from 0, in the log that h describes.
func (h Head) Contains(leaf int64, body []byte, proof tlog.RecordProof) error {
	if leaf < 0 || leaf >= h.Size {
		return fmt.Errorf("%w: leaf %d is outside the range covered by the signed head", ErrInvalid, leaf)
	}
	if err := tlog.CheckRecord(proof, h.Size, h.Root, leaf, tlog.RecordHash(body)); err != nil {
		return fmt.Errorf("%w: the event does not match leaf %d of the signed log", ErrInvalid, leaf)
	}
	return nil
}

// Continues verifies a consistency proof. It returns nil if the proof shows that the log described
// by `earlier` is a prefix of the log described by h.
func (h Head) Continues(earlier Head, proof tlog.TreeProof) error {
	switch {
	case h.LedgerID != earlier.LedgerID:
		return fmt.Errorf("%w: the heads belong to different ledgers", ErrInvalid)
	case h.Size < earlier.Size:
		return fmt.Errorf("%w: the log has %d events, but it previously had %d", ErrInvalid, h.Size, earlier.Size)
	case h.Size == earlier.Size && h.Root != earlier.Root:
		return fmt.Errorf("%w: two heads cover the same number of events (%d) but have different root hashes", ErrInvalid, h.Size)
	case h.Size == earlier.Size:
		return nil
	}
	if err := tlog.CheckTree(proof, h.Size, h.Root, earlier.Size, earlier.Root); err != nil {
		return fmt.Errorf("%w: the log of %d events does not extend the earlier log of %d events", ErrInvalid, h.Size, earlier.Size)
	}
	return nil
}
