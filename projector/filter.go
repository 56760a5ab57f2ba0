package projector

import (
	"encoding/base64"
	"encoding/binary"
	"math"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/timezone"
	"github.com/effectd/effectd/events/wire"
)

// A filter contains the conditions of a list request.
type filter struct {
	caller       aggregate.Caller
	state        wire.State
	operation    events.OperationName
	task         events.TaskID
	subtree      *subtree // if set, the task filter also matches descendants
	unindexed    wire.EffectFilter
	search       aggregate.Search
	ownOnly      bool           // if true, the caller can see only its own effects
	since, until events.Instant // creation time range [since, until); zero means unbounded
	summaries    summaryDecoder
	request      wire.ListRequest
	fields       *fieldSearch // see [Queries.withFilter]
}

func (q *Queries) newListFilter(c aggregate.Caller, r wire.ListRequest) (filter, *wire.Error) {
	return q.newFilterInZone(c, r, time.UTC)
}

// newFilterInZone is like [Queries.newListFilter], but a date means the start of that day in the zone.
func (q *Queries) newFilterInZone(c aggregate.Caller, r wire.ListRequest, zone *time.Location) (filter, *wire.Error) {
	f := filter{caller: c, state: wire.State(r.State), operation: r.Operation, task: r.TaskID, unindexed: r.EffectFilter,
		search: aggregate.SearchFor(r.Search), request: r}
	if f.selectsConcerns() && q.projection.State().Format() < 6 {
		return f, wire.FieldError(wire.Unsupported, "attention", "requires log format 6; the log switches when a node of this version becomes the leader")
	}
	for _, bound := range []struct {
		field, text string
		at          *events.Instant
	}{{"since", r.Since, &f.since}, {"until", r.Until, &f.until}} {
		if bound.text == "" {
			continue
		}
		at, err := timezone.ParseTime(bound.text, zone)
		if err != nil {
			return f, wire.FieldError(wire.InvalidRequest, bound.field, err.Error())
		}
		*bound.at = q.projection.State().Head().Clock.LedgerTime(at)
	}
	return f, nil
}

// spans returns the key ranges to scan in order to find all matching effects that are older than
// `before`. It uses the most selective index available.
func (f *filter) spans(before events.EffectID) []span {
	tenant := f.caller.Tenant
	switch {
	case f.unindexed.SelectsNotDone():
		return f.notDoneSpans(before)
	case f.unindexed.Contradicted && f.subtree == nil:
		return []span{f.span(contradictedPrefix(tenant), before)}
	case f.subtree != nil && f.subtree.tasks != nil:
		var all []span
		for _, id := range f.subtree.tasks {
			all = append(all, f.span(taskPrefix(tenant, id), before))
		}
		return all
	case f.task != "" && f.subtree == nil:
		return []span{f.span(taskPrefix(tenant, f.task), before)}
	case f.state == wire.StateRefused:
		// Also scan prepared and permitted effects, because they are listed as refused as soon as
		// they can no longer be admitted.
		return []span{f.span(statePrefix(tenant, wire.StateRefused), before), f.span(statePrefix(tenant, wire.StatePrepared), before),
			f.span(statePrefix(tenant, wire.StatePermitted), before)}
	case f.state == wire.StateSettled && f.operation == "" && f.unindexed != (wire.EffectFilter{}):
		// Most effects are settled, and the summaries in the creation index save a lookup for each.
	case f.state != "" && (f.state != wire.StateSettled || f.operation == ""): // most effects are settled
		return []span{f.span(statePrefix(tenant, f.state), before)}
	case f.operation != "":
		return []span{f.span(operationPrefix(tenant, f.operation), before)}
	}
	return []span{f.span(creationIndexPrefix(tenant), before)}
}

// span returns the key range of an index, narrowed by the cursor and the time range. Time bounds
// have millisecond precision, like effect IDs.
func (f *filter) span(prefix []byte, before events.EffectID) span {
	s := span{prefix: prefix, to: string(before)}
	if f.since > 0 {
		s.from = minEffectID(f.since)
	}
	if f.until > 0 {
		if end := minEffectID(f.until.Add(time.Millisecond)); s.to == "" || end < s.to {
			s.to = end
		}
	}
	if s.to != "" && s.to < s.from {
		s.to = s.from // the range is empty; keep the upper bound from falling below the lower bound
	}
	return s
}

// minEffectID returns the lowest possible effect ID for the millisecond that contains the given
// time.
func minEffectID(at events.Instant) string {
	var id ulid.ULID
	if id.SetTime(ulid.Timestamp(at.Time())) != nil {
		return ""
	}
	return id.String()
}

// matches reports whether e passes the indexed filters. It does not check the caller's access.
func (f *filter) matches(e *wire.Effect) bool {
	return (f.state == "" || e.State == f.state) && (f.operation == "" || e.Operation == f.operation) &&
		(f.task == "" || e.TaskID == f.task || f.subtree.contains(e.TaskID)) && e.CreatedAt >= f.since && (f.until == 0 || e.CreatedAt < f.until)
}

// excludesRecord reports whether e cannot match. It is much cheaper than building the view of e.
func (f *filter) excludesRecord(e *aggregate.Effect) bool {
	// A view has the state of its record, unless it is shown as refused because it has lapsed.
	return f.operation != "" && e.Operation() != f.operation || f.state != "" && f.state != wire.StateRefused && e.State != f.state
}

// digest returns a hash of the filter and the caller. A cursor consists of this digest followed by
// the page's last effect ID, so a cursor is valid only for the query that produced it.
func (f *filter) digest() []byte {
	times := binary.BigEndian.AppendUint64(nil, uint64(f.since))
	times = binary.BigEndian.AppendUint64(times, uint64(f.until))
	if f.subtree != nil {
		times = append(times, 1)
	}
	if comparesFields(&f.request) {
		times = events.AppendCanonical(times, wire.ListRequest{Search: f.request.Search, SearchFields: f.request.SearchFields, Fields: f.request.Fields})
	}
	sum := events.DigestBytes(makeKey(tableByCreation, string(f.caller.Tenant), string(f.caller.Principal), string(f.state),
		string(f.operation), string(f.task), string(times), string(events.CanonicalOf(&f.unindexed))+f.search.String()))
	return []byte(sum[:16])
}

func (f *filter) encodeCursor(last events.EffectID) string {
	return base64.RawURLEncoding.EncodeToString(append(f.digest(), last...))
}

// parseCursor returns the effect ID encoded in a cursor. The next page contains only older effects.
func (f *filter) parseCursor(cursor string) (events.EffectID, *wire.Error) {
	if cursor == "" {
		return "", nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	last, ours := strings.CutPrefix(string(raw), string(f.digest()))
	if err != nil || !ours || last == "" || len(last) > math.MaxUint8 {
		return "", wire.FieldError(wire.InvalidRequest, "cursor", "is not a valid cursor for this query")
	}
	return events.EffectID(last), nil
}
