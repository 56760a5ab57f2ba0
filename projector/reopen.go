package projector

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

const (
	// minReopenDelay and maxReopenDelay are the bounds of the backoff between attempts to reopen a
	// failed store. We back off because disk problems usually take a while to resolve.
	minReopenDelay = time.Second
	maxReopenDelay = 30 * time.Second
	// swapTimeout limits how long reads are blocked while the new store is swapped in.
	swapTimeout = 5 * time.Second
)

// reopenStore reopens a failed store, rebuilding it if necessary. The reopened store first catches
// up with the in-memory state, and then replaces the failed store (invariant P6).
func (p *Projection) reopenStore(ctx context.Context, l log) error {
	damaged, opts := p.abandonStore(), p.opts
	opts.Folded = nil // the cached states would read from the failed store
	next, err := Open(p.dir, opts)
	if err == nil && damaged || errors.Is(err, ErrRebuild) {
		if next != nil {
			err = next.Close()
		}
		if err == nil || errors.Is(err, ErrRebuild) {
			if err = Reset(p.dir, opts); err == nil {
				next, err = Open(p.dir, opts)
			}
		}
	}
	if err != nil {
		return err
	}
	if err = next.CatchUp(ctx, logPrefix{l, p.State().Seq()}, nil); err == nil {
		err = p.swapStore(ctx, l, next)
	}
	if err != nil {
		return errors.Join(err, next.Close())
	}
	p.opts.Logger.Info("a store derived from the log has recovered; resuming writes to that store")
	return nil
}

// abandonStore closes the failed store, and reports whether its contents are corrupt.
func (p *Projection) abandonStore() (damaged bool) {
	p.reading.Lock()
	defer p.reading.Unlock()
	if p.db != nil {
		// Ignore errors while closing, because the store has already been marked as failed.
		_ = errors.Join(p.monitor.runGuarded(p.views.close), p.monitor.close(p.db))
		p.db = nil
		p.latest.Store(nil) // stop evicting to the failed store
	}
	return pebble.IsCorruptionError(p.monitor.firstError())
}

// swapStore replaces p's store with the store of `next`, another projection of the same log. Reads
// and Apply are blocked during the swap.
func (p *Projection) swapStore(ctx context.Context, l log, next *Projection) error {
	ctx, cancel := context.WithTimeout(ctx, swapTimeout)
	defer cancel()
	p.reading.Lock()
	defer p.reading.Unlock()
	p.storing.Lock()
	defer p.storing.Unlock()
	p.applying.Lock()
	defer p.applying.Unlock()
	if p.closed {
		return ErrClosed
	}
	if err := next.CatchUp(ctx, logPrefix{l, p.State().Seq()}, nil); err != nil {
		return err
	}
	if err := next.Fault(); err != nil {
		return err
	}
	if at := next.State().Seq(); at != p.State().Seq() {
		return fmt.Errorf("%w: the server has not returned entry %d yet", eventlog.ErrUnavailable, at+1)
	}
	p.db, p.views, p.monitor, p.stored, p.backlog = next.db, next.views, next.monitor, next.stored, next.backlog
	p.batch, p.gathered, p.changed, p.fresh, p.positions, p.unflushed = next.batch, next.gathered, next.changed, next.fresh, next.positions, next.unflushed
	p.charges, p.lastChanges, p.suspects, p.extraWeight = next.charges, next.lastChanges, next.suspects, next.extraWeight
	p.unindexed = next.unindexed
	signal(p.storeReplaced)
	p.droppedChanges++
	p.concernChanges++
	p.publishView(p.db)
	// switch to the new view, because the previous one has been closed
	p.base.Evict(p.latest.Load(), p.opts.Resident)
	p.state.Store(p.base.Branch())
	return nil
}

// logPrefix is a log limited to the entries up to seq.
type logPrefix struct {
	log
	seq uint64
}

func (l logPrefix) Last(context.Context) (uint64, error) { return l.seq, nil }

func (l logPrefix) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	if from > l.seq {
		return nil, nil
	}
	entries, err := l.log.Read(ctx, from, limit)
	return entries[:min(uint64(len(entries)), l.seq-from+1)], err
}
