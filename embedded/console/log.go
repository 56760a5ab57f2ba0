package console

import (
	"strconv"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// logPage lists log entries, newest first.
type logPage struct {
	Entries []logEntry
	Older   uint64 // sequence number at which the next older page ends, or 0
	Newest  bool
}

type logEntry struct {
	*events.Stored
	Events []logEvent
}

type logEvent struct {
	events.Event
	At    events.Position
	Words string
	By    string
	Raw   events.Raw
}

// entriesPerPage is the number of entries per page.
const entriesPerPage = 40

// canReadLog reports whether the user is allowed to read the whole log. It applies the same rule
// that governs log access over NATS.
func (v *userRequest) canReadLog() bool {
	return v.user.Role == events.RoleAuditor && v.user.ReadsLog()
}

// newLogForbiddenError returns the error for a user who may not read the log.
func newLogForbiddenError() *wire.Error {
	return wire.NewError(wire.Forbidden, "only auditors with log access can view the log and past states; sign in with "+
		"effectd console --as auditor")
}

// serveLog serves one page of log entries, ending at the sequence number in the "until" parameter.
func (v *userRequest) serveLog() {
	if !v.canReadLog() {
		v.renderRefusal(newLogForbiddenError())
		return
	}
	last := v.state().Seq()
	until, err := strconv.ParseUint(v.r.URL.Query().Get("until"), 10, 64)
	if err != nil || until == 0 || until > last {
		until = last
	}
	from := uint64(1)
	if until > entriesPerPage {
		from = until - entriesPerPage + 1
	}
	body := logPage{Older: from - 1, Newest: until == last}
	for next := from; next <= until; {
		entries, err := v.node.Read(v.r.Context(), next, int(until-next+1))
		if err != nil || len(entries) == 0 {
			v.logger.Warn("the console cannot read the log", "from", next, "error", err)
			v.renderRefusal(wire.NewError(wire.LedgerUnavailable, "the log is currently unavailable"))
			return
		}
		for i := range entries {
			body.Entries = append([]logEntry{newLogEntry(v.units, &entries[i])}, body.Entries...)
			next = entries[i].Seq + 1
		}
	}
	v.showPage("log", page{Title: "Log", Here: "/log", Live: body.Newest, Body: body})
}

func newLogEntry(units words.Units, e *events.Stored) logEntry {
	out := logEntry{Stored: e}
	for i := range e.Events {
		ev := &e.Events[i]
		out.Events = append(out.Events, logEvent{Event: *ev, At: events.Position{Seq: e.Seq, Index: i}, Words: describeEvent(units, ev), By: actorLabel(ev.Actor), Raw: events.CanonicalOf(ev)})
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
