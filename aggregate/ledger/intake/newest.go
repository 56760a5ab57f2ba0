package intake

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate/ledger/intake/internal/repair"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file finds the denial that the effect of a step would hide (invariant I12). An accepted
// repeat leaves no trace in the log, so an acceptance records that such a denial is outdated.

// acceptancePrefix is followed by the tenant. It has the reserved tenant in the place of a real one,
// so no user's consumer or list of denials includes an acceptance.
const acceptancePrefix = wire.DeniedPrefix + string(events.SystemTenant) + "."

// An acceptance is a message in the denial stream. It records that a request was accepted after
// another request for its step had been denied. Versions before 0.5.0 ignore it.
type acceptance struct {
	Step       stepKey `json:"step"`
	Supersedes uint64  `json:"supersedes"` // the denial's sequence number
}

// isReportable reports whether a denial is of a kind that is reported beside the step's effect.
func isReportable(d *wire.Denial) bool {
	return d.Code == wire.BindingMismatch || d.RetryOf != "" || d.Replaces != ""
}

// parseNamedAttempts returns a request's `retry_of` and `replaces`. Each is "" if it is missing or invalid.
func parseNamedAttempts(body []byte) (retryOf, replaces events.EffectID) {
	var r struct {
		RetryOf  events.EffectID `json:"retry_of"`
		Replaces events.EffectID `json:"replaces"`
	}
	if json.Unmarshal(body, &r) != nil {
		return "", ""
	}
	if wire.CheckID("retry_of", r.RetryOf) == nil {
		retryOf = r.RetryOf
	}
	if wire.CheckID("replaces", r.Replaces) == nil {
		replaces = r.Replaces
	}
	return retryOf, replaces
}

// addAcceptance indexes a message if it is an acceptance, and reports whether it is one.
func (x *denialIndex) addAcceptance(m *jetstream.RawStreamMsg) bool {
	var a acceptance
	if !strings.HasPrefix(m.Subject, acceptancePrefix) || json.Unmarshal(m.Data, &a) != nil {
		return false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if d := x.newest[a.Step]; d.isReported && d.seq == a.Supersedes {
		d.isReported = false
		x.newest[a.Step] = d
		x.open.accept(a.Step)
	}
	return true
}

// reported returns the sequence number of the indexed denial to report beside a step's effect, or 0.
func (x *denialIndex) reported(step stepKey) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	if d := x.newest[step]; d.isReported {
		return d.seq
	}
	return 0
}

// recordAcceptance stores an acceptance if the step has a denial that it supersedes. The index must
// contain the denials of the principal's earlier requests. It retries until ctx is done.
func (w *worker) recordAcceptance(ctx context.Context, step stepKey) error {
	denial := w.indexes.denials.reported(step)
	if denial == 0 {
		return nil
	}
	body, err := json.Marshal(acceptance{step, denial})
	if err != nil {
		return err
	}
	for n := 0; ; n++ {
		err := w.callAPI(ctx, func(ctx context.Context) error {
			_, err := w.js.Publish(ctx, acceptancePrefix+string(w.caller.Tenant), body)
			return err
		})
		if err == nil {
			return nil
		}
		w.noteStall()
		if n == 0 && ctx.Err() == nil {
			w.log.Warn("cannot record that a request was accepted after a denial; retrying", "principal", w.caller.Actor(), "error", err)
		}
		if err := backoff(ctx, n); err != nil {
			return err
		}
	}
}

// A Newest describes the newest request for a step that has an effect. The zero value means that
// there is nothing to report.
type Newest struct {
	IsQueued bool
	// Denial is set if the request was denied with `binding_mismatch`, or had `retry_of` or `replaces`.
	Denial *wire.Denial
}

// FindNewest describes the newest request for a step that has an effect. It looks at the queue only
// if `withQueue` is set or the step has a denial to report, and otherwise costs one read.
//
// If the streams cannot be read, FindNewest fails only if the node already knows of such a denial. So
// the effects of other steps stay readable during an outage.
func (i *Intake) FindNewest(ctx context.Context, q Query, withQueue bool) (Newest, error) {
	if i.Off() != "" {
		return Newest{}, nil
	}
	newest, err := i.readNewest(ctx, q, withQueue)
	if i.indexes.denials.reported(q.key()) == 0 {
		return newest, nil
	}
	return newest, err
}

func (i *Intake) readNewest(ctx context.Context, q Query, withQueue bool) (Newest, error) {
	denials, step := i.indexes.denials, q.key()
	if !i.js.Conn().IsConnected() {
		return Newest{}, nats.ErrDisconnected
	}
	if !withQueue {
		if err := denials.tail.catchUp(ctx); err != nil || denials.reported(step) == 0 {
			return Newest{}, err
		}
	}
	if denials.reported(step) != 0 {
		if err := repair.CheckWhole(ctx, i.js); err != nil {
			return Newest{}, err
		}
	}
	// A request leaves the queue after its denial or acceptance is stored, so read the queue first.
	queue := i.indexes.queueOf(q.Caller)
	if err := queue.refresh(ctx); err != nil {
		return Newest{}, err
	}
	last := queue.last(q)
	d, err := denials.find(ctx, step)
	switch {
	case err != nil:
		return Newest{}, err
	case last != nil && !last.isDecidedBy(d):
		return Newest{IsQueued: true}, nil
	case d == nil || denials.reported(step) == 0 || !q.IsOwn(cmp.Or(d.QueuedAt, d.Time)):
		return Newest{}, nil
	}
	return Newest{Denial: d}, nil
}

// last returns the newest indexed request that matches a query, or nil.
func (x *queueIndex) last(q Query) *queuedRequest {
	x.mu.Lock()
	defer x.mu.Unlock()
	if all := x.byStep[q.key()]; len(all) > 0 && q.IsOwn(all[len(all)-1].queued) {
		return all[len(all)-1]
	}
	return nil
}

// isDecidedBy reports whether d is the denial of r, or of a later request. d may be nil.
func (r *queuedRequest) isDecidedBy(d *wire.Denial) bool {
	return d != nil && d.QueuedAt >= r.queued && d.RequestSeq >= r.seq
}
