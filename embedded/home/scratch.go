package home

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/projector"
)

// scratchPrefix is the name prefix of every directory that [NewScratch] creates.
const scratchPrefix = "effectd-copy-"

// A Scratch is a temporary directory private to this process. If the process is killed, the next
// call to [NewScratch] in any process removes the directory.
type Scratch struct {
	dir  string
	lock *Lock
}

// NewScratch creates an empty directory under the system's temporary directory. It locks the
// directory before giving it its final name, so that another process cannot mistake it for an
// abandoned directory and remove it.
func NewScratch() (*Scratch, error) {
	removeAbandonedScratchDirs()
	tmp, err := os.MkdirTemp("", "effectd-new-")
	if err != nil {
		return nil, err
	}
	s := &Scratch{dir: filepath.Join(filepath.Dir(tmp), scratchPrefix+filepath.Base(tmp)[len("effectd-new-"):])}
	if s.lock, err = Acquire(tmp); err == nil {
		err = errors.Join(os.Mkdir(filepath.Join(tmp, "store"), dirMode), os.Rename(tmp, s.dir))
	}
	if err != nil {
		return nil, fmt.Errorf("create temporary directory: %w", errors.Join(err, os.RemoveAll(tmp)))
	}
	return s, nil
}

// ScratchStore returns a temporary store that is backed by a [Scratch] directory. The store holds
// the records that are evicted from memory while the whole log is being folded.
func ScratchStore() *projector.Scratch { return projector.NewScratch(newScratchDirectory) }

func newScratchDirectory() (projector.Directory, error) { return NewScratch() }

// logReader is the method of a log that checking a checkpoint needs.
type logReader interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
}

// OpenCheckpoint calls [projector.OpenCheckpoint] for the node's projection, with a [Scratch] directory.
func (h *Home) OpenCheckpoint(ctx context.Context, log logReader, points ...replay.Point) (replay.Checkpoint, *projector.Scratch, error) {
	return projector.OpenCheckpoint(ctx, h.ProjectionDir(), log, newScratchDirectory, points...)
}

// Dir returns the directory that the process may write to.
func (s *Scratch) Dir() string { return filepath.Join(s.dir, "store") }

// Remove deletes the directory and its contents. The lock file is deleted last, because that file
// identifies the directory as a scratch directory.
func (s *Scratch) Remove() error {
	err := os.RemoveAll(s.Dir())
	// Once the lock file is gone, another process can create its own, and then removes the directory.
	if outer := os.RemoveAll(s.dir); !errors.Is(outer, syscall.ENOTEMPTY) {
		err = errors.Join(err, outer)
	}
	return errors.Join(err, s.lock.Release())
}

// removeAbandonedScratchDirs removes the scratch directories of processes that have exited. It
// ignores errors, because a directory may belong to another user.
func removeAbandonedScratchDirs() {
	all, _ := filepath.Glob(filepath.Join(os.TempDir(), scratchPrefix+"*"))
	for _, dir := range all {
		if !isOwnScratchDir(dir) {
			continue
		}
		if lock, err := Acquire(dir); err == nil {
			_ = (&Scratch{dir, lock}).Remove()
		}
	}
}

// isOwnScratchDir reports whether dir belongs to this user and contains only the files that
// [NewScratch] creates.
func isOwnScratchDir(dir string) bool {
	info, err := os.Lstat(dir)
	if err != nil || !info.IsDir() {
		return false
	}
	if owner, ok := info.Sys().(*syscall.Stat_t); !ok || int(owner.Uid) != os.Getuid() {
		return false
	}
	files, err := os.ReadDir(dir)
	// The directory is empty if its owning process was killed just before Remove finished.
	if err != nil || len(files) == 0 {
		return err == nil
	}
	return files[0].Name() == "lock" && files[0].Type().IsRegular() && (len(files) == 1 || len(files) == 2 && files[1].Name() == "store" && files[1].IsDir())
}
