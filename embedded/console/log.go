package console

import (
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// logPage lists the log entries that have matching events, newest first.
type logPage struct {
	Query      url.Values
	IsFiltered bool
	Refusal    *wire.Error
	Entries    []logEntry
	Caveats    []string
	From, To   uint64 // the entries that were searched
	OlderURL   string // empty if the period has no older entries
	IsStopped  bool   // the search ended at maxSearchedEntries
	IsNewest   bool   // the page begins with the newest entry of the period
	Types      []events.Type
}

type logEntry struct {
	*events.Stored
	Events []logEvent
}

type logEvent struct {
	*events.Event
	At    events.Position
	Words string
	By    string
	Diff  []words.TextLine
	Raw   events.Raw
}

const (
	entriesPerPage = 40
	// maxSearchedEntries bounds the work for one page.
	maxSearchedEntries = 20_000
)

// logParams are the parameters that filter the log. They have the names of the flags of `effectd history`.
var logParams = []string{"since", "until", "timezone", "actor", "type", "operation", "task", "tenant", "changes"}

// canReadLog reports whether the user is allowed to read the whole log. It applies the same rule
// that governs log access over NATS.
func (v *userRequest) canReadLog() bool {
	return v.user.Role == events.RoleAuditor && v.user.ReadsLog()
}

// newLogForbiddenError returns the error for a user who may not read the log.
func newLogForbiddenError() *wire.Error {
	return wire.NewError(wire.Forbidden, "only auditors with log access can view the log and past states; sign in with "+
		"effectd console --as auditor, or ask the ledger's owner to run effectd user add NAME --role auditor")
}

// serveLog serves one page of the log, ending at the sequence number in the "cursor" parameter.
func (v *userRequest) serveLog() {
	if !v.canReadLog() {
		v.renderRefusal(newLogForbiddenError())
		return
	}
	q := v.r.URL.Query()
	body := logPage{Query: q, IsFiltered: slices.ContainsFunc(logParams, func(name string) bool { return q.Get(name) != "" })}
	for _, d := range events.Types() {
		body.Types = append(body.Types, d.Type())
	}
	slices.Sort(body.Types)
	filter, next, refusal := v.parseLogFilter(q, body.Types)
	body.Refusal = refusal
	if refusal == nil {
		cursor, _ := strconv.ParseUint(q.Get("cursor"), 10, 64)
		if err := v.searchLog(&body, filter, cursor); err != nil {
			v.logger.Warn("the console cannot read the log", "error", err)
			v.renderRefusal(wire.NewError(wire.LedgerUnavailable, "the log is currently unavailable"))
			return
		}
	}
	if body.OlderURL != "" {
		body.OlderURL += "&" + next.Encode()
	}
	// A filtered page is not live, because each refresh would repeat the search.
	v.showPage("log", page{Title: "Log", Here: "/log", Live: body.IsNewest && !body.IsFiltered, Body: body})
}

// parseLogFilter also returns the filter as parameters with absolute times, so that all pages cover the
// same period.
func (v *userRequest) parseLogFilter(q url.Values, types []events.Type) (replay.Filter, url.Values, *wire.Error) {
	next := url.Values{}
	for _, name := range logParams {
		for _, text := range q[name] {
			text = strings.TrimSpace(strings.ToValidUTF8(text, "\ufffd"))
			if text != "" {
				next.Add(name, text)
			}
		}
	}
	f := replay.Filter{Actor: next.Get("actor"), Operation: events.OperationName(next.Get("operation")), Task: events.TaskID(next.Get("task")),
		Tenant: events.Tenant(next.Get("tenant")), Changes: next.Has("changes")}
	for _, name := range next["type"] {
		f.Types = append(f.Types, events.Type(name))
		if !slices.Contains(types, events.Type(name)) {
			return f, nil, wire.FieldError(wire.InvalidRequest, "Event", "there is no such type of event")
		}
	}
	zone, refusal := parseZone(next)
	if refusal != nil {
		return f, nil, refusal
	}
	for _, end := range []struct {
		name, label string
		at          *events.Instant
	}{{"since", "Since", &f.Since}, {"until", "Before", &f.Until}} {
		if !next.Has(end.name) {
			continue
		}
		exact, err := absoluteTime(next.Get(end.name), v.clock().WallTime(v.now()), zone)
		if err != nil {
			return f, nil, wire.FieldError(wire.InvalidRequest, end.label, err.Error())
		}
		if *end.at, err = events.ParseTime(exact); err != nil {
			return f, nil, wire.FieldError(wire.InvalidRequest, end.label, "must be a date such as 2026-01-01, a time such as 2026-01-01T08:00, or a duration such as 1h")
		}
		*end.at = v.clock().LedgerTime(*end.at)
		next.Set(end.name, exact)
	}
	if f.Until != 0 && f.Until <= f.Since {
		return f, nil, wire.NewError(wire.InvalidRequest, "the period is empty, because it does not include the time in “Before”; for one whole day, enter the next day there")
	}
	return f, next, nil
}

// newLogReader returns a reader that uses the node's index if that is complete.
func (v *userRequest) newLogReader(f replay.Filter) *replay.Reader {
	ctx := v.r.Context()
	r := &replay.Reader{Filter: f, Units: v.units, Diffs: true,
		Read: func(from uint64, limit int) ([]events.Stored, error) { return v.node.Read(ctx, from, limit) }}
	if v.lookup == nil {
		return r
	}
	if _, err := v.lookup(ctx)("", events.Position{}, events.Position{Seq: math.MaxInt64}); err == nil {
		r.Lookup = v.lookup(ctx)
	}
	return r
}

func (v *userRequest) searchLog(p *logPage, f replay.Filter, cursor uint64) error {
	reader := v.newLogReader(f)
	first, last, err := reader.Range(v.state().Seq())
	if err != nil {
		return err
	}
	p.IsNewest = cursor == 0 || cursor >= last
	if !p.IsNewest {
		last = cursor
	}
	p.From, p.To = first, last
	searched := 0
	err = reader.Backward(first, last, func(e *events.Stored) bool {
		if items := reader.Select(e); len(items) > 0 {
			p.Entries = append(p.Entries, v.newLogEntry(e, items))
		}
		searched++
		isFull := len(p.Entries) == entriesPerPage
		if !isFull && searched < maxSearchedEntries {
			return true
		}
		if e.Seq > first {
			p.From, p.IsStopped, p.OlderURL = e.Seq, !isFull, buildURL("/log", "cursor", e.Seq-1)
		}
		return false
	})
	p.Caveats = reader.Caveats()
	return err
}

func (v *userRequest) newLogEntry(e *events.Stored, items []replay.Item) logEntry {
	out := logEntry{Stored: e}
	for _, item := range items {
		ev := item.Event
		text := escapeForDisplay(item.Summary)
		if ev.Type == events.TypeAdmissionRefused {
			text = describeEvent(v.units, ev)
		}
		out.Events = append(out.Events, logEvent{Event: ev, At: item.Position, Words: text, By: actorLabel(ev.Actor), Diff: item.Diff, Raw: events.CanonicalOf(ev)})
	}
	return out
}

// describeEvent summarizes an event's data for display.
func describeEvent(units words.Units, ev *events.Event) string {
	if d, is := ev.Data.(events.AdmissionRefused); is {
		return formatRefusalSentence(units, &wire.Error{Code: wire.Code(d.Code), Field: d.Field, Message: d.Message, Shortfall: d.Shortfall})
	}
	return escapeForDisplay(units.Event(ev))
}

// hasUserID reports whether a stored event has a member that could be mistaken for the key that was used.
func hasUserID(stored events.Raw) bool { return strings.Contains(string(stored), `user_id":`) }
