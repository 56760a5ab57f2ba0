package dispatcher

import (
	"context"
	"sync"
	"time"
)

// A watermark is the sequence number up to which the dispatcher has received the log.
type watermark struct {
	mu     sync.Mutex
	seq    uint64
	raised chan struct{} // nil if nobody waits

	expected  uint64 // the latest entry that may have a fused claim
	isStopped bool
}

// expectNext reports whether the watermark has reached seq, and will be raised further.
func (w *watermark) expectNext(seq uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seq < seq || w.isStopped {
		return false
	}
	w.expected = seq + 1
	return true
}

// stopExpecting makes [watermark.expectNext] fail from now on, and reports whether an entry is still expected.
func (w *watermark) stopExpecting() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isStopped = true
	return w.seq < w.expected
}

func (w *watermark) raise(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.seq = max(w.seq, seq)
	if w.raised != nil {
		close(w.raised)
		w.raised = nil
	}
}

// await reports whether the watermark reaches seq in time.
func (w *watermark) await(ctx context.Context, seq uint64, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for raised := w.nextRaise(seq); raised != nil; raised = w.nextRaise(seq) {
		select {
		case <-raised:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// nextRaise returns a channel that the next raise closes, or nil if the watermark has reached seq.
func (w *watermark) nextRaise(seq uint64) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seq >= seq {
		return nil
	}
	if w.raised == nil {
		w.raised = make(chan struct{})
	}
	return w.raised
}
