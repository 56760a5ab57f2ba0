package trust

import (
	"errors"
	"slices"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
)

// OutsideFile returns the file of a data directory's outside mark, in the given directory of marks.
func OutsideFile(d *site.Directory, dir string) marks.OutsideFile {
	return marks.OutsideFile{Dir: dir, Ledger: d.Home.LedgerID(), Data: resolveLinks(d.Home.Dir())}
}

// readOutsideMarks reads the directory that the node has last used, and the one that this process
// would use. Another user or environment must not hide a rollback, and nor must a copy that predates
// the mark. A file that cannot be read proves nothing, and is no reason to wait.
func readOutsideMarks(d *site.Directory, memory marks.Memory) (all []marks.Mark) {
	for _, dir := range slices.Compact([]string{memory.Outside, d.MarkDir()}) {
		if dir != "" && dir != site.NoMarks {
			found, _ := OutsideFile(d, dir).Read(d.Home.NodeID())
			all = append(all, found...)
		}
	}
	return all
}

// OutsideMarks returns the outside marks that apply to a data directory.
func OutsideMarks(d *site.Directory) []marks.Mark {
	memory, _ := marks.LoadMemory(d.Home.Dir()) // the node reports a damaged file
	return readOutsideMarks(d, memory)
}

// CheckOutsideMark returns the file in which a directory's node last kept its outside mark, and why
// that mark cannot be relied on. Both are empty if no node has tried to keep one.
func CheckOutsideMark(d *site.Directory) (path string, err error) {
	memory, _ := marks.LoadMemory(d.Home.Dir()) // the node reports a damaged file
	if memory.OutsideFailure != "" {
		return "", errors.New(memory.OutsideFailure)
	}
	if memory.Outside == "" {
		return "", nil
	}
	file := OutsideFile(d, memory.Outside)
	found, err := file.Read(d.Home.NodeID())
	if err == nil && len(found) == 0 {
		err = ErrNoOutsideMark
	}
	return file.Path(), err
}

// ErrNoOutsideMark means that the mark was deleted, or that the node has not yet written at its current
// path.
var ErrNoOutsideMark = errors.New("this node has no mark outside of its data directory yet")
