package marks

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
)

// Memory is what a data directory remembers about marks. Only the process that holds the
// directory's lock writes it.
type Memory struct {
	// Disputed lists the marks that have conflicted with the log (invariant R4).
	Disputed []Mark `json:"disputed,omitempty"`
	// Backup is the backup that this node has written most recently.
	Backup string `json:"backup,omitzero"`
	// BackupForgotten is set from the time at which an operator gave up that backup, or the node set
	// it aside, until the node writes a backup again.
	BackupForgotten bool `json:"backup_forgotten,omitzero"`
	// ArchiveRead is set once this node has read the archive of a log in format 4.
	ArchiveRead bool `json:"archive_read,omitzero"`
	// ArchiveForgotten is the last archived entry at the time at which an operator gave up the
	// archive. The archive is required again once it has grown.
	ArchiveForgotten uint64 `json:"archive_forgotten,omitzero"`
	// Outside is the directory in which this node has last written its outside mark. OutsideFailure is
	// why the last attempt to write that mark failed, if it did.
	Outside        string `json:"outside,omitzero"`
	OutsideFailure string `json:"outside_failure,omitzero"`
	// Unlogged lists the marks that have been given up, until the log records them.
	Unlogged []events.MarkForgotten `json:"unlogged,omitempty"`
	// Replaced lists the nodes whose place this node took when it began with an empty disk.
	Replaced ReplacedNodes `json:"replaced,omitempty"`
}

// ReplacedNodes maps the names of nodes that have lost their data directories to their last incarnations.
type ReplacedNodes map[string]events.Incarnation

// Has reports whether a node was replaced, and the log does not show that it has started since.
func (r ReplacedNodes) Has(node string, head aggregate.Head) bool {
	return r[node] != "" && r[node] == head.Nodes[node].Incarnation
}

// RequiresBackup reports whether a node must be able to read its configured backup at the start.
func (m Memory) RequiresBackup(location string, head aggregate.Head) bool {
	return head.Format >= 4 && location != "" && m.Backup == location && !m.BackupForgotten
}

// RequiresArchive reports whether a node must be able to read the archive at the start.
func (m Memory) RequiresArchive(head aggregate.Head) bool {
	return head.Format >= 4 && (m.ArchiveRead || head.Archived.Last >= head.Format4From.Seq && head.Archived.Last > m.ArchiveForgotten)
}

func memoryFile(dir string) string { return filepath.Join(dir, "marks.json") }

// LoadMemory reads the memory of a data directory, which is empty if it has never been saved.
func LoadMemory(dir string) (m Memory, err error) {
	text, err := os.ReadFile(memoryFile(dir))
	if errors.Is(err, os.ErrNotExist) {
		return m, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &m)
	}
	if err != nil {
		return Memory{}, fmt.Errorf("read %s: %w", memoryFile(dir), err)
	}
	return m, nil
}

// Save durably replaces the memory of a data directory.
func (m Memory) Save(dir string) error {
	return atomicfile.Write(memoryFile(dir), append(events.CanonicalOf(m), '\n'), 0o600)
}

// Dispute returns the list with the given marks added as disputed, and reports whether any of them
// is new.
func Dispute(list []Mark, all []Conflict, node string) (_ []Mark, changed bool) {
	for _, c := range all {
		m := c.Mark
		if slices.ContainsFunc(list, func(o Mark) bool { return o.Kind == m.Kind && o.SHA256 == m.SHA256 && o.Time >= m.Time }) {
			continue
		}
		m.Disputed = true
		if m.Node == "" {
			m.Node = node
		}
		list, changed = append(slices.Clip(list), m), true
	}
	return list, changed
}
