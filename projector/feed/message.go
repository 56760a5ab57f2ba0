package feed

import (
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Headers of a feed message. The CloudEvents headers use binary mode, so the body is just the
// event.
const (
	HeaderPosition    = "Effectd-Position"     // position of the event in the log
	HeaderEntrySHA256 = "Effectd-Entry-Sha256" // digest of the entry that contains the event
)

// A messageBuilder builds feed messages in a reused buffer, so each result is valid only until the
// next call. Allocating headers would otherwise be half of the feed's cost.
type messageBuilder struct {
	// The headers of msg are set only by [messageBuilder.message].
	msg nats.Msg
	// in wire order
	headers []header
	ledger  events.LedgerID
	// each slice aliases the value of one header, so that it can be updated in place
	id, lastSeq, lastID, position, entry, typ, source, subject, time, trace []string
}

// A header is a single-valued message header. It is omitted from the message if the value is empty.
type header struct {
	name  string
	value []string
}

func newMessageBuilder() *messageBuilder {
	l := &messageBuilder{msg: nats.Msg{Header: nats.Header{}}}
	put := func(name, value string) []string {
		l.headers = append(l.headers, header{name, []string{value}})
		return l.headers[len(l.headers)-1].value
	}
	l.id, l.lastSeq, l.lastID = put(nats.MsgIdHdr, ""), put(nats.ExpectedLastSeqHdr, ""), put(nats.ExpectedLastMsgIdHdr, "")
	l.position, l.entry = put(HeaderPosition, ""), put(HeaderEntrySHA256, "")
	l.headers = append(l.headers, header{"ce-id", l.id})
	put("ce-specversion", "1.0")
	l.typ, l.source, l.subject, l.time = put("ce-type", ""), put("ce-source", ""), put("ce-subject", ""), put("ce-time", "")
	put("ce-datacontenttype", "application/json")
	l.trace = put("traceparent", "")
	return l
}

// setEvent loads event i of entry e into the builder. Headers that depend on the feed number are
// not set.
func (mb *messageBuilder) setEvent(e *events.Stored, i int) {
	ev := &e.Events[i]
	if mb.ledger != e.LedgerID {
		mb.ledger, mb.source[0] = e.LedgerID, "/effectd/"+string(e.LedgerID)
	}
	mb.id[0], mb.entry[0], mb.time[0] = string(ev.ID), string(e.SHA256), ev.Time.String()
	mb.position[0] = events.Position{Seq: e.Seq, Index: i}.String()
	mb.typ[0] = "effectd." + string(ev.Type) + ".v" + strconv.Itoa(ev.V)
	mb.subject[0] = cloudEventSubject(ev)
	mb.msg.Subject, mb.msg.Reply, mb.msg.Data = wire.FeedSubject(ev), "", e.Encoded(i)
}

// build returns the message for event i of e.
func (mb *messageBuilder) build(e *events.Stored, i int) *nats.Msg {
	mb.setEvent(e, i)
	return mb.message()
}

// message returns the current message as a nats.Msg for the client library.
func (mb *messageBuilder) message() *nats.Msg {
	clear(mb.msg.Header)
	for _, h := range mb.headers {
		if h.value[0] != "" {
			mb.msg.Header[h.name] = h.value
		}
	}
	return &mb.msg
}

// frame appends the current message to b as a NATS protocol frame. Header values never contain line
// breaks, because IDs, names and digests cannot contain them and ce-subject is escaped.
func (mb *messageBuilder) frame(b []byte) []byte {
	// The first header stops the server from searching for a trace header, which saves about 15% of
	// the cost per event. Older servers would treat its value as a subject and reject the message,
	// but only the embedded server receives frames.
	const version = "NATS/1.0\r\nNats-Trace-Dest: trace disabled\r\n"
	size := len(version) + len("\r\n")
	for _, h := range mb.headers {
		if h.value[0] != "" {
			size += len(h.name) + len(": ") + len(h.value[0]) + len("\r\n")
		}
	}
	b = append(append(append(b, "HPUB "...), mb.msg.Subject...), ' ')
	if mb.msg.Reply != "" {
		b = append(append(b, mb.msg.Reply...), ' ')
	}
	b = append(strconv.AppendInt(b, int64(size), 10), ' ')
	b = append(strconv.AppendInt(b, int64(size+len(mb.msg.Data)), 10), "\r\n"+version...)
	for _, h := range mb.headers {
		if h.value[0] != "" {
			b = append(append(append(append(b, h.name...), ": "...), h.value[0]...), "\r\n"...)
		}
	}
	return append(append(append(b, "\r\n"...), mb.msg.Data...), "\r\n"...)
}

// cloudEventSubject returns the effect or task of an event, or "" if it has neither.
func cloudEventSubject(ev *events.Event) string {
	if ev.EffectID != "" {
		return string(ev.EffectID)
	}
	return percentEncode(string(ev.TaskID))
}

// percentEncode escapes a header value as CloudEvents requires: the characters " and %, and
// everything except visible ASCII.
func percentEncode(s string) string {
	plain := func(c byte) bool { return c > ' ' && c < 0x7f && c != '"' && c != '%' }
	var b strings.Builder
	for i := range len(s) {
		if plain(s[i]) {
			b.WriteByte(s[i])
			continue
		}
		const hex = "0123456789ABCDEF"
		b.Write([]byte{'%', hex[s[i]>>4], hex[s[i]&15]})
	}
	return b.String()
}
