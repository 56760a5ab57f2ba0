package feed

import (
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Headers of a message of the feed. Those of CloudEvents are in binary mode: the body
// is the event alone.
const (
	HeaderPosition    = "Effectd-Position"     // of the event in the log
	HeaderEntrySHA256 = "Effectd-Entry-Sha256" // of the entry that holds it
)

// letter writes messages of the feed, each over the one before it: what it returns is
// good until the next. Half of what a feed costs would be the headers otherwise.
type letter struct {
	msg                                                                     nats.Msg // without its headers until they are asked for
	headers                                                                 []header // in the order in which they are sent
	ledger                                                                  events.LedgerID
	id, lastSeq, lastID, position, entry, typ, source, subject, time, trace []string // the one value of a header each
}

// header is left out when its one value is empty.
type header struct {
	name  string
	value []string
}

func newLetter() *letter {
	l := &letter{msg: nats.Msg{Header: nats.Header{}}}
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

// write is an event as the feed has it, whatever its number.
func (l *letter) write(e *events.Stored, i int) {
	ev := &e.Events[i]
	if l.ledger != e.LedgerID {
		l.ledger, l.source[0] = e.LedgerID, "/effectd/"+string(e.LedgerID)
	}
	l.id[0], l.entry[0], l.time[0] = string(ev.ID), string(e.SHA256), ev.Time.String()
	l.position[0] = events.Position{Seq: e.Seq, Index: i}.String()
	l.typ[0] = "effectd." + string(ev.Type) + ".v" + strconv.Itoa(ev.V)
	l.subject[0] = about(ev)
	l.msg.Subject, l.msg.Reply, l.msg.Data = wire.FeedSubject(ev), "", e.Encoded(i)
}

// of writes an event, and returns the message.
func (l *letter) of(e *events.Stored, i int) *nats.Msg {
	l.write(e, i)
	return l.message()
}

// message is what was written, for the client library.
func (l *letter) message() *nats.Msg {
	clear(l.msg.Header)
	for _, h := range l.headers {
		if h.value[0] != "" {
			l.msg.Header[h.name] = h.value
		}
	}
	return &l.msg
}

// frame appends what was written as the NATS client protocol has it on the wire. No part
// of it has a line break: ids, names and digests cannot, and a subject is escaped.
func (l *letter) frame(b []byte) []byte {
	// The first header stops the server's search for a trace header, which saves a seventh of an
	// event's cost. Only the embedded server receives frames. Older servers treat the value as a
	// subject, and reject the message as a permissions violation.
	const version = "NATS/1.0\r\nNats-Trace-Dest: trace disabled\r\n"
	size := len(version) + len("\r\n")
	for _, h := range l.headers {
		if h.value[0] != "" {
			size += len(h.name) + len(": ") + len(h.value[0]) + len("\r\n")
		}
	}
	b = append(append(append(b, "HPUB "...), l.msg.Subject...), ' ')
	if l.msg.Reply != "" {
		b = append(append(b, l.msg.Reply...), ' ')
	}
	b = append(strconv.AppendInt(b, int64(size), 10), ' ')
	b = append(strconv.AppendInt(b, int64(size+len(l.msg.Data)), 10), "\r\n"+version...)
	for _, h := range l.headers {
		if h.value[0] != "" {
			b = append(append(append(append(b, h.name...), ": "...), h.value[0]...), "\r\n"...)
		}
	}
	return append(append(append(b, "\r\n"...), l.msg.Data...), "\r\n"...)
}

// about is the effect or task of an event; empty if it has neither.
func about(ev *events.Event) string {
	if ev.EffectID != "" {
		return string(ev.EffectID)
	}
	return percent(string(ev.TaskID))
}

// percent writes what cannot stand in a header as CloudEvents does: everything but
// visible ASCII, and the characters " and %.
func percent(s string) string {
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
