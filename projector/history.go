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

// errMissing: the log does not hold an event where the projection has seen it.
var errMissing = errors.New("the log does not hold the event")

// history answers effect.history: every event that names the effect, oldest
// first, as the log holds it.
func (q *Queries) history(ctx context.Context, c aggregate.Caller, r wire.HistoryRequest) (any, *wire.Error) {
	if refusal := q.reach(ctx, r.MinPosition, 0); refusal != nil {
		return nil, refusal
	}
	behind, refusal := cursorPosition(r.Cursor)
	if refusal != nil {
		return nil, refusal
	}
	v, refusal := q.visible(ctx, c, r.EffectID)
	if refusal != nil {
		return nil, refusal
	}
	positions, err := q.projection.Positions(r.EffectID, behind)
	if err != nil {
		return nil, unreadable(err)
	}
	state := q.projection.State()
	reader, _ := state.User(c.Actor())
	out := &wire.History{Position: v.Position}
	size := 0
	for _, at := range positions {
		if v.Position.Less(at) { // applied since: it belongs to a later answer (P4)
			break
		}
		ev, n, err := q.event(ctx, at)
		if errors.Is(err, eventlog.ErrUntrusted) {
			q.node.Distrust(err.Error())
			return nil, wire.NewError(wire.LedgerUntrusted, err.Error())
		}
		if err != nil {
			return nil, unreadable(err)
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

// withPermittedFields replaces a plain payload by its exposed fields if the policy shows the caller
// only those. It reports whether it did.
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

// withoutPayload is an event as who does not read the log sees it, and whether that is less
// than the log has: what was asked for stands where it was bound, and in what policy was asked.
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
	default: // nothing else holds any of it
	}
	return &one, less
}

// cursorPosition reads the cursor of a history: the last position of a page.
func cursorPosition(cursor string) (events.Position, *wire.Error) {
	if cursor == "" {
		return events.Position{}, nil
	}
	at, err := events.ParsePosition(cursor)
	if err != nil {
		return at, wire.FieldError(wire.InvalidRequest, "cursor", "it does not belong to this list")
	}
	return at, nil
}

// event reads one event, and its encoded size, from the log.
func (q *Queries) event(ctx context.Context, at events.Position) (*events.Event, int, error) {
	e, err := eventlog.Seen(ctx, q.log, at.Seq)
	if err != nil {
		return nil, 0, err
	}
	if at.Index >= len(e.Events) {
		return nil, 0, errMissing
	}
	return &e.Events[at.Index], e.Sizes[at.Index], nil
}
