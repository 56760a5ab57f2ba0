package marks

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// An OutsideFile holds the outside marks of the data directories that a ledger has had at one path
// (invariants R5 and R6).
type OutsideFile struct {
	Dir    string // the directory of the marks
	Ledger events.LedgerID
	Data   string // the absolute path of the data directory, without symbolic links
}

// An OutsideRecord is the last anchored entry of one node.
type OutsideRecord struct {
	NodeID string         `json:"node_id"`
	Seq    uint64         `json:"seq"`
	SHA256 events.Digest  `json:"sha256"`
	Time   events.Instant `json:"time"`
	// IsRestored is set if the node leaves the backup to an original, as a drill does.
	IsRestored bool `json:"restored,omitzero"`
}

type outsideContent struct {
	LedgerID events.LedgerID `json:"ledger_id"`
	Data     string          `json:"data"`
	Nodes    []OutsideRecord `json:"nodes"` // the most recent writer is last
}

// maxOutsideRecords bounds the file of a path at which drills are repeated.
const maxOutsideRecords = 32

// Path returns the path of the file.
func (f OutsideFile) Path() string {
	return filepath.Join(f.Dir, fmt.Sprintf("%s-%s.json", f.Ledger, events.DigestBytes([]byte(f.Data))[:16]))
}

func (f OutsideFile) load() ([]OutsideRecord, error) {
	text, err := os.ReadFile(f.Path())
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var c outsideContent
	isInvalid := func(r OutsideRecord) bool { return r.Time == 0 || !events.ValidDigest(string(r.SHA256)) }
	if json.Unmarshal(text, &c) != nil || slices.ContainsFunc(c.Nodes, isInvalid) {
		return nil, fmt.Errorf("%s is damaged", f.Path())
	}
	if c.LedgerID != f.Ledger || c.Data != displayPath(f.Data) {
		return nil, fmt.Errorf("%s belongs to another ledger or data directory", f.Path())
	}
	return c.Nodes, nil
}

// Read returns the marks that apply to a node: its own, and that of the last node that has replaced it
// at this path. It returns none if the node has never run there.
func (f OutsideFile) Read(nodeID string) (all []Mark, err error) {
	records, err := f.load()
	own := slices.IndexFunc(records, func(r OutsideRecord) bool { return r.NodeID == nodeID })
	if own < 0 {
		return nil, err
	}
	all = append(all, f.toMark(records[own]))
	for _, r := range slices.Backward(records[own+1:]) {
		if !r.IsRestored {
			return append(all, f.toMark(r)), nil
		}
	}
	return all, nil
}

func (f OutsideFile) toMark(r OutsideRecord) Mark {
	return Mark{Kind: Outside, Location: f.Dir, Seq: r.Seq, SHA256: r.SHA256, Time: r.Time}
}

// Advance durably records a node's entry, unless the file has that entry or a later one. It replaces a
// file that it cannot read, and returns the reason as `replaced`.
func (f OutsideFile) Advance(r OutsideRecord) (replaced, err error) {
	records, replaced := f.load()
	isOwn := func(o OutsideRecord) bool { return o.NodeID == r.NodeID }
	if i := slices.IndexFunc(records, isOwn); i >= 0 {
		if records[i] == r || records[i].Time > r.Time {
			return nil, nil
		}
	}
	records = append(slices.DeleteFunc(records, isOwn), r)
	text, err := json.Marshal(outsideContent{f.Ledger, displayPath(f.Data), records[max(0, len(records)-maxOutsideRecords):]})
	if err == nil {
		err = atomicfile.MkdirAll(f.Dir, 0o700)
	}
	if err == nil {
		err = atomicfile.Write(f.Path(), append(text, '\n'), 0o600)
	}
	return replaced, err
}

// displayPath returns a path in a form that JSON can hold.
func displayPath(path string) string { return strings.ToValidUTF8(path, "?") }
