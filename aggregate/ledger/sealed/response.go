package sealed

import (
	"bytes"
	"encoding/base64"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// maxHeaderBytes limits the total header size of a stored response.
	maxHeaderBytes = 16 << 10
	// maxEscapedBodyBytes limits the size of the JSON-escaped body, so that the whole reply fits in
	// a 2 MiB NATS message.
	maxEscapedBodyBytes = 1792 << 10
)

// A response is a service's response after [operation.Scrubber.Response] has removed its secrets.
type response struct {
	Status    int64             `json:"status"`
	Headers   map[string]string `json:"headers"`
	Body      []byte            `json:"body"`
	Truncated bool              `json:"truncated"`
}

// A storedResponse is the plaintext of one message in the response stream.
type storedResponse struct {
	Response response `json:"response"`
	// Returned reports whether the effect's producer is allowed to read the response.
	Returned bool `json:"returned"`
	// EffectID identifies the effect that the response belongs to. It is checked on every read, so
	// that a message that was copied to another effect's subject is rejected.
	EffectID events.EffectID `json:"effect_id"`
}

// truncate returns a copy of r with the body cut to `limit` bytes and the headers cut to
// maxHeaderBytes bytes.
func (r response) truncate(limit int) response {
	out := response{Status: r.Status, Headers: map[string]string{}, Truncated: r.Truncated || len(r.Body) > limit}
	out.Body = bytes.Clone(r.Body[:min(len(r.Body), limit)])
	if out.Truncated {
		out.Body = trimPartialRune(out.Body)
	}
	size := 0
	for _, name := range slices.Sorted(maps.Keys(r.Headers)) {
		value := r.Headers[name]
		if size+len(name)+len(value) > maxHeaderBytes {
			out.Truncated = true
			continue
		}
		size += len(name) + len(value)
		out.Headers[strings.ToValidUTF8(name, "\uFFFD")] = strings.ToValidUTF8(value, "\uFFFD")
	}
	return out
}

// trimPartialRune removes an incomplete UTF-8 sequence from the end of a truncated body.
func trimPartialRune(body []byte) []byte {
	for cut := range min(utf8.UTFMax, len(body)) {
		if text := body[:len(body)-cut]; utf8.Valid(text) {
			return text
		}
	}
	return body
}

// buildReply builds the reply to an `effect.response` request. The body is base64-encoded if it is
// not valid UTF-8, or if JSON escaping would make the reply too large for one NATS message.
func (k storedResponse) buildReply() *wire.Response {
	r := k.Response
	reply := &wire.Response{EffectID: k.EffectID, Status: r.Status, Headers: r.Headers, Body: string(r.Body), Truncated: r.Truncated}
	if !utf8.Valid(r.Body) || escapedLen(r.Body) > maxEscapedBodyBytes {
		reply.Body, reply.Encoding = base64.StdEncoding.EncodeToString(r.Body), "base64"
	}
	return reply
}

// escapedLen returns the length of text after JSON escaping.
func escapedLen(text []byte) int {
	n := len(text)
	for _, c := range text {
		switch {
		case c == '"' || c == '\\' || c == '\n' || c == '\r' || c == '\t':
			n++
		case c < ' ':
			n += len(`\u0000`) - 1
		}
	}
	return n
}
