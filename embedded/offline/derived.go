package offline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/tree"
)

// derivedStores builds a projection and a Merkle tree on other goroutines, from the entries that the
// audit has read. After a failure it removes both and ignores further entries, and
// [derivedStores.finish] returns the error.
type derivedStores struct {
	dir        string
	batch      []events.Stored
	bytes      int // of the batch
	queue      chan []events.Stored
	cancel     context.CancelFunc
	stopped    chan struct{}
	err        error // valid once `stopped` is closed
	isFinished bool  // finish has returned nil
}

// The subdirectories of [derivedStores.dir].
const (
	projectionName = "projection"
	treeName       = "tree"
)

// derivedDiskReserve is the free space at which the derived stores give way to the log.
const derivedDiskReserve = 32 << 20

// startDerivedStores continues the stores in a directory, which must end at the given entry. They are
// created if that entry is zero. The caller must call finish or remove.
func startDerivedStores(ctx context.Context, dir string, end eventlog.Tip, logger *slog.Logger) *derivedStores {
	d := &derivedStores{dir: dir, queue: make(chan []events.Stored, 1), stopped: make(chan struct{})}
	ctx, d.cancel = context.WithCancel(ctx)
	go func() {
		defer close(d.stopped)
		d.err = d.build(ctx, end, projector.Options{Logger: logger, Resident: auditResident, CatchUpEffects: auditResident})
		if d.err != nil {
			d.removeFiles()
		}
	}()
	return d
}

func (d *derivedStores) build(ctx context.Context, end eventlog.Tip, opts projector.Options) (err error) {
	p, err := projector.Open(filepath.Join(d.dir, projectionName), opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.Close()) }()
	t, err := tree.Open(filepath.Join(d.dir, treeName), opts)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	if p.State().Seq() != end.Seq || t.Tip() != end.Seq {
		return fmt.Errorf("the projection ends at entry %d and the tree at entry %d, instead of %d", p.State().Seq(), t.Tip(), end.Seq)
	}
	return p.CatchUp(ctx, &queuedLog{stores: d, begin: end, projection: p, tree: t}, nil)
}

func (d *derivedStores) add(s events.Stored) {
	d.batch, d.bytes = append(d.batch, s), d.bytes+len(s.Body)
	if d.bytes >= sourceBatchBytes {
		d.flush()
	}
}

func (d *derivedStores) flush() {
	if len(d.batch) == 0 {
		return
	}
	select {
	case d.queue <- d.batch:
	case <-d.stopped:
	}
	d.batch, d.bytes = nil, 0
}

// finish makes the stores durable, with every entry that was added.
func (d *derivedStores) finish() error {
	d.flush()
	close(d.queue)
	<-d.stopped
	if d.err == nil {
		d.err = errors.Join(syncTree(filepath.Join(d.dir, projectionName)), syncTree(filepath.Join(d.dir, treeName)))
	}
	d.isFinished = d.err == nil
	return d.err
}

// failure returns the error that has stopped the work, if any.
func (d *derivedStores) failure() error {
	select {
	case <-d.stopped:
		return d.err
	default:
		return nil
	}
}

// remove stops the work, and removes the stores unless they have been moved elsewhere.
func (d *derivedStores) remove() {
	d.cancel()
	<-d.stopped
	d.removeFiles()
}

// removeFiles ignores errors, because the next use of the directory empties it first.
func (d *derivedStores) removeFiles() {
	_ = os.RemoveAll(filepath.Join(d.dir, projectionName))
	_ = os.RemoveAll(filepath.Join(d.dir, treeName))
	_ = os.Remove(d.dir)
}

// A queuedLog presents the queued batches as the log with which a projection catches up. It adds each
// batch to the tree on the way.
type queuedLog struct {
	stores     *derivedStores
	begin      eventlog.Tip // the last entry that the stores already have
	projection *projector.Projection
	tree       *tree.Tree
}

func (l *queuedLog) Read(ctx context.Context, from uint64, _ int) ([]events.Stored, error) {
	if from == l.begin.Seq { // the projection compares its last entry
		return []events.Stored{{SHA256: l.begin.SHA256}}, nil
	}
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case batch, isOpen := <-l.stores.queue:
		if !isOpen {
			return nil, nil
		}
		if err := errors.Join(l.projection.Fault(), checkDisk(l.stores.dir, derivedDiskReserve)); err != nil {
			return nil, err
		}
		last := &batch[len(batch)-1]
		return batch, l.tree.Follow(ctx, entryBatch(batch), last.Seq, last.SHA256)
	}
}

// Last is unknown, and a catch-up needs it only to report progress.
func (l *queuedLog) Last(context.Context) (uint64, error) { return 0, nil }

func (l *queuedLog) Tail(context.Context, uint64, events.Digest, func(events.Stored) error) error {
	return errors.ErrUnsupported
}

// An entryBatch is a log that has only some consecutive entries, and is read all at once.
type entryBatch []events.Stored

func (b entryBatch) Read(_ context.Context, from uint64, _ int) ([]events.Stored, error) {
	if from != b[0].Seq {
		return nil, fmt.Errorf("the tree has lost the entries from %d to %d", from, b[0].Seq-1)
	}
	return b, nil
}

func (entryBatch) Recent(events.Digest) (events.Stored, bool) { return events.Stored{}, false }
