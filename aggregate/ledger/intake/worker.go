package intake

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// A worker processes one principal's queued requests in order (invariant I2). While the ledger decides
// one batch, the worker reads the next batch and removes the requests of earlier ones.
//
// The ledger decides a batch in one entry, which ends at a request that must wait, that is denied, or that
// repeats a step of the batch.
type worker struct {
	*Intake
	caller   aggregate.Caller
	requests jetstream.Stream
	decided  uint64 // sequence number of the last request whose decision is durable

	scanned   uint64             // how far [worker.orderCorrections] has read
	corrected map[stepKey]uint64 // the last correction of each step that it has found

	searches      map[events.TaskID]*search // of [worker.findOtherTask], for each task that it was asked about
	restoredTasks map[events.TaskID]int     // the number of undecided restored requests of each task
}

// removalPollInterval is how often a worker looks for new requests while it waits for its removals.
const removalPollInterval = 4 * minPollInterval

func (w *worker) subject() string { return wire.RequestsSubject(w.caller.Tenant, w.caller.Principal) }

// drain processes the principal's requests until there are none left or ctx is canceled. It returns
// when the decided requests have left the queue. The `removal` context outlives ctx, and is used to
// remove them.
func (w *worker) drain(ctx, removal context.Context) {
	removals := w.newRemover(ctx, removal)
	defer func() { <-removals.idle() }()
	for failures := 0; ; failures++ {
		before := w.decided
		err := w.processBatches(ctx, removals)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			select {
			case <-removals.idle():
				return
			case <-time.After(removalPollInterval):
				failures = 0
				continue
			}
		}
		if w.decided != before {
			failures = 0
		}
		w.noteStall()
		w.log.Warn("cannot process a queued request; retrying", "principal", w.caller.Actor(), "error", err)
		if backoff(ctx, failures) != nil {
			return
		}
	}
}

// processBatches decides requests until it finds the principal's queue empty. A batch starts with one
// request and grows, so a principal that is blocked or denied causes few reads in vain.
func (w *worker) processBatches(ctx context.Context, removals *remover) error {
	var rest, batch []*request
	for plan := firstPlan(w.decided); ; {
		if len(rest)+len(batch) == 0 {
			var err error
			batch, err = w.readBatch(ctx, plan)
			if len(batch) == 0 {
				return err
			}
		}
		if len(batch) > 0 {
			plan = plan.following(batch)
		}
		following := w.readAhead(ctx, plan)
		left, refused, err := w.acceptBatch(ctx, slices.Concat(rest, batch), removals)
		rest, batch = left, <-following
		if err != nil {
			return err
		}
		if refused == nil {
			continue
		}
		// The request may have to wait for a long time, so the later ones are read again afterward.
		op, err := w.resolve(ctx, refused)
		if err != nil {
			return err
		}
		w.finish(refused, op, removals)
		if refused.hasGivenWay {
			if err := w.decideSingly(ctx, removals); err != nil {
				return err
			}
		}
		batch, plan = nil, firstPlan(w.decided)
	}
}

// acceptBatch submits requests to the ledger in order, and stops at the first one that is refused. It
// returns that request, if any. It returns the last few requests undecided, so that they share the next batch's entry.
func (w *worker) acceptBatch(ctx context.Context, batch []*request, removals *remover) (rest []*request, refused *request, _ error) {
	if err := w.markDenied(ctx, batch); err != nil {
		return nil, nil, err
	}
	if err := w.orderCorrections(ctx, batch); err != nil {
		return nil, nil, err
	}
	for size := min(len(batch), maxBatchRequests); len(batch) > 0; {
		switch first := batch[0]; {
		case ctx.Err() != nil:
			return nil, nil, context.Cause(ctx)
		case first.wasDenied:
			w.finish(first, "", removals)
			batch = batch[1:]
			continue
		case first.isMalformed:
			return nil, first, nil
		}
		accepted, refusal := w.ledger.AcceptInOrder(ctx, w.caller, leadingRequests(batch[:min(size, len(batch))]))
		// The ledger evaluates in vain the requests after one that ends the entry. But a single short entry may only
		// have been full of other commands.
		size = min(max(2*accepted, size/2), maxBatchRequests)
		for _, r := range batch[:accepted] {
			if err := w.recordAcceptance(ctx, r.step); err != nil {
				return nil, nil, err
			}
			w.finish(r, r.Request.Operation, removals)
		}
		batch = batch[accepted:]
		if refusal != nil {
			batch[0].refusal = refusal
			return nil, batch[0], nil //nolint:nilerr // the refusal is the request's result
		}
		if len(batch) < accepted {
			break
		}
	}
	return batch, nil, nil
}

// markDenied finds the requests that must not be decided again (invariant I11).
func (w *worker) markDenied(ctx context.Context, batch []*request) error {
	denials := w.indexes.denials
	err := denials.tail.catchUp(ctx)
	for _, r := range batch {
		if err == nil {
			r.wasDenied, err = denials.hasDenied(ctx, r.step, r.Since, r.ackedSeq)
		}
	}
	return err
}

// finish starts the removal of a request whose decision is durable (invariant I1). `op` is the request's
// operation, or "" if that is not known.
func (w *worker) finish(r *request, op events.OperationName, removals *remover) {
	w.decided = r.seq
	removals.start(decidedRequest{r.seq, w.ledger.Protects(op)})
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

// resolve stores the denial of a refused request. If the refusal is temporary, resolve blocks, and
// submits the request again until it is accepted or denied, so that later requests cannot overtake it
// (invariant I4). It returns the operation of an accepted request. For a denied one, it returns "",
// because the name might be misspelled.
func (w *worker) resolve(ctx context.Context, r *request) (events.OperationName, error) {
	for n, refusal := 0, r.refusal; refusal != nil; n++ {
		verdict, isOutdated := w.applyQuotaRule(ctx, refusal)
		if isOutdated {
			refusal = w.acceptAlone(ctx, r)
			continue
		}
		givesWay := verdict != refusal
		refusal = verdict
		if !isTransient(refusal.Code) {
			refusal = w.deny(ctx, r, refusal)
			if refusal == nil {
				r.hasGivenWay = givesWay && n == 0
				return "", nil
			}
		}
		if n == 0 && refusal.Code != wire.WaitTimeout {
			w.log.Warn("the ledger cannot process a queued request yet; retrying", "principal", w.caller.Actor(), "request", r.seq, "code", refusal.Code, "message", refusal.Message)
		}
		// Cap the backoff so that the worker notices a resume, a result or a new correction within a second.
		if !isUnavailable(refusal.Code) {
			n = min(n, 4)
		}
		if err := w.awaitNextTry(ctx, refusal, n); err != nil {
			return "", err
		}
		if !isUnavailable(refusal.Code) {
			if err := w.orderCorrections(ctx, []*request{r}); err != nil {
				return "", err
			}
		}
		refusal = w.acceptAlone(ctx, r)
	}
	return r.Request.Operation, w.recordAcceptance(ctx, r.step)
}

// deny makes a final refusal durable, or returns the temporary reason why it cannot. The ledger may not have
// seen the request, so a correction first stops the old one.
func (w *worker) deny(ctx context.Context, r *request, refusal *wire.Error) *wire.Error {
	if failure := w.logStop(ctx, r); failure != nil {
		return failure
	}
	d := newRequestDenial(w.denials.now(), w.caller, refusal, r.body, r.Since, r.ackedSeq)
	if malformed.IsContinuation(r.body) {
		s := w.ledger.State().Reading()
		d.Continues = s.LatestAttempt(d.Tenant, d.RunID, d.CausalID)
		if err := s.Unread(); err != nil {
			return wire.NewError(wire.LedgerUnavailable, "cannot read the step of the denied request: "+err.Error())
		}
	}
	if err := w.denials.put(ctx, d); err != nil {
		return wire.NewError(wire.LedgerUnavailable, "cannot store the denial: "+err.Error())
	}
	if x := w.indexes.denials; x.followers.areActive(w.denials.now()) {
		_ = x.tail.catchUp(ctx) // this only wakes the producer earlier than [Intake.IndexDenials] does
	}
	return nil
}

// awaitNextTry passes the time after the nth temporary refusal of a request, by reading ahead or by sleeping.
func (w *worker) awaitNextTry(ctx context.Context, refusal *wire.Error, n int) error {
	if isUnavailable(refusal.Code) {
		w.noteStall()
	} else {
		// After an error, the next round continues where this one stopped.
		switch hasMore, err := w.logStops(ctx, math.MaxUint64, batchesPerReadAhead); {
		case hasMore:
			return nil
		case err != nil:
			w.noteStall()
		}
	}
	return backoff(ctx, n)
}

// acceptAlone submits one request to the ledger, and returns its refusal.
func (w *worker) acceptAlone(ctx context.Context, r *request) *wire.Error {
	if r.isMalformed {
		return r.refusal
	}
	_, refusal := w.ledger.AcceptInOrder(ctx, w.caller, []ledger.QueuedRequest{r.QueuedRequest})
	return refusal
}

// newRequestDenial builds the denial record for a refused request, omitting any invalid IDs.
func newRequestDenial(now events.Instant, c aggregate.Caller, refusal *wire.Error, body []byte, at events.Instant, seq uint64) wire.Denial {
	d := newDenial(now, c, wire.EffectSubmit, refusal)
	d.RequestSeq, d.QueuedAt = seq, at
	d.RunID, d.CausalID = malformed.Step(body)
	d.RetryOf, d.Replaces = parseNamedAttempts(body)
	named := parseUndecided(c, d.RequestSeq, d.QueuedAt, body)
	d.Operation = named.Operation
	if d.Field == "task_id" && (d.Code == wire.TaskClosed || d.Code == wire.Expired) { // no member of a denial has the task
		d.Message += " (task " + string(named.TaskID) + ")"
	}
	if m := refusal.Mismatch; m != nil {
		d.LatestAttempt, d.Superseded = m.LatestAttempt, m.Superseded && !m.Reverts
	}
	return d
}

// isTransient reports whether a request that was refused with this code stays queued and is
// retried. All other refusals are final.
func isTransient(c wire.Code) bool {
	switch c {
	case wire.Paused, wire.QuotaExceeded, wire.CapacityExhausted, wire.WaitTimeout: // the request did not create an effect
		return true
	}
	return isUnavailable(c)
}

// isUnavailable reports whether a code means that the ledger cannot decide any request right now.
func isUnavailable(c wire.Code) bool {
	switch c {
	case wire.LedgerUnavailable, wire.CommitUnknown, wire.ClockUntrusted, wire.LedgerUntrusted:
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
