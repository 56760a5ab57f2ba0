package projector

import (
	"cmp"
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// Apply folds the next entry into the state, publishes the new state and wakes any waiters. The
// changes are written to the store later. If the entry is out of order, Apply returns a
// *[eventlog.Distrust] and leaves the state unchanged (invariant P5).
//
// If the store fails, Apply does not return an error and keeps updating the in-memory state. Use
// [Projection.Fault] to check for such a failure.
func (p *Projection) Apply(ctx context.Context, e events.Stored) error {
	return p.ApplyMany(ctx, []events.Stored{e})
}

// ApplyMany is like [Projection.Apply], but applies several consecutive entries. It stops at the
// first entry that is out of order.
func (p *Projection) ApplyMany(ctx context.Context, entries []events.Stored) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	for {
		applied, full, err := p.fold(entries)
		if full {
			p.drainBacklog()
		}
		entries = entries[applied:]
		if err != nil || len(entries) == 0 {
			return err
		}
	}
}

// fold applies the first entries and publishes the new state. It reports whether the backlog is full.
// If so, the caller must store the backlog before calling fold again (invariant P9).
func (p *Projection) fold(entries []events.Stored) (applied int, full bool, err error) {
	p.applying.Lock()
	defer p.applying.Unlock()
	select {
	case <-p.done:
		return 0, false, ErrClosed
	default:
	}
	known := len(p.backlog.changes)
	followed, err := p.applyEntries(entries)
	if len(followed) == 0 {
		return 0, false, err
	}
	if v := p.latest.Load(); v != nil {
		// Allow twice the usual number of records in memory here, because the states that we reuse
		// from the writer have already been through eviction.
		p.base.Evict(v, 2*p.opts.Resident)
	}
	changes := p.backlog.changes[known:]
	p.recent.add(followed, changes)
	p.state.Store(p.base.Branch())
	p.waiters.wake(followed)
	p.recent.wake(changes)
	if p.backlog.shouldStore() {
		signal(p.backlogDue)
	}
	return len(followed), p.backlog.isFull(), err
}

// applyEntries applies the entries in order and records the trace after each one. It stops at the
// first entry that is out of order, or once large effects have filled the backlog, and returns the
// entries that it applied.
func (p *Projection) applyEntries(entries []events.Stored) ([]events.Stored, error) {
	savedTrace, savedBacklog := p.trace, p.backlog
	for i := range entries {
		last, unread := computeCollectedRecords(p.base, &entries[i])
		p.backlog.noteEvictedClaims(p.base, &entries[i])
		touched, err := p.applyNext(&entries[i])
		charged := appendChargedEffects(append(p.backlog.charged, last...), p.base, touched)
		changes := appendChanges(p.backlog.changes, p.base, &entries[i])
		unread = cmp.Or(unread, p.base.Unread())
		if unread != nil {
			// A stored record could not be read, so undo everything that this call has applied. The
			// records that these entries touched will be written again later.
			p.base, p.trace, p.backlog = p.State().Branch(), savedTrace, savedBacklog
			return nil, unread
		}
		if err != nil {
			return entries[:i], err
		}
		p.backlog.add(p.base, &entries[i], p.trace, touched)
		p.backlog.charged, p.backlog.changes = charged, changes
		if p.backlog.extraWeight >= 2*storeThresholdEvents {
			return entries[:i+1], nil
		}
	}
	return entries, nil
}

// applyNext advances the state and the trace by one entry. If the writer has already computed the
// resulting state, applyNext reuses that state. This is safe because folding the same entries
// always produces the same state (invariant P2).
//
// The projection applies an entry only after the log has delivered or acknowledged it, and reuses
// the writer's state only if the writer has folded exactly the same bytes.
func (p *Projection) applyNext(e *events.Stored) (touched []aggregate.Key, err error) {
	if aggregate.Follows(p.base, e) == nil {
		if s := p.opts.Folded(e.SHA256); s != nil {
			p.base = s
			return extendTrace(s, &p.trace), nil
		}
	}
	return applyAndTrace(p.base, &p.trace, e)
}

// applyAndTrace applies the next entry to s and extends the trace t.
func applyAndTrace(s *aggregate.State, t *aggregate.Trace, e *events.Stored) (touched []aggregate.Key, err error) {
	if err := aggregate.Follows(s, e); err != nil {
		return nil, &eventlog.Distrust{Reason: err.Error(), Seq: e.Seq}
	}
	s.Apply(e)
	return extendTrace(s, t), nil
}

// extendTrace extends t with the records that the last entry touched, and returns their keys.
func extendTrace(s *aggregate.State, t *aggregate.Trace) (touched []aggregate.Key) {
	*t, touched = s.Trace(*t)
	s.ClearTouched()
	return touched
}
