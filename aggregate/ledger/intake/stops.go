package intake

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file lets a queued correction stop the old request before the correction is decided (invariant I14).

// A stopCursor is how far the stops of one principal's queue have been logged.
type stopCursor struct {
	turn    chan struct{} // held while reading
	through uint64
}

// batchesPerReadAhead limits how long a waiting request is not tried again.
const batchesPerReadAhead = 16

// LogStops returns when the corrections that are now in a tenant's queues have stopped their old requests. If
// ctx ends first, the next call continues where this one ended.
func (i *Intake) LogStops(ctx context.Context, tenant events.Tenant) error {
	return i.logQueuedStops(ctx, apiTimeout, func(c aggregate.Caller) bool { return c.Tenant == tenant }).Err
}

// LogStopsOf is like [Intake.LogStops] for the queue of one principal.
func (i *Intake) LogStopsOf(ctx context.Context, producer aggregate.Caller) error {
	return i.logQueuedStops(ctx, apiTimeout, func(c aggregate.Caller) bool { return c == producer }).Err
}

// logStops reads the principal's undecided requests up to the sequence number `last`, and logs their stops. It
// reports whether it has ended early, after the given number of batches.
func (w *worker) logStops(ctx context.Context, last uint64, batches int) (hasMore bool, _ error) {
	known, _ := w.stopCursors.LoadOrStore(w.caller, &stopCursor{turn: make(chan struct{}, 1)})
	cursor := known.(*stopCursor)
	select {
	case cursor.turn <- struct{}{}:
		defer func() { <-cursor.turn }()
	case <-ctx.Done():
		return false, context.Cause(ctx)
	}
	cursor.through = max(cursor.through, w.decided)
	for plan := firstPlan(cursor.through); cursor.through < last; batches-- {
		if batches == 0 {
			return true, nil
		}
		batch, err := w.readBatch(ctx, plan)
		if len(batch) == 0 {
			return false, err
		}
		for _, r := range batch {
			if r.seq > last {
				return false, nil
			}
			if err := w.checkTrusted(r); err != nil {
				return false, err
			}
			if refusal := w.logStop(ctx, r); refusal != nil {
				return false, refusal
			}
			cursor.through = r.seq
		}
		plan = plan.following(batch)
	}
	return false, nil
}

// checkTrusted fails for a correction in a stream that is unfit for use, because it may not be its producer's.
func (w *worker) checkTrusted(r *request) error {
	if !r.isCorrection() {
		return nil
	}
	if off := w.stream.Off(); off != "" {
		return errors.New(off)
	}
	return nil
}

// orderCorrections reads the rest of the queue if the batch has a correction. If a step has several, it logs the
// stops up to the last one. Otherwise an earlier one could be applied and sent before that is read.
func (w *worker) orderCorrections(ctx context.Context, batch []*request) error {
	if !slices.ContainsFunc(batch, (*request).isCorrection) {
		return nil
	}
	if w.corrected == nil {
		w.corrected = map[stepKey]uint64{}
	}
	maps.DeleteFunc(w.corrected, func(_ stepKey, seq uint64) bool { return seq <= w.decided })
	for plan := firstPlan(max(w.scanned, w.decided)); ; {
		ahead, err := w.readBatch(ctx, plan)
		if len(ahead) == 0 {
			return err
		}
		for _, r := range ahead {
			if err := w.scan(ctx, r); err != nil {
				return err
			}
			w.scanned = r.seq
		}
		plan = plan.following(ahead)
	}
}

// scan is the part of [worker.orderCorrections] for one request.
func (w *worker) scan(ctx context.Context, r *request) error {
	if !r.isCorrection() {
		return nil
	}
	if w.corrected[r.step] != 0 {
		if _, err := w.logStops(ctx, r.seq, math.MaxInt); err != nil {
			return err
		}
	}
	w.corrected[r.step] = r.seq
	return nil
}

// asCorrection returns at least the members of r that a stop needs.
func (r *request) asCorrection() ledger.QueuedRequest {
	correction := r.QueuedRequest
	if r.isMalformed {
		correction.Request = malformed.Correction(r.body)
	}
	return correction
}

func (r *request) isCorrection() bool { return r.asCorrection().Request.Replaces != "" }

// logStop logs the stop of one request, if it is a correction. It returns only a refusal that is temporary.
func (w *worker) logStop(ctx context.Context, r *request) *wire.Error {
	correction := r.asCorrection()
	if correction.Request.Replaces == "" {
		return nil
	}
	if refusal := w.ledger.Supersede(ctx, w.caller, correction); refusal != nil && isTransient(refusal.Code) {
		return refusal
	}
	return nil
}
