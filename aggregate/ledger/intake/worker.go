package intake

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/tracecontext"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// A worker processes one principal's queued requests in order (invariant I2).
type worker struct {
	*Intake
	caller   aggregate.Caller
	requests jetstream.Stream
	removed  uint64 // sequence number of the last request that this worker removed
}

// drain processes the principal's requests until there are none left or ctx is canceled. The
// `removal` context outlives ctx, and is used to remove requests from the queue once they have been
// decided.
func (w *worker) drain(ctx, removal context.Context) {
	for failures := 0; ; {
		switch found, err := w.processNext(ctx, removal); {
		case ctx.Err() != nil, err == nil && !found:
			return
		case err == nil:
			failures = 0
		default:
			w.log.Warn("cannot process a queued request; retrying", "principal", w.caller.Actor(), "error", err)
			if backoff(ctx, failures) != nil {
				return
			}
			failures++
		}
	}
}

// processNext submits the principal's oldest request to the ledger, and removes the request from
// the queue once it has been decided (invariant I1). If the ledger cannot accept the request yet,
// processNext blocks, so that later requests cannot overtake it (invariant I4).
func (w *worker) processNext(ctx, removal context.Context) (found bool, err error) {
	var m *jetstream.RawStreamMsg
	err = w.callAPI(ctx, func(ctx context.Context) (err error) {
		m, err = beside.AtLeader(ctx, w.js, wire.RequestStream,
			beside.Request{Seq: w.removed + 1, NextFor: wire.RequestsSubject(w.caller.Tenant, w.caller.Principal)})
		return err
	})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	var op events.OperationName
	at := events.InstantOf(m.Time)
	isDecided, err := w.indexes.denials.isDecided(ctx, w.caller, m.Data, at, m.Sequence) // invariant I11
	if err == nil && !isDecided {
		op, err = w.decide(ctx, m.Header, m.Data, at, m.Sequence)
	}
	if err != nil {
		return true, err
	}
	// If the removal fails, retry only the removal.
	for n := 0; ; n++ {
		err := w.callAPI(removal, func(ctx context.Context) error { return w.remove(ctx, m.Sequence, op) })
		if err == nil || w.isRequestRemoved(ctx, m.Sequence) {
			w.removed = m.Sequence
			return true, nil
		}
		if n == 0 && ctx.Err() == nil {
			w.log.Warn("cannot remove a processed request from the queue; retrying", "principal", w.caller.Actor(), "request", m.Sequence, "error", err)
		}
		if err := backoff(ctx, n); err != nil {
			return true, err
		}
	}
}

// isRequestRemoved reports whether the request with the given sequence number is no longer in the
// stream.
func (w *worker) isRequestRemoved(ctx context.Context, seq uint64) bool {
	return errors.Is(w.callAPI(ctx, func(ctx context.Context) error {
		_, err := beside.AtLeader(ctx, w.js, wire.RequestStream, beside.Request{Seq: seq})
		return err
	}), jetstream.ErrMsgNotFound)
}

// callAPI waits until fewer than maxConcurrentCalls calls are running, and then runs f with a
// timeout.
func (w *worker) callAPI(ctx context.Context, f func(context.Context) error) error {
	select {
	case w.calls <- struct{}{}:
		defer func() { <-w.calls }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, apiTimeout)
	defer cancel()
	return f(ctx)
}

// decide submits a request to the ledger, and retries until the request is accepted or a denial has
// been stored. If the request is accepted, decide returns its operation name. If it is denied,
// decide returns "", because the operation name in a denied request might be misspelled.
func (w *worker) decide(ctx context.Context, header nats.Header, body []byte, at events.Instant, seq uint64) (events.OperationName, error) {
	for n := 0; ; n++ {
		request, refusal := wire.Decode[wire.SubmitRequest](body)
		if refusal == nil {
			refusal = w.ledger.Accept(tracecontext.Extract(ctx, header), w.caller, request, at)
		}
		if refusal == nil {
			return request.Operation, nil
		}
		if !isTransient(refusal.Code) {
			err := w.denials.put(ctx, newRequestDenial(w.denials.now(), w.caller, refusal, body, at, seq))
			if err == nil {
				return "", nil
			}
			refusal = wire.NewError(wire.LedgerUnavailable, "cannot store the denial: "+err.Error())
		}
		if n == 0 {
			w.log.Warn("the ledger cannot process a queued request yet; retrying", "principal", w.caller.Actor(), "request", seq, "code", refusal.Code, "message", refusal.Message)
		}
		// While the ledger is paused, cap the backoff so that the worker notices a resume within a
		// second.
		if refusal.Code == wire.Paused {
			n = min(n, 4)
		}
		if err := backoff(ctx, n); err != nil {
			return "", err
		}
	}
}

// remove deletes a request from the queue. If the request may contain a protected payload, remove
// also overwrites it, because a deleted message otherwise remains in the stream's file for some
// time (invariant I8).
func (w *worker) remove(ctx context.Context, seq uint64, o events.OperationName) error {
	if w.ledger.Protects(o) {
		err := w.requests.SecureDeleteMsg(ctx, seq)
		if err == nil || ctx.Err() != nil {
			return err
		}
		w.log.Warn("cannot securely erase a request with a protected payload; deleting it without overwriting", "principal", w.caller.Actor(), "error", err)
	}
	return w.requests.DeleteMsg(ctx, seq)
}

// newRequestDenial builds the denial record for a refused request, omitting any invalid IDs.
func newRequestDenial(now events.Instant, c aggregate.Caller, refusal *wire.Error, body []byte, at events.Instant, seq uint64) wire.Denial {
	d := newDenial(now, c, wire.EffectSubmit, refusal)
	d.RequestSeq, d.QueuedAt = seq, at
	d.RunID, d.CausalID = parseStep(body)
	return d
}

// isTransient reports whether a request that was refused with this code stays queued and is
// retried. All other refusals are final.
func isTransient(c wire.Code) bool {
	switch c {
	case wire.LedgerUnavailable, wire.CommitUnknown, wire.ClockUntrusted, wire.LedgerUntrusted,
		// The codes above mean that the ledger cannot decide the request right now.
		// The codes below mean that the request did not create an effect.
		wire.Paused, wire.QuotaExceeded, wire.CapacityExhausted:
		return true
	}
	return false
}

// backoff sleeps after the nth failure, for a delay that grows from 50 ms to 5 s. It returns an
// error if ctx is canceled.
func backoff(ctx context.Context, n int) error {
	if !wait.For(ctx, min(5*time.Second, 50*time.Millisecond<<min(n, 10))) {
		return context.Cause(ctx)
	}
	return nil
}
