package projector

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// errEventMissing is returned when the log has no event at a position that the projection recorded.
var errEventMissing = errors.New("the event is missing from the log")

// history serves effect.history. It returns the logged events of an effect, oldest first.
func (q *Queries) history(ctx context.Context, c aggregate.Caller, r wire.HistoryRequest) (any, *wire.Error) {
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
		return nil, refusal
	}
	after, refusal := cursorPosition(r.Cursor)
	if refusal != nil {
		return nil, refusal
	}
	v, refusal := q.visibleEffect(ctx, c, r.EffectID)
	if refusal != nil {
		return nil, refusal
	}
	positions, err := q.projection.Positions(r.EffectID, after)
	if err != nil {
		return nil, unreadableError(err)
	}
	state := q.projection.State()
	reader, _ := state.User(c.Actor())
	out := &wire.History{Position: v.Position}
	size := 0
	for _, at := range positions {
		// this event was applied after the view was taken, so it belongs to a later reply (P4)
		if v.Position.Less(at) {
			break
		}
		ev, n, err := q.event(ctx, at)
		if errors.Is(err, eventlog.ErrUntrusted) {
			q.node.Distrust(err.Error())
			return nil, wire.NewError(wire.LedgerUntrusted, err.Error())
		}
		if err != nil {
			return nil, unreadableError(err)
		}
		var redacted bool
		if reader.ReadsLog() {
			ev, redacted = withPermittedFields(state, c, ev)
		} else {
			ev, redacted = withoutPayload(ev)
		}
		if size += n; size > pageBytes && len(out.Items) > 0 {
			out.Cursor = out.Items[len(out.Items)-1].Position.String()
			break
		}
		out.Items = append(out.Items, wire.HistoryItem{Position: at, Event: events.CanonicalOf(ev), Redacted: redacted})
	}
	return out, nil
}

// withPermittedFields replaces an unprotected payload with just its exposed fields if the policy
// restricts the caller to those fields. It reports whether the event was redacted.
func withPermittedFields(s *aggregate.State, c aggregate.Caller, ev *events.Event) (shown *events.Event, less bool) {
	d, ok := ev.Data.(events.Prepared)
	if !ok || d.Payload == nil {
		return ev, false
	}
	fields, limited := s.ExposedOnly(c, &aggregate.Effect{ID: ev.EffectID, Tenant: ev.Tenant, Principal: d.Context.Principal, Prepared: &d})
	if !limited {
		return ev, false
	}
	one := *ev
	d.Payload, d.Exposed = nil, fields
	one.Data = d
	return &one, true
}

// withoutPayload redacts an event for a caller who may not read the log, and reports whether it
// removed anything. The payload appears in the prepared event and in the permit's Cedar request.
func withoutPayload(ev *events.Event) (shown *events.Event, less bool) {
	one := *ev
	switch d := ev.Data.(type) {
	case events.Prepared:
		less = d.Payload != nil || d.Exposed != nil
		d.Payload, d.Exposed = nil, nil
		one.Data = d
	case events.Permitted:
		less = true
		d.Permit.Authorization.CedarRequest = policy.WithoutPayload(d.Permit.Authorization.CedarRequest)
		one.Data = d
	default: // other events contain no payload
	}
	return &one, less
}

// cursorPosition parses a history cursor, which is the last position of the previous page.
func cursorPosition(cursor string) (events.Position, *wire.Error) {
	if cursor == "" {
		return events.Position{}, nil
	}
	at, err := events.ParsePosition(cursor)
	if err != nil {
		return at, wire.FieldError(wire.InvalidRequest, "cursor", "was not returned by this query")
	}
	return at, nil
}

// event reads one event from the log, and returns the event and its encoded size.
func (q *Queries) event(ctx context.Context, at events.Position) (*events.Event, int, error) {
	e, err := eventlog.Seen(ctx, q.log, at.Seq)
	if err != nil {
		return nil, 0, err
	}
	if at.Index >= len(e.Events) {
		return nil, 0, errEventMissing
	}
	return &e.Events[at.Index], e.Sizes[at.Index], nil
}
