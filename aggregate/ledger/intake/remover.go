package intake

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxPendingRemovals limits how many decided requests of one principal can remain in the queue. The
	// worker stops deciding while there are that many.
	maxPendingRemovals = 16 * maxBatchRequests
	// minPurgedRequests is the smallest number of requests for which a purge is cheaper than deletions.
	minPurgedRequests = 4
	// maxUnreplicatedRemovals is how many requests are deleted at once from a stream with one replica.
	maxUnreplicatedRemovals = 4
)

// A decidedRequest is a request that has to be removed from the queue.
type decidedRequest struct {
	seq         uint64
	isProtected bool // it may contain a protected payload
}

// A remover removes one worker's decided requests from the queue in the background. The order does not
// matter, because a request that remains after a crash is a repeat or has a denial.
type remover struct {
	remove func([]decidedRequest)
	slots  chan struct{} // semaphore

	mu      sync.Mutex
	pending []decidedRequest // including those that are being removed
	done    chan struct{}    // closed while nothing is pending
}

// newRemover returns a remover that retries until ctx is canceled, and calls the server until `removal`
// is canceled.
func (w *worker) newRemover(ctx, removal context.Context) *remover {
	r := &remover{remove: func(group []decidedRequest) { w.removeNotingOverflows(ctx, removal, group) },
		slots: make(chan struct{}, maxPendingRemovals), done: make(chan struct{})}
	close(r.done)
	return r
}

// start begins the removal of a request. It blocks while too many are pending.
func (r *remover) start(d decidedRequest) {
	r.slots <- struct{}{}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = append(r.pending, d)
	if len(r.pending) == 1 {
		r.done = make(chan struct{})
		go r.run()
	}
}

func (r *remover) run() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.pending) > 0 {
		group := slices.Clone(r.pending)
		r.mu.Unlock()
		r.remove(group)
		for range group {
			<-r.slots
		}
		r.mu.Lock()
		r.pending = r.pending[len(group):]
	}
	close(r.done)
}

// idle returns a channel that is closed once every removal has succeeded, or has been given up because
// of a shutdown.
func (r *remover) idle() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.done
}

// removeGroup removes the principal's oldest requests.
func (w *worker) removeGroup(ctx, removal context.Context, group []decidedRequest) {
	plain := slices.DeleteFunc(slices.Clone(group), func(d decidedRequest) bool { return d.isProtected })
	if w.config.Purger == nil || len(plain) < minPurgedRequests {
		w.removeEach(ctx, removal, group)
		return
	}
	w.removeEach(ctx, removal, slices.DeleteFunc(group, func(d decidedRequest) bool { return !d.isProtected }))
	// A shutdown may have left a protected request, which a purge would not erase (invariant I8).
	if ctx.Err() != nil || w.config.Purger.PurgeThrough(wire.RequestStream, w.subject(), plain[len(plain)-1].seq) != nil {
		w.removeEach(ctx, removal, plain)
	}
}

func (w *worker) removeEach(ctx, removal context.Context, group []decidedRequest) {
	// A replicated stream commits concurrent deletions together. Any other stream syncs each one while
	// it occupies one of the server's few API workers, so that all reads would wait behind them.
	var running errgroup.Group
	running.SetLimit(maxUnreplicatedRemovals)
	if w.requests.CachedInfo().Config.Replicas > 1 {
		running.SetLimit(maxBatchRequests)
	}
	for _, d := range group {
		running.Go(func() error { w.removeUntilGone(ctx, removal, d); return nil })
	}
	_ = running.Wait() // no removal returns an error
}

func (w *worker) removeUntilGone(ctx, removal context.Context, d decidedRequest) {
	for n := 0; ; n++ {
		err := w.callAPI(removal, func(ctx context.Context) error { return w.remove(ctx, d) })
		if err == nil || w.isRequestRemoved(ctx, d.seq) {
			return
		}
		if n == 0 && ctx.Err() == nil {
			w.log.Warn("cannot remove a processed request from the queue; retrying", "principal", w.caller.Actor(), "request", d.seq, "error", err)
		}
		if backoff(ctx, n) != nil {
			return
		}
	}
}

// remove deletes a request from the queue. If the request may contain a protected payload, remove
// also erases it, because a deleted message otherwise remains in the stream's file for some
// time (invariant I8).
func (w *worker) remove(ctx context.Context, d decidedRequest) error {
	if d.isProtected {
		err := w.requests.SecureDeleteMsg(ctx, d.seq)
		if err == nil || ctx.Err() != nil {
			return err
		}
		w.log.Warn("cannot erase a request with a protected payload; deleting it, which leaves it in the server's files", "principal", w.caller.Actor(), "error", err)
	}
	return w.requests.DeleteMsg(ctx, d.seq)
}

// isRequestRemoved reports whether the request with the given sequence number is no longer in the
// stream.
func (w *worker) isRequestRemoved(ctx context.Context, seq uint64) bool {
	return errors.Is(w.callAPI(ctx, func(ctx context.Context) error {
		_, err := beside.AtLeader(ctx, w.js, wire.RequestStream, beside.Request{Seq: seq})
		return err
	}), jetstream.ErrMsgNotFound)
}
