package sealed

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog/beside"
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
	var state *aggregate.State
	var at events.Instant
	for next := uint64(1); ; {
		reading, cancel := context.WithTimeout(ctx, apiTimeout)
		m, err := r.getMessage(reading, beside.Request{Seq: next, NextFor: responseSubject(markerTenant, "*")})
		cancel()
		if errors.Is(err, errNoResponse) {
			return nil
		}
		if err == nil && state == nil {
			state, at, err = now(ctx)
		}
		if err != nil {
			return err
		}
		next = m.Sequence + 1
		var marker exceptionMarker
		if err := json.Unmarshal(m.Data, &marker); err != nil {
			return fmt.Errorf("decode %s: %w", m.Subject, err)
		}
		id := events.EffectID(strings.TrimPrefix(m.Subject, responseSubject(markerTenant, "")))
		isRecent := events.InstantOf(m.Time).Add(time.Duration(marker.KeepMS)*time.Millisecond) > state.Head().Clock.WallTime(at)
		if e := state.Effect(id); isRecent || !hasEnded(e) {
			continue
		}
		if err := state.Unread(); err != nil {
			return err
		}
		if err := r.removeException(ctx, &aggregate.Effect{ID: id, Tenant: marker.Tenant}, m.Sequence); err != nil {
			return err
		}
	}
}

// hasEnded reports whether e is terminal, or has been collected.
func hasEnded(e *aggregate.Effect) bool { return e == nil || e.State.Terminal() }

func (r *Responses) removeException(ctx context.Context, e *aggregate.Effect, marker uint64) error {
	ctx, cancel := context.WithTimeout(ctx, 2*apiTimeout)
	defer cancel()
	if _, err := r.shred(ctx, e); err != nil {
		return err
	}
	stream, err := r.ensureStream(ctx)
	if err != nil {
		return err
	}
	return stream.SecureDeleteMsg(ctx, marker)
}
