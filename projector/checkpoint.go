package projector

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/gofrs/flock"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// This file creates and removes checkpoints (invariant P16).
//
// The oldest are removed once the files that only checkpoints keep exceed the size of the
// projection, or minCheckpointBytes if that is more. One that is being read stays. A file system
// without hard links has no checkpoints.

// CheckpointDir is the subdirectory of a projection that holds its checkpoints. They share files with the
// projection through hard links, so a copy of the projection should leave it out.
const CheckpointDir = "checkpoints"

const (
	// checkpointEvents is the number of events between two checkpoints. They take about a second to
	// replay, and roughly fill a memtable, so checkpoints cause few additional flushes.
	checkpointEvents = 16 << 10
	// A gap between two checkpoints may be as long as the log after it. In the last `recentPeriod`, it
	// may only be that length divided by `recentDensity`.
	recentPeriod  = 2 * time.Minute
	recentDensity = 16
	// minCheckpointBytes is the disk space that checkpoints may use even if the projection is smaller.
	minCheckpointBytes = 64 << 20
	// Checkpoints are kept only while the free disk space is this many times the space that they may use.
	freeSpaceFactor = 4
	// pruneInterval is how often the free disk space is checked, and a failed checkpoint is retried.
	pruneInterval = time.Minute

	// unfinishedName is the name of a checkpoint while it is being created or removed.
	unfinishedName = "unfinished"
)

// A checkpointName is the name of a checkpoint's directory. It only helps to choose a checkpoint: the store
// can have later entries than its name says.
type checkpointName struct {
	seq, events uint64
	time        events.Instant
}

const checkpointNameFormat = "%020d-%d-%d"

func (n checkpointName) String() string {
	return fmt.Sprintf(checkpointNameFormat, n.seq, n.events, int64(n.time))
}

// listCheckpoints returns the checkpoints of the projection in dir, oldest first.
func listCheckpoints(dir string) (all []checkpointName, _ error) {
	files, err := os.ReadDir(filepath.Join(dir, CheckpointDir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, f := range files {
		var n checkpointName
		if _, err := fmt.Sscanf(f.Name(), checkpointNameFormat, &n.seq, &n.events, &n.time); err == nil && n.String() == f.Name() {
			all = append(all, n)
		}
	}
	return all, err
}

func checkpointPath(dir string, n checkpointName) string {
	return filepath.Join(dir, CheckpointDir, n.String())
}

// checkpointLoop polls the published state, so that applying an entry does no work for checkpoints.
func (p *Projection) checkpointLoop(ctx context.Context, everyEvents uint64) {
	if p.opts.FS != vfs.Default {
		return
	}
	var last uint64 // the number of events at the newest checkpoint
	if all, _ := listCheckpoints(p.dir); len(all) > 0 {
		last = min(all[len(all)-1].events, p.State().Head().Events)
	}
	prune := time.NewTicker(pruneInterval)
	defer prune.Stop()
	var failure error
	for isPaused := false; ; {
		if now := p.State().Head().Events; !isPaused && now >= last+everyEvents {
			err := p.Checkpoint()
			if err != nil && failure == nil && p.Fault() == nil {
				p.opts.Logger.Warn("cannot create a checkpoint, so questions about the past replay more of the log", "error", err)
			}
			failure, isPaused = err, err != nil
			if err == nil {
				last = now
			}
		}
		select {
		case <-time.After(wait.UntilTick(wait.IdleInterval)):
		case <-prune.C:
			isPaused = false
			_ = pruneCheckpoints(p.dir, p.State().Seq()) // the next checkpoint reports a lasting error
		case <-ctx.Done():
			return
		}
	}
}

// Checkpoint saves the current state for [OpenCheckpoint], and removes the checkpoints that are no longer
// worth their disk space. [Projection.Run] calls it as the log grows, so it must not be called during Run.
// A failure does not affect the projection.
func (p *Projection) Checkpoint() error {
	var err error
	readErr := p.read(func(db *pebble.DB) error {
		err = p.createCheckpoint(db) // not returned, because p.read would blame the store
		return nil
	})
	if readErr != nil {
		return readErr
	}
	return errors.Join(err, pruneCheckpoints(p.dir, p.State().Seq()))
}

func (p *Projection) createCheckpoint(db *pebble.DB) error {
	unfinished := filepath.Join(p.dir, CheckpointDir, unfinishedName)
	if err := prepareCheckpoint(p.dir, unfinished); err != nil {
		return err
	}
	name, flushed, err := p.startFlush(db)
	if err != nil {
		return err
	}
	err = p.monitor.runGuarded(func() error {
		<-flushed // without a write-ahead log, a checkpoint has only the flushed rows
		return db.Checkpoint(unfinished)
	})
	if err != nil {
		return err
	}
	if err := os.Rename(unfinished, checkpointPath(p.dir, name)); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return os.RemoveAll(unfinished)
}

// prepareCheckpoint clears the path of a new checkpoint. It fails if the disk is short of space, or if the
// file system has no hard links, because Pebble would then copy the whole store.
func prepareCheckpoint(dir, path string) error {
	if _, allowed, err := measureProjection(dir); err != nil {
		return err
	} else if allowed == 0 {
		return fmt.Errorf("the disk of %s has too little free space", dir)
	}
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.RemoveAll(path)); err != nil {
		return err
	}
	if err := os.Link(filepath.Join(dir, "LOCK"), path); err != nil {
		return err
	}
	return os.Remove(path)
}

// startFlush stores the backlog and starts to flush the store. The channel is closed once the state that
// the name describes is on disk.
func (p *Projection) startFlush(db *pebble.DB) (_ checkpointName, flushed <-chan struct{}, _ error) {
	p.storing.Lock()
	defer p.storing.Unlock()
	if err := p.storeLocked(db); err != nil {
		return checkpointName{}, nil, err
	}
	started := make(chan (<-chan struct{}), 1)
	err := p.monitor.runGuarded(func() error {
		done, err := db.AsyncFlush()
		started <- done
		return err
	})
	if err != nil {
		return checkpointName{}, nil, err
	}
	p.unflushed = 0
	head := p.stored.Head()
	return checkpointName{head.Seq, head.Events, head.Time}, <-started, nil
}

// measureProjection returns the names of a projection's sstables, and the disk space that its checkpoints may
// use for other sstables.
func measureProjection(dir string) (tables map[string]bool, allowed int64, _ error) {
	tables = map[string]bool{}
	size, err := addTables(dir, tables)
	if err != nil {
		return nil, 0, err
	}
	disk, err := vfs.Default.GetDiskUsage(dir)
	allowed = max(size, minCheckpointBytes)
	if err != nil || disk.AvailBytes/freeSpaceFactor < uint64(allowed) {
		return tables, 0, err
	}
	return tables, allowed, nil
}

// addTables adds the sstables in dir to `known`, and returns the size of those that were not in it.
func addTables(dir string, known map[string]bool) (size int64, _ error) {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if !isSSTable(f) || known[f.Name()] {
			continue
		}
		if info, err := f.Info(); err == nil { // otherwise a compaction has just removed it
			known[f.Name()] = true
			size += info.Size()
		}
	}
	return size, err
}

// pruneCheckpoints thins the checkpoints of a projection that has applied entry seq, and then removes the
// oldest until the rest fit their disk space.
func pruneCheckpoints(dir string, seq uint64) error {
	all, err := listCheckpoints(dir)
	if err != nil || len(all) == 0 {
		return err
	}
	tables, allowed, err := measureProjection(dir)
	if err != nil {
		return err
	}
	wanted := thinCheckpoints(slices.DeleteFunc(slices.Clone(all), func(n checkpointName) bool { return n.seq > seq }))
	for _, n := range slices.Backward(all) {
		isKept := slices.Contains(wanted, n) && allowed > 0
		if isKept {
			size, unreadable := addTables(checkpointPath(dir, n), tables)
			allowed -= size
			isKept = unreadable == nil && allowed > 0
		}
		if !isKept {
			err = errors.Join(err, removeCheckpoint(dir, n))
		}
	}
	return err
}

// thinCheckpoints returns the checkpoints to keep, newest first. Their number grows with the logarithm of the
// log's length. It always keeps the newest.
func thinCheckpoints(all []checkpointName) (kept []checkpointName) {
	if len(all) == 0 {
		return nil
	}
	newest := all[len(all)-1]
	kept = append(kept, newest)
	for i := len(all) - 2; i >= 0; i-- {
		next := kept[len(kept)-1]
		gap, longest := next.events, newest.events-next.events // the gap without all[i]
		if i > 0 {
			gap -= all[i-1].events
		}
		if newest.time.Sub(next.time) < recentPeriod {
			longest /= recentDensity
		}
		if gap > longest {
			kept = append(kept, all[i])
		}
	}
	return kept
}

// removeCheckpoint removes a checkpoint, unless it is being read.
func removeCheckpoint(dir string, n checkpointName) error {
	path, unfinished := checkpointPath(dir, n), filepath.Join(dir, CheckpointDir, unfinishedName)
	lock := newCheckpointLock(path)
	if isLocked, err := lock.TryLock(); !isLocked {
		return err
	}
	defer func() { _ = lock.Unlock() }()
	return errors.Join(os.RemoveAll(unfinished), os.Rename(path, unfinished), os.RemoveAll(unfinished))
}

// newCheckpointLock returns the lock on a checkpoint's directory, which needs no write permission.
func newCheckpointLock(path string) *flock.Flock { return flock.New(path, flock.SetFlag(os.O_RDONLY)) }
