package intake

import (
	"context"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/wire"
)

// AddRestored makes [Intake.Find] report a request that was saved outside the queue as queued,
// until it is denied or [Intake.ClearRestored] is called. Requests must be added in order.
func (i *Intake) AddRestored(m archive.Message) {
	if c, ok := callerFromSubject(m.Subject); ok {
		run, step := parseStep(m.Data)
		i.indexes.restored.Store(newStepKey(c, run, step), m.Time)
	}
}

// ClearRestored records that every restored request has been decided.
func (i *Intake) ClearRestored() { i.indexes.restored.Clear() }

func (x *indexes) findRestored(q Query) (queued events.Instant, found bool) {
	v, _ := x.restored.Load(q.key())
	queued, found = v.(events.Instant)
	return queued, found && q.IsOwn(queued)
}

// Restore processes a request that was saved outside the queue, in the same way as a request that
// is read from the queue.
func (i *Intake) Restore(ctx context.Context, subject string, header nats.Header, body []byte, at events.Instant, seq uint64) error {
	c, ok := callerFromSubject(subject)
	if !ok {
		return nil // the subject does not identify a principal, so skip the request
	}
	for n := 0; ; n++ {
		isDecided, err := i.isRestoredDecided(ctx, c, body, at)
		if err == nil {
			if !isDecided {
				w, r := &worker{Intake: i, caller: c}, newRequest(c, header, body, at, seq)
				r.refusal = w.acceptAlone(ctx, r)
				_, err = w.resolve(ctx, r)
			}
			return err
		}
		if n == 0 && ctx.Err() == nil {
			i.log.Warn("cannot tell yet whether a restored request has been denied; retrying", "error", err)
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
	return i.indexes.denials.isDecided(ctx, c, body, at, 0)
}

// DenyOutdated stores a denial for each request from an outdated copy of the queue, unless the
// request already has one. The caller then removes the requests.
func DenyOutdated(ctx context.Context, js jetstream.JetStream, now events.Instant, requests []archive.Message) error {
	denials := newDenialIndex(&streamReader{js: js, calls: make(chan struct{}, 1)})
	return denyAll(ctx, js, denials, now, "the queue was restored from an older copy than the log", requests)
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
		isDecided, err := denials.isDecided(ctx, c, m.Data, m.Time, 0)
		if err == nil && !isDecided {
			err = storeDenial(ctx, js, newRequestDenial(now, c, refusal, m.Data, m.Time, m.Seq))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
