package sealed

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
	"github.com/effectd/effectd/events/wire"
)

// The exception of an unknown call is stored without a TTL (invariant S9). A marker, which is written
// first, lets [Responses.Tidy] find it without reading the whole stream.

// markerTenant takes the tenant's place in the subject of a marker. It is not a valid name.
const markerTenant = "~unknown"

type exceptionMarker struct {
	Tenant events.Tenant `json:"tenant"`
	KeepMS int64         `json:"keep_ms"`
}

func (r *Responses) mark(ctx context.Context, e *aggregate.Effect, keep time.Duration) error {
	return r.publish(ctx, responseSubject(markerTenant, e.ID), events.CanonicalOf(exceptionMarker{e.Tenant, keep.Milliseconds()}))
}

// Tidy removes the exceptions of calls that are no longer unknown, once they are as old as their
// `response_keep`. `now` is as in [Store.Tidy], and is called only if there is an exception.
func (r *Responses) Tidy(ctx context.Context, now stateReader) error {
	r.tidyMu.Lock()
	defer r.tidyMu.Unlock()
	markers, err := r.listMarkers(ctx)
	if err != nil || len(markers) == 0 {
		return err
	}
	state, at, err := now(ctx)
	if err != nil {
		return err
	}
	wallTime := state.Head().Clock.WallTime(at)
	maps.DeleteFunc(r.expiries, func(subject string, _ events.Instant) bool { return markers[subject] == 0 })
	for subject := range markers {
		id := events.EffectID(strings.TrimPrefix(subject, responseSubject(markerTenant, "")))
		if r.expiries[subject] > wallTime || !hasEnded(state.Effect(id)) {
			continue
		}
		if err := state.Unread(); err != nil {
			return err
		}
		if err := r.expireException(ctx, id, wallTime); err != nil {
			return err
		}
	}
	return nil
}

// listMarkers returns the number of markers by subject. The server answers from its index, whereas a
// search for the next marker would read all responses in between.
func (r *Responses) listMarkers(ctx context.Context) (map[string]uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	// Use a separate stream handle, because Info modifies the handle without a lock.
	stream, err := r.store.js.Stream(ctx, wire.ResponseStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter(responseSubject(markerTenant, "*")))
	if err != nil {
		return nil, err
	}
	return info.State.Subjects, nil
}

// hasEnded reports whether e is terminal, or has been collected.
func hasEnded(e *aggregate.Effect) bool { return e == nil || e.State.Terminal() }

// expireException removes the exception of a call that has ended, or notes when it expires.
func (r *Responses) expireException(ctx context.Context, id events.EffectID, wallTime events.Instant) error {
	ctx, cancel := context.WithTimeout(ctx, 3*apiTimeout)
	defer cancel()
	m, err := r.getMessage(ctx, beside.Request{Seq: 1, NextFor: responseSubject(markerTenant, id)})
	if errors.Is(err, errNoResponse) {
		return nil
	}
	if err != nil {
		return err
	}
	var marker exceptionMarker
	if err := json.Unmarshal(m.Data, &marker); err != nil {
		return fmt.Errorf("decode %s: %w", m.Subject, err)
	}
	if expiry := events.InstantOf(m.Time).Add(time.Duration(marker.KeepMS) * time.Millisecond); expiry > wallTime {
		r.expiries[m.Subject] = expiry
		return nil
	}
	if _, err := r.remove(ctx, &aggregate.Effect{ID: id, Tenant: marker.Tenant}, jetstream.Stream.SecureDeleteMsg); err != nil {
		return err
	}
	stream, err := r.ensureStream(ctx)
	if err != nil {
		return err
	}
	return stream.DeleteMsg(ctx, m.Sequence) // a marker has nothing to erase
}
