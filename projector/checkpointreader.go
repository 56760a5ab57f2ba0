package projector

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/gofrs/flock"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
)

// OpenCheckpoint opens the newest checkpoint of the projection in dir that precedes all of the points, and
// whose last entry is in the log. It never writes to dir, and the projection may be in use. The [Scratch]
// relieves a fold that starts at the checkpoint, and closing it closes both.
//
// If there is no such checkpoint, all results are nil, except that the error tells why one was rejected. The
// caller can then replay the whole log. Damage can also appear later, as [aggregate.State.Unread].
func OpenCheckpoint(ctx context.Context, dir string, l reader, in func() (Directory, error), points ...replay.Point) (replay.Checkpoint, *Scratch, error) {
	all, rejected := listCheckpoints(dir)
	for _, n := range slices.Backward(all) {
		if !precedesAll(n.seq, n.time, points) {
			continue
		}
		c := &openedCheckpoint{path: checkpointPath(dir, n)}
		err := c.open(ctx, l, in, aggregate.Resident)
		if err == nil && precedesAll(c.state.Seq(), c.state.Head().Time, points) {
			return c, &Scratch{c}, nil
		}
		_ = c.Close() // it was only read
		if _, isRemoved := os.Stat(c.path); err != nil && rejected == nil && isRemoved == nil {
			rejected = fmt.Errorf("checkpoint %s: %w", c.path, err)
		}
	}
	return nil, nil, rejected
}

// OpenCopy is like [OpenCheckpoint] for the entries that the projection itself has stored, and also returns
// their index of topics. It fails unless the log has the last of them. A missing projection is [fs.ErrNotExist].
func OpenCopy(ctx context.Context, dir string, l reader, in func() (Directory, error)) (replay.Checkpoint, replay.Lookup, *Scratch, error) {
	clone, err := cloneStore(in, dir)
	if err != nil {
		return nil, nil, nil, err
	}
	c := &openedCheckpoint{path: clone.Dir(), clone: clone}
	err = c.open(ctx, l, in, aggregate.Resident)
	if err == nil {
		err = checkIfSmall(c.readOnly, c.state)
	}
	if err != nil {
		return nil, nil, nil, errors.Join(describeCorruption(err), c.Close())
	}
	return c, c.lookup(ctx, l), &Scratch{c}, nil
}

func precedesAll(seq uint64, at events.Instant, points []replay.Point) bool {
	var last events.Stored
	last.Seq, last.Time = seq, at
	return !slices.ContainsFunc(points, func(p replay.Point) bool { return p.Compare(&last) >= 0 })
}

// An openedCheckpoint is a read-only checkpoint, and the scratch store of the fold that starts there.
type openedCheckpoint struct {
	*scratchStore
	path  string
	lock  *flock.Flock // keeps the node from removing the checkpoint
	clone Directory    // nil unless path is temporary
	state *aggregate.State

	readOnly      *pebble.DB
	readOnlyViews *viewRegistry
	indexes       *view
	closing       sync.Once
}

// firstWriteRecords is the number of changed records at which a fold from a checkpoint starts to use its
// scratch store. A replay up to the next checkpoint usually changes fewer, and then writes nothing.
const firstWriteRecords = 2 * checkpointEvents

func (c *openedCheckpoint) open(ctx context.Context, l reader, in func() (Directory, error), resident int) (err error) {
	c.scratchStore = newScratchStore(func() (Directory, error) {
		c.writeThreshold = min(c.writeThreshold, scratchRecords)
		return cloneStore(in, c.path)
	})
	c.writeThreshold, c.resident, c.readOnlyViews = firstWriteRecords, resident, &viewRegistry{dicts: c.views.dicts}
	c.lock = newCheckpointLock(c.path)
	if isLocked, err := c.lock.TryRLock(); !isLocked {
		return cmp.Or(err, errors.New("the node is removing it"))
	}
	monitor := newStoreMonitor(Options{FS: readOnlyFS{unlockedFS{vfs.Default}}}.withDefaults())
	if c.readOnly, err = openStore(c.path, monitor, checkpointConfig); err != nil {
		return err
	}
	c.indexes = c.readOnlyViews.openView(c.readOnly, monitor, 0, "")
	if c.state, err = loadState(c.readOnly, c.readOnlyViews, monitor, c.resident); err != nil {
		return err
	}
	if c.state == nil || c.state.Seq() == 0 {
		return errors.New("it is empty")
	}
	c.stored = c.state.Branch()
	// The hash covers every earlier entry, so the checkpoint cannot come from another history.
	found, err := l.Read(ctx, c.state.Seq(), 1)
	if err != nil {
		return err
	}
	if len(found) == 0 || found[0].SHA256 != c.state.Head().SHA256 {
		return fmt.Errorf("its entry %d is not in the log", c.state.Seq())
	}
	return nil
}

// State implements [replay.Checkpoint].
func (c *openedCheckpoint) State() *aggregate.State { return c.state }

// Close closes the scratch store, which reads the checkpoint's files, and then the checkpoint.
func (c *openedCheckpoint) Close() (err error) {
	c.closing.Do(func() {
		err = errors.Join(c.scratchStore.Close(), c.readOnlyViews.close())
		if c.readOnly != nil {
			err = errors.Join(err, c.readOnly.Close())
		}
		if c.lock != nil {
			err = errors.Join(err, c.lock.Unlock())
		}
		if c.clone != nil {
			err = errors.Join(err, c.clone.Remove())
		}
	})
	return err
}

// cloneStore returns a temporary directory with a writable copy of a store. It has hard links to the sstables,
// which outlast a compaction of the original, or symbolic links if it is on another file system.
func cloneStore(in func() (Directory, error), path string) (Directory, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	files, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	to, err := in()
	if err != nil {
		return nil, err
	}
	for _, f := range files {
		if err := cloneFile(to.Dir(), path, f); err != nil {
			return nil, errors.Join(err, to.Remove())
		}
	}
	return to, nil
}

func cloneFile(to, from string, f fs.DirEntry) error {
	if !belongsInCopy(f) {
		return nil
	}
	was, is := filepath.Join(from, f.Name()), filepath.Join(to, f.Name())
	if isSSTable(f) {
		if os.Link(was, is) == nil {
			return nil
		}
		return os.Symlink(was, is)
	}
	body, err := os.ReadFile(was)
	if err != nil {
		return err
	}
	return os.WriteFile(is, body, 0o600)
}

// readOnlyFS skips the writes with which even a read-only store is opened.
type readOnlyFS struct{ unlockedFS }

func (readOnlyFS) MkdirAll(string, os.FileMode) error { return nil }
