package projector

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
)

// reader reads entries from the log.
type reader interface {
	Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error)
}

// log is the subset of [eventlog.Log] that the projection uses.
type log interface {
	reader
	Last(ctx context.Context) (uint64, error)
	Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error
}

// CatchUp applies all remaining log entries in large batches. If progress is not nil, it is called
// with the number of applied entries and the total. CatchUp returns a *[eventlog.Distrust] if the
// log is inconsistent with the entries already applied.
func (p *Projection) CatchUp(ctx context.Context, l log, progress func(done, total uint64)) error {
	if err := p.checkLastApplied(ctx, l); err != nil {
		return err
	}
	total, err := l.Last(ctx)
	if err != nil {
		return fmt.Errorf("catch up: %w", err)
	}
	p.catchingUp.Store(true)
	defer p.evictReplayed()
	defer p.drainBacklog()
	defer p.catchingUp.Store(false)
	ctx, cancel := context.WithCancel(ctx)
	var working sync.WaitGroup
	defer working.Wait()
	defer cancel()
	working.Go(func() { p.storeLoop(ctx, nil) })
	ahead := make(chan readResult)
	working.Go(func() { readAhead(ctx, l, p.State().Seq()+1, ahead) })
	for r := range ahead {
		if err := p.ApplyMany(ctx, r.entries); err != nil {
			return err
		}
		if done := p.State().Seq(); progress != nil {
			progress(done, max(done, total))
		}
		if r.err != nil {
			return fmt.Errorf("catch up: %w", r.err)
		}
	}
	return ctx.Err()
}

// evictReplayed drops the finished records of the last windows of a long catch-up. They would
// otherwise stay in memory until the state had grown enough for the next eviction. The stored state
// shares those records, so it is replaced too.
func (p *Projection) evictReplayed() {
	p.storing.Lock()
	defer p.storing.Unlock()
	p.applying.Lock()
	defer p.applying.Unlock()
	if v := p.latest.Load(); v != nil && p.base.Evicted() && p.stored.Seq() == p.base.Seq() {
		p.base.Evict(v, 0)
		p.base.LoadBacklog(p.opts.Resident)
		p.base = p.base.Branch() // a record that could not be read stays evicted
		p.stored = p.base.Branch()
		p.state.Store(p.stored)
	}
}

// readResult is the result of one read of the log.
type readResult struct {
	entries []events.Stored
	err     error
}

// readAhead reads and decodes entries while the caller applies earlier ones. It stops at the end of
// the log or at the first error.
func readAhead(ctx context.Context, l reader, from uint64, out chan<- readResult) {
	defer close(out)
	for {
		var r readResult
		r.entries, r.err = l.Read(ctx, from, 0)
		from += uint64(len(r.entries))
		select {
		case out <- r:
		case <-ctx.Done():
			return
		}
		if r.err != nil || len(r.entries) == 0 {
			return
		}
	}
}

// checkLastApplied verifies that the log contains the last applied entry.
func (p *Projection) checkLastApplied(ctx context.Context, l reader) error {
	head := p.State().Head()
	if head.Seq == 0 {
		return nil
	}
	found, err := eventlog.Seen(ctx, l, head.Seq)
	if err != nil {
		return fmt.Errorf("catch up: %w", err)
	}
	if found.SHA256 != head.SHA256 {
		return &eventlog.Distrust{Reason: "the log entry differs from the entry that the projection applied", Seq: head.Seq}
	}
	return nil
}

// Run applies entries as they are committed. It returns nil when ctx is canceled, and a
// *[eventlog.Distrust] if the log cannot be trusted. Reads keep working in either case.
func (p *Projection) Run(ctx context.Context, l log) error {
	ctx, cancel := context.WithCancel(ctx)
	var storing sync.WaitGroup
	storing.Go(func() { p.storeLoop(ctx, l) })
	storing.Go(func() { p.indexLoop(ctx, l) })
	storing.Go(func() { p.checkpointLoop(ctx, checkpointEvents) })
	defer storing.Wait()
	defer cancel()
	head := p.State().Head()
	err := l.Tail(ctx, head.Seq+1, head.SHA256, func(e events.Stored) error { return p.applyWithRetry(ctx, e) })
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	p.stopped.Store(true)
	return fmt.Errorf("projector: %w", err)
}

// applyWithRetry is like [Projection.Apply], but if the entry needs a record that cannot be read,
// it keeps retrying until the store has been reopened.
func (p *Projection) applyWithRetry(ctx context.Context, e events.Stored) error {
	for {
		err := p.Apply(ctx, e)
		if !errors.Is(err, ErrUnread) {
			return err
		}
		if !wait.For(ctx, p.reopenDelay/4) {
			return ctx.Err()
		}
	}
}

// idleFlushInterval is the longest time that applied entries stay unflushed under light load.
const idleFlushInterval = time.Minute

// storeLoop stores the backlog in the background, so that the backlog does not fill up and block
// Apply. If l is not nil, storeLoop also reopens the store after a failure.
func (p *Projection) storeLoop(ctx context.Context, l log) {
	tick := time.NewTicker(idleFlushInterval)
	defer tick.Stop()
	delay := p.reopenDelay
	retry := time.NewTimer(delay)
	defer retry.Stop()
	for {
		select {
		case <-p.backlogDue:
			p.drainBacklog()
		case <-tick.C:
			_ = p.read(p.flushAsync) // the store's monitor records any error
		case <-retry.C:
			if l == nil || p.Fault() == nil || p.reopenStore(ctx, l) == nil {
				delay = p.reopenDelay
			} else {
				delay = min(2*delay, maxReopenDelay)
			}
			retry.Reset(delay)
		case <-ctx.Done():
			return
		}
	}
}
