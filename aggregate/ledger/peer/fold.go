package peer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// digestHistory is the number of recent entries whose digests the fold keeps.
const digestHistory = 4096

// A fold maintains this process's local copy of the ledger state by applying log entries.
type fold struct {
	snapshot func() aggregate.Snapshot

	mu       sync.Mutex
	state    *aggregate.State           // immutable
	digests  [digestHistory]entryDigest // ring buffer indexed by sequence number
	advanced chan struct{}              // closed when the state advances
}

type entryDigest struct {
	seq    uint64
	sha256 events.Digest
}

func newFold(s *aggregate.State, snapshot func() aggregate.Snapshot) *fold {
	f := &fold{snapshot: snapshot, state: s, advanced: make(chan struct{})}
	head := s.Head()
	f.digests[head.Seq%digestHistory] = entryDigest{head.Seq, head.SHA256}
	return f
}

// current returns the state after the last entry read.
func (f *fold) current() *aggregate.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// retryDelay is how long to wait before reapplying an entry that failed because a stored record
// could not be read.
const retryDelay = 100 * time.Millisecond

// apply folds the next entry. It must be called from one goroutine.
func (f *fold) apply(ctx context.Context, e events.Stored) error {
	next, err := f.next(&e)
	for ; err != nil && !errors.Is(err, eventlog.ErrUntrusted); next, err = f.next(&e) {
		select {
		case <-time.After(retryDelay):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state = next
	f.digests[e.Seq%digestHistory] = entryDigest{e.Seq, e.SHA256}
	close(f.advanced)
	f.advanced = make(chan struct{})
	return nil
}

// next returns the state after e, or after a later entry.
func (f *fold) next(e *events.Stored) (*aggregate.State, error) {
	state := f.current()
	if head := state.Head(); e.Seq < head.Seq || e.Seq == head.Seq && e.SHA256 == head.SHA256 {
		return state, nil // the state was restored from a later snapshot; see below
	}
	next := state.Branch()
	if fault := aggregate.Follows(next, e); fault != nil {
		return nil, &eventlog.Distrust{Reason: fault.Error(), Seq: e.Seq}
	}
	stored := f.snapshot()
	if stored != nil {
		next.Evict(stored, aggregate.Resident)
	}
	next.Apply(e)
	next.ClearTouched()
	err := next.Unread()
	if err == nil || stored == nil {
		return next, err
	}
	if at, _ := stored.At(); at < e.Seq {
		return nil, err
	}
	// the previous snapshot was closed, and the new snapshot is ahead of the state
	return aggregate.Restore(stored, aggregate.Resident)
}

// waitForSeq waits for a state that includes entry seq. It also returns the entry's digest, or ""
// if the entry is too old.
func (f *fold) waitForSeq(ctx context.Context, seq uint64) (*aggregate.State, events.Digest, error) {
	for {
		f.mu.Lock()
		state, passed, at := f.state, f.advanced, f.digests[seq%digestHistory]
		f.mu.Unlock()
		if state.Seq() >= seq {
			if at.seq != seq {
				at.sha256 = ""
			}
			return state, at.sha256, nil
		}
		select {
		case <-passed:
		case <-ctx.Done():
			return nil, "", context.Cause(ctx)
		}
	}
}

// waitUntil waits for a state that satisfies done.
func (f *fold) waitUntil(ctx context.Context, done func(*aggregate.State) bool) (*aggregate.State, error) {
	for {
		f.mu.Lock()
		state, passed := f.state, f.advanced
		f.mu.Unlock()
		if done(state) {
			return state, nil
		}
		select {
		case <-passed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
