package peer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
)

// digestHistorySize is the number of recent entries whose digests the fold keeps.
const digestHistorySize = 4096

// A fold maintains this process's local copy of the ledger state by applying log entries.
type fold struct {
	snapshot func() aggregate.Snapshot
	stopped  chan struct{} // closed once no more entries will be applied

	mu       sync.Mutex
	state    *aggregate.State               // replaced on each update, never modified in place
	digests  [digestHistorySize]entryDigest // ring buffer indexed by sequence number
	advanced chan struct{}                  // closed when the state advances
}

type entryDigest struct {
	seq    uint64
	sha256 events.Digest
}

func newFold(s *aggregate.State, snapshot func() aggregate.Snapshot) *fold {
	f := &fold{snapshot: snapshot, stopped: make(chan struct{}), state: s, advanced: make(chan struct{})}
	head := s.Head()
	f.digests[head.Seq%digestHistorySize] = entryDigest{head.Seq, head.SHA256}
	return f
}

// current returns the ledger state as of the most recently applied entry.
func (f *fold) current() *aggregate.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// retryDelay is how long to wait before reapplying an entry that failed because a stored record
// could not be read.
const retryDelay = 100 * time.Millisecond

// apply applies the next log entry to the state. It must always be called from the same goroutine.
func (f *fold) apply(ctx context.Context, e events.Stored) error {
	next, err := f.computeNextState(&e)
	for ; err != nil && !errors.Is(err, eventlog.ErrUntrusted); next, err = f.computeNextState(&e) {
		if !wait.For(ctx, retryDelay) {
			return context.Cause(ctx)
		}
	}
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.state = next
	f.digests[e.Seq%digestHistorySize] = entryDigest{e.Seq, e.SHA256}
	close(f.advanced)
	f.advanced = make(chan struct{})
	return nil
}

// computeNextState returns the state that results from applying e. If the state had to be restored
// from a newer snapshot, the result can include later entries too.
func (f *fold) computeNextState(e *events.Stored) (*aggregate.State, error) {
	state := f.current()
	if head := state.Head(); e.Seq < head.Seq || e.Seq == head.Seq && e.SHA256 == head.SHA256 {
		// e is already included, because the state was restored from a later snapshot (see below)
		return state, nil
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
	// The previous snapshot has been closed and its replacement is ahead of the local state, so
	// restore the state from the new snapshot.
	return aggregate.Restore(stored, aggregate.Resident)
}

// waitForSeq blocks until the entry with sequence number seq has been applied, and returns the
// state and the entry's digest. The digest is "" if the entry is too old to be in the digest
// history.
func (f *fold) waitForSeq(ctx context.Context, seq uint64) (*aggregate.State, events.Digest, error) {
	for {
		f.mu.Lock()
		state, passed, at := f.state, f.advanced, f.digests[seq%digestHistorySize]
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

var errStopped = errors.New("this node no longer follows the log as a standby")

// waitUntil waits for a state that satisfies done. It returns errStopped if the fold's last state
// does not.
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
		case <-f.stopped:
			if last := f.current(); done(last) {
				return last, nil
			}
			return nil, errStopped
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}
