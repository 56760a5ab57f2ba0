package endpoint

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A responder sends exactly one reply to a request.
type responder struct {
	service  *Service
	verb     wire.Verb
	to       string
	meter    *meter
	received time.Time
}

var marshalOptions = json.JoinOptions(json.Deterministic(true), jsontext.AllowInvalidUTF8(true))

var (
	effectCodec  = sync.OnceValue(events.NewCodec[wire.Effect])
	changesCodec = sync.OnceValue(events.NewCodec[wire.Changes])
)

// replyBufferPool pools reply buffers. A buffer can be reused once the connection has copied its
// contents.
var replyBufferPool = sync.Pool{New: func() any { return new([2 << 10]byte) }}

// EncodeReply marshals a reply as JSON. Effects are the most common kind of reply, so they are
// encoded into the given buffer, if they fit, to avoid an allocation.
func EncodeReply(buffer []byte, reply any) ([]byte, error) {
	if e, is := reply.(*wire.Effect); is && e != nil {
		return effectCodec().Append(buffer[:0], e)
	}
	if page, is := reply.(*wire.LogPage); is && page != nil {
		return appendLogPage(buffer[:0], page), nil
	}
	if page, is := reply.(*wire.Changes); is && page != nil {
		return changesCodec().Append(buffer[:0], page)
	}
	return json.Marshal(reply, marshalOptions)
}

// appendLogPage copies each entry byte for byte, whereas the JSON library would reformat it.
func appendLogPage(out []byte, page *wire.LogPage) []byte {
	out = append(out, `{"items":[`...)
	for i, entry := range page.Items {
		if i > 0 {
			out = append(out, ',')
		}
		out = append(out, entry...)
	}
	return append(out, "]}"...)
}

// EncodeRefusal marshals the body of a refusal.
func EncodeRefusal(refusal *wire.Error) []byte {
	body, err := json.Marshal(wire.ErrorReply{Error: refusal}, marshalOptions)
	if err != nil { // the embedded effect cannot be encoded, so send the error without it
		body, _ = json.Marshal(wire.ErrorReply{Error: &wire.Error{Code: refusal.Code, Message: refusal.Message, Field: refusal.Field}}, marshalOptions)
	}
	return body
}

// ReplyTooLarge returns the refusal to send when a reply does not fit in a message.
func ReplyTooLarge() *wire.Error {
	return wire.NewError(wire.RecordTooLarge, "the reply exceeds the maximum message size; request fewer items")
}

func (r responder) respond(reply any, refusal *wire.Error) {
	if refusal != nil {
		r.refuse(refusal)
		return
	}
	buffer := replyBufferPool.Get().(*[2 << 10]byte)
	defer replyBufferPool.Put(buffer)
	body, err := EncodeReply(buffer[:], reply)
	if err != nil {
		r.service.log.Error("cannot encode reply", "verb", r.verb, "error", err)
		r.refuse(wire.NewError(wire.LedgerUnavailable, "the reply could not be encoded"))
		return
	}
	if int64(len(body)) > r.service.conn.MaxPayload() {
		r.refuse(ReplyTooLarge())
		return
	}
	r.send(&nats.Msg{Subject: r.to, Data: body}, "")
}

func (r responder) refuse(refusal *wire.Error) {
	r.send(&nats.Msg{Subject: r.to, Data: EncodeRefusal(refusal), Header: nats.Header{
		wire.HeaderErrorCode: {strconv.Itoa(refusal.Code.Status())},
		wire.HeaderError:     {string(refusal.Code)},
	}}, refusal.Code)
}

// send counts the reply first, so that a caller who has received it finds it in the statistics.
func (r responder) send(m *nats.Msg, code wire.Code) {
	r.meter.record(now().Sub(r.received), code)
	if err := r.service.conn.PublishMsg(m); err != nil {
		r.service.log.Warn("cannot send reply", "verb", r.verb, "error", err)
	}
	if r.service.shared != nil {
		r.service.shared.Answered(r.to)
	}
}
