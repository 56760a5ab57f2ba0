package intake

import (
	"context"
	"math"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/aggregate/ledger/internal/malformed"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// AddRestored makes [Intake.Find] report a request that was saved outside the queue as queued,
// until it is decided. Requests must be added in order.
func (i *Intake) AddRestored(m archive.Message) {
	if c, ok := callerFromSubject(m.Subject); ok {
		run, step := malformed.Step(m.Data)
		i.indexes.restored.Store(newStepKey(c, run, step), m.Time)
	}
}

func (x *indexes) findRestored(q Query) (queued events.Instant, found bool) {
	v, _ := x.restored.Load(q.key())
	queued, found = v.(events.Instant)
	return queued, found && q.IsOwn(queued)
}

// RunWithRestored is like [Intake.Run], but decides each principal's restored requests before that principal's
// queued ones (invariant I3). In between, it calls `forget` with the principal's subject. The calls are
// concurrent.
func (i *Intake) RunWithRestored(ctx context.Context, restored []archive.Message, forget func(subject string)) {
	bySubject := map[string][]archive.Message{}
	for _, m := range restored {
		bySubject[m.Subject] = append(bySubject[m.Subject], m)
	}
	var running sync.WaitGroup
	defer running.Wait()
	restoring := map[aggregate.Caller]chan struct{}{}
	for subject, requests := range bySubject {
		c, isValid := callerFromSubject(subject)
		if !isValid {
			forget(subject)
			continue
		}
		done := make(chan struct{})
		restoring[c] = done
		running.Go(func() {
			if (&worker{Intake: i, caller: c}).restoreAll(ctx, requests) == nil {
				forget(subject)
				close(done)
			}
		})
	}
	i.run(ctx, restoring)
}

// restoreAll decides the principal's restored requests in order. It fails only if ctx is canceled.
func (w *worker) restoreAll(ctx context.Context, all []archive.Message) error {
	parse := func(m archive.Message) *request { return newRequest(w.caller, m.Header, m.Data, m.Time, m.Seq) }
	w.restoredTasks = map[events.TaskID]int{}
	for _, m := range all {
		w.restoredTasks[parse(m).task()]++
	}
	stopped := 0
	for n, m := range all {
		r := parse(m)
		logStops := func() error { // invariant I14
			for stopped = max(stopped, n); stopped < len(all); stopped++ {
				if refusal := w.logStop(ctx, parse(all[stopped])); refusal != nil {
					return refusal
				}
			}
			_, err := w.logStops(ctx, math.MaxUint64, math.MaxInt)
			return err
		}
		if err := w.restore(ctx, r, logStops); err != nil {
			return err
		}
		w.indexes.restored.CompareAndDelete(r.step, m.Time)
		w.restoredTasks[r.task()]--
		if w.restoredTasks[r.task()] == 0 {
			delete(w.restoredTasks, r.task())
		}
	}
	return nil
}

// restore decides a restored request. If the request is a correction or has to wait, logStops must succeed first.
func (w *worker) restore(ctx context.Context, r *request, logStops func() error) error {
	for n := 0; ; n++ {
		isDecided, err := w.isRestoredDecided(ctx, w.caller, r.body, r.Since)
		if err == nil && isDecided {
			refusal := w.logStop(ctx, r) // a recovery denies without the log
			if refusal == nil {
				return nil
			}
			err = refusal
		}
		if err == nil && r.isCorrection() {
			err = logStops()
		}
		if err == nil {
			r.refusal = w.acceptAlone(ctx, r)
			if r.refusal != nil && isTransient(r.refusal.Code) {
				err = logStops()
			}
		}
		if err == nil {
			_, err = w.resolve(ctx, r)
			return err
		}
		w.noteStall()
		if n == 0 && ctx.Err() == nil {
			w.log.Warn("cannot process a restored request yet; retrying", "error", err)
		}
		if err := backoff(ctx, n); err != nil {
			return err
		}
	}
}

// isRestoredDecided reports whether a restored request has a denial (invariant I11). It fails while a
// repair has a copy of the queue, because the repair may be about to deny the same request.
func (i *Intake) isRestoredDecided(ctx context.Context, c aggregate.Caller, body []byte, at events.Instant) (bool, error) {
	state, err := repair.Inspect(ctx, i.js)
	if err != nil {
		return false, err
	}
	if state.HasCopy {
		return false, repair.ErrUnderway
	}
	return i.indexes.denials.isDecided(ctx, c, body, at)
}

// DenyOutdated stores a denial for each request from an outdated copy of the queue, unless the
// request already has one. The caller then removes the requests, and restores those for which
// [IsCorrection] is true, because they have yet to stop their old requests (invariant I14).
func DenyOutdated(ctx context.Context, js jetstream.JetStream, now events.Instant, requests []archive.Message) error {
	denials := newDenialIndex(&streamReader{js: js, calls: make(chan struct{}, 1)})
	return denyAll(ctx, js, denials, now, "the queue was restored from an older copy than the log", requests)
}

// IsCorrection reports whether a saved request replaces an effect.
func IsCorrection(m archive.Message) bool {
	c, isValid := callerFromSubject(m.Subject)
	return isValid && newRequest(c, m.Header, m.Data, m.Time, m.Seq).isCorrection()
}

func denyAll(ctx context.Context, js jetstream.JetStream, denials *denialIndex, now events.Instant, why string, requests []archive.Message) error {
	refusal := wire.NewError(wire.LedgerUnavailable, why+", so this request may "+
		"already have been decided, and was not processed again; if the action is still needed, publish the request again with "+
		"the same run and step")
	for _, m := range requests {
		c, ok := callerFromSubject(m.Subject)
		if !ok {
			continue
		}
		isDecided, err := denials.isDecided(ctx, c, m.Data, m.Time)
		if err == nil && !isDecided {
			err = storeDenial(ctx, js, newRequestDenial(now, c, refusal, m.Data, m.Time, m.Seq))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
