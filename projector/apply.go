package projector

import (
	"cmp"
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// Apply folds the next entry, publishes the new state and wakes any waiters. The changes are
// persisted later. If the entry is out of order, Apply returns a *[eventlog.Distrust] and applies
// nothing (P5). Apply does not return store failures: [Projection.Fault] reports them, and the
// in-memory state keeps advancing.
func (p *Projection) Apply(ctx context.Context, e events.Stored) error {
	return p.ApplyMany(ctx, []events.Stored{e})
}

// ApplyMany is like [Projection.Apply] for consecutive entries. It stops at the first out-of-order
// entry.
func (p *Projection) ApplyMany(ctx context.Context, entries []events.Stored) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	full, err := p.fold(entries)
	if full {
		p.drain()
	}
	return err
}

// fold applies entries and publishes the state. It reports whether the backlog is full, in which
// case the backlog must be stored before the next fold (P9).
func (p *Projection) fold(entries []events.Stored) (full bool, err error) {
	p.applying.Lock()
	defer p.applying.Unlock()
	select {
	case <-p.done:
		return false, ErrClosed
	default:
	}
	followed, err := p.applyEntries(entries)
	if len(followed) == 0 {
		return false, err
	}
	if v := p.latest.Load(); v != nil {
		// Use twice the limit, because the writer has already evicted records from the states that
		// it shares.
		p.base.Evict(v, 2*p.opts.Resident)
	}
	p.state.Store(p.base.Branch())
	p.waiters.wake(followed)
	if p.backlog.due() {
		signal(p.backlogDue)
	}
	return p.backlog.full(), err
}

// applyEntries applies entries and records their traces, stopping at the first out-of-order entry.
func (p *Projection) applyEntries(entries []events.Stored) ([]events.Stored, error) {
	savedTrace, savedBacklog := p.trace, p.backlog
	for i := range entries {
		last, unread := finalRecordsOfCollected(p.base, &entries[i])
		touched, err := p.applyNext(&entries[i])
		charged := appendCharged(append(p.backlog.charged, last...), p.base, touched)
		if unread = cmp.Or(unread, p.base.Unread()); unread != nil {
			// roll back; the touched records are written again later
			p.base, p.trace, p.backlog = p.State().Branch(), savedTrace, savedBacklog
			return nil, unread
		}
		if err != nil {
			return entries[:i], err
		}
		p.backlog.add(&entries[i], p.trace, touched)
		p.backlog.charged = charged
	}
	return entries, nil
}

// applyNext advances the state and the trace by one entry. If the writer has already computed the
// resulting state, applyNext reuses it, because folding the same bytes always gives the same state
// (P2).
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
