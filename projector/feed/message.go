package feed

import (
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// These are the effectd-specific headers of a feed message. The message also has CloudEvents
// headers. It uses the CloudEvents binary mode, so the body contains only the event.
const (
	HeaderPosition    = "Effectd-Position"     // position of the event in the log
	HeaderEntrySHA256 = "Effectd-Entry-Sha256" // digest of the entry that contains the event
)

// A messageBuilder builds feed messages in a reusable buffer, so each message is valid only until
// the next one is built. Without this reuse, allocating headers would account for half of the
// feed's cost.
type messageBuilder struct {
	// msg is the message being built. Its headers are not filled in until
	// [messageBuilder.toNATSMsg] is called.
	msg nats.Msg
	// headers lists the message's headers in the order in which they are sent.
	headers []header
	ledger  events.LedgerID
	// Each of these slices aliases the value of one header, so that the value can be updated in
	// place.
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

// setEvent loads event i of entry e into the builder. It does not set the headers that depend on
// the message's sequence number in the feed.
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

// build returns the feed message for event i of entry e.
func (mb *messageBuilder) build(e *events.Stored, i int) *nats.Msg {
	mb.setEvent(e, i)
	return mb.toNATSMsg()
}

// toNATSMsg returns the current message as a nats.Msg for the client library.
func (mb *messageBuilder) toNATSMsg() *nats.Msg {
	clear(mb.msg.Header)
	for _, h := range mb.headers {
		if h.value[0] != "" {
			mb.msg.Header[h.name] = h.value
		}
	}
	return &mb.msg
}

const (
	headerStart = "NATS/1.0\r\n"
	// Putting `Nats-Trace-Dest` first stops the server from searching the other headers for a trace
	// header, which saves about 15% of the cost per event. Older servers would treat the value as a
	// subject and reject the message, but raw frames are only ever sent to the embedded server.
	frameHeaderStart = headerStart + "Nats-Trace-Dest: trace disabled\r\n"
	// recordOverhead is what the server's file store adds to a message that has headers.
	recordOverhead = 34
)

// headerSize returns the size of the current message's encoded headers, which begin with `start`.
func (mb *messageBuilder) headerSize(start string) int {
	size := len(start) + len("\r\n")
	for _, h := range mb.headers {
		if h.value[0] != "" {
			size += len(h.name) + len(": ") + len(h.value[0]) + len("\r\n")
		}
	}
	return size
}

// storedSize returns how much of the stream's size limit the current message takes.
func (mb *messageBuilder) storedSize(isFrame bool) int64 {
	start := headerStart
	if isFrame {
		start = frameHeaderStart
	}
	return int64(recordOverhead + len(mb.msg.Subject) + mb.headerSize(start) + len(mb.msg.Data))
}

// appendFrame appends the current message to b as a NATS protocol frame. It is safe to write header
// values verbatim, because they never contain line breaks: IDs, names and digests cannot contain
// any, and the `ce-subject` header is escaped.
func (mb *messageBuilder) appendFrame(b []byte) []byte {
	size := mb.headerSize(frameHeaderStart)
	b = append(append(append(b, "HPUB "...), mb.msg.Subject...), ' ')
	if mb.msg.Reply != "" {
		b = append(append(b, mb.msg.Reply...), ' ')
	}
	b = append(strconv.AppendInt(b, int64(size), 10), ' ')
	b = append(strconv.AppendInt(b, int64(size+len(mb.msg.Data)), 10), "\r\n"+frameHeaderStart...)
	for _, h := range mb.headers {
		if h.value[0] != "" {
			b = append(append(append(append(b, h.name...), ": "...), h.value[0]...), "\r\n"...)
		}
	}
	return append(append(append(b, "\r\n"...), mb.msg.Data...), "\r\n"...)
}

// cloudEventSubject returns the value of the `ce-subject` header for an event. This is the event's
// effect ID if it has one, and otherwise its task ID. It returns "" if the event has neither.
func cloudEventSubject(ev *events.Event) string {
	if ev.EffectID != "" {
		return string(ev.EffectID)
	}
	return percentEncode(string(ev.TaskID))
}

// percentEncode escapes a header value as CloudEvents requires. It percent-encodes double quotes,
// percent signs, and every byte that is not a visible ASCII character.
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
