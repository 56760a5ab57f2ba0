package projector

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// errEventMissing is returned when the projection has recorded an event's position, but the log
// does not contain an event at that position.
var errEventMissing = errors.New("the event is missing from the log")

// history handles `effect.history` requests. It returns an effect's events from the log, oldest
// first.
func (q *Queries) history(ctx context.Context, c aggregate.Caller, r wire.HistoryRequest) (any, *wire.Error) {
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
		return nil, refusal
	}
	after, refusal := parseHistoryCursor(r.Cursor)
	if refusal != nil {
		return nil, refusal
	}
	v, refusal := q.getVisibleEffect(ctx, c, r.EffectID)
	if refusal != nil {
		return nil, refusal
	}
	positions, err := q.projection.Positions(r.EffectID, events.Position{})
	if err != nil {
		return nil, newUnavailableError(err)
	}
	state := q.projection.State()
	reader, _ := state.User(c.Actor())
	out := &wire.History{Position: v.Position}
	size := 0
	var own []replay.Record // the events that the explanation needs, which may be on other pages
	isWaiting, isFull := true, false
	for _, at := range positions {
		// Stop at the first event that was applied after v was computed, because the reply must be
		// consistent with v's position (invariant P4).
		if v.Position.Less(at) {
			break
		}
		isOnPage := after.Less(at) && !isFull
		if !isOnPage && !isWaiting {
			continue
		}
		record, n, refusal := q.readTrustedRecord(ctx, at)
		if refusal != nil {
			return nil, refusal
		}
		ev := record.Event
		if isWaiting {
			own, isWaiting = append(own, *record), !replay.EndsWait(ev)
		}
		if !isOnPage {
			continue
		}
		var redacted bool
		if reader.ReadsLog() {
			ev, redacted = redactToExposedFields(state, c, ev)
		} else {
			ev, redacted = redactPayload(ev)
		}
		size += n
		if size > maxPageBytes && len(out.Items) > 0 {
			out.Cursor, isFull = out.Items[len(out.Items)-1].Position.String(), true
			continue
		}
		out.Items = append(out.Items, wire.HistoryItem{Position: at, Event: events.CanonicalOf(ev), Redacted: redacted})
	}
	q.explainer.Explain(state, q.Lookup(ctx), own, out.Items)
	if reader.Role == events.RoleProducer {
		hidePausers(out.Items)
	}
	return out, nil
}

// hidePausers leaves what the view of a paused effect shows, because a producer may not see every pause.
func hidePausers(items []wire.HistoryItem) {
	for _, item := range items {
		for i := range item.Waits {
			item.Waits[i].By = ""
		}
	}
}

// redactToExposedFields redacts an event's unprotected payload if the policy allows the caller to
// see only the payload's exposed fields. It returns the event to show, and reports whether the
// event was redacted.
func redactToExposedFields(s *aggregate.State, c aggregate.Caller, ev *events.Event) (shown *events.Event, less bool) {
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

// redactPayload removes the payload from an event, for a caller who is not allowed to read the
// log. It reports whether it removed anything. The payload appears in two places: the `prepared`
// event and the Cedar request in the permit.
func redactPayload(ev *events.Event) (shown *events.Event, less bool) {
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

// parseHistoryCursor parses a history cursor, which is the position of the last event on the
// previous page.
func parseHistoryCursor(cursor string) (events.Position, *wire.Error) {
	if cursor == "" {
		return events.Position{}, nil
	}
	at, err := events.ParsePosition(cursor)
	if err != nil {
		return at, wire.FieldError(wire.InvalidRequest, "cursor", "is not a valid cursor for this query")
	}
	return at, nil
}

// readRecord reads one event from the log, and returns the event and its encoded size.
func readRecord(ctx context.Context, l reader, at events.Position) (*replay.Record, int, error) {
	e, err := eventlog.Seen(ctx, l, at.Seq)
	if err != nil {
		return nil, 0, err
	}
	if at.Index >= len(e.Events) {
		return nil, 0, errEventMissing
	}
	r := replay.RecordOf(&e, at.Index)
	return &r, e.Sizes[at.Index], nil
}

// readTrustedRecord is like [readRecord], but also reports a damaged log to the node.
func (q *Queries) readTrustedRecord(ctx context.Context, at events.Position) (*replay.Record, int, *wire.Error) {
	r, size, err := readRecord(ctx, q.log, at)
	if errors.Is(err, eventlog.ErrUntrusted) {
		q.node.Distrust(err.Error())
		return nil, 0, wire.NewError(wire.LedgerUntrusted, err.Error())
	}
	if err != nil {
		return nil, 0, newUnavailableError(err)
	}
	return r, size, nil
}
