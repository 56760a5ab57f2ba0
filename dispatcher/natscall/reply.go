package natscall

import (
	"encoding/json/jsontext"
	"encoding/json/v2"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/events"
)

// A reply holds the fields that are needed to match an incoming message to its request and to
// determine its status.
type reply struct {
	effect    events.EffectID // empty if the message has no effect ID
	status    int64
	hasStatus bool // the message has a numeric status
}

// readReply converts a message to an answer, and reports whether it ends the wait for the effect's reply
// (invariant N4). An invalid reply keeps its content, which is often an error's text, unless it names
// another effect.
func readReply(m *nats.Msg, id events.EffectID, maxBody int) (Answer, bool) {
	a := Answer{Sent: Lost, Reason: events.ReasonAdapterError, Headers: sent.Headers(m.Header), Body: m.Data}
	if len(m.Data) > maxBody {
		a.Detail = "the reply exceeds the size limit"
		return a, true
	}
	r := parseReply(m.Data)
	switch {
	case r.effect == "":
		return a, false
	case r.effect != id:
		return Answer{}, false
	case !r.hasStatus:
		a.Detail = "the executor's reply does not include a status"
		return a, true
	}
	return Answer{Sent: Answered, Status: r.status, Headers: a.Headers, Body: a.Body}, true
}

// parseReply parses a message leniently. A malformed message yields the zero reply.
func parseReply(body []byte) reply {
	var r struct {
		EffectID jsontext.Value `json:"effect_id"`
		Status   jsontext.Value `json:"status"`
	}
	if err := json.Unmarshal(body, &r, jsontext.AllowInvalidUTF8(true)); err != nil {
		return reply{}
	}
	var out reply
	if err := json.Unmarshal(r.EffectID, &out.effect); err != nil {
		return reply{}
	}
	out.hasStatus = json.Unmarshal(r.Status, &out.status) == nil && r.Status.Kind() == '0'
	return out
}
