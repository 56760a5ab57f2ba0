package mcpcall

import (
	"cmp"
	"context"
	"encoding/base64"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/dispatcher/httpcall"
	"github.com/effectd/effectd/events"
)

// post sends one message over the streamable HTTP transport. If the response stream ends early,
// post does not try to resume it.
func (s *Session) post(ctx context.Context, r request, body []byte, header [][2]string, deadline time.Time) Answer {
	peer := s.httpPeer()
	if peer.version == statelessVersion {
		header = append(header, [2]string{"Mcp-Method", r.Method})
	}
	opts := httpcall.Options{Deadline: deadline, MaxBody: maxMessageBytes}
	if r.ID != 0 {
		replies := peer
		opts.OnHeaders = func(_ int, headers map[string]string) {
			// A server may ping before it has finished its response to `initialize`.
			replies.sessionID = cmp.Or(replies.sessionID, headers["mcp-session-id"])
		}
		onRequest, stop := replies.answerRequests(ctx, deadline)
		defer stop()
		opts.Until = (&eventScanner{id: r.ID, onRequest: onRequest}).scan
	}
	got := peer.do(ctx, httpcall.Call{Method: "POST", Header: header, Body: body}, opts)
	// In the stateless version, closing the connection cancels the request.
	if isInterrupted := got.Reason == events.ReasonTimeout || ctx.Err() != nil; got.Sent == Lost && isInterrupted &&
		r.isCancelable() && peer.version != statelessVersion {
		s.pool.retain(s.link) // the session is deleted only after the cancellation
		go func() {
			defer s.pool.release(s.link)
			peer.sendFarewell(httpcall.Call{Method: "POST", Body: formatCancellation(r.ID)})
		}()
	}
	if got.Sent != httpcall.Answered {
		return Answer{Sent: got.Sent, Reason: got.Reason, Detail: got.Detail}
	}
	a := parseHTTPAnswer(got, r.ID)
	a.Headers = got.Headers
	return a
}

// parseHTTPAnswer extracts the JSON-RPC response with the given ID from a complete HTTP response.
func parseHTTPAnswer(got httpcall.Answer, id int64) Answer {
	switch {
	case got.Status < 200 || got.Status > 299:
		return Answer{Status: got.Status, Body: got.Body, Reason: events.ReasonUnclassified,
			Detail: "the server responded with HTTP status " + strconv.Itoa(got.Status)}
	case id == 0:
		return Answer{Sent: Answered}
	case strings.HasPrefix(strings.ToLower(got.Headers["content-type"]), "text/event-stream"):
		if stream := (&eventScanner{id: id}); stream.scan(got.Body) {
			return stream.response.toAnswer()
		}
		return newLostAnswer(events.ReasonResponseLost, "the event stream ended without a response")
	}
	if m := parseMessage(got.Body); m.responseID() == id {
		return m.toAnswer()
	}
	return newLostAnswer(events.ReasonAdapterError, "the body of the HTTP response is not a JSON-RPC response to this request")
}

// buildCallHeaders returns the HTTP headers that the stateless version of MCP requires for a tool
// call. They repeat the tool's name and some of its arguments.
func buildCallHeaders(tool Tool, arguments []byte) [][2]string {
	var schema, value object
	// Decoding errors can be ignored, because the server rejects the call if a header is missing.
	_, _ = decode(tool.InputSchema, &schema), decode(arguments, &value)
	return appendParamHeaders([][2]string{{"Mcp-Name", encodeHeaderValue(tool.Name)}}, schema, value)
}

// appendParamHeaders appends a header for each argument that is annotated with `x-mcp-header` in
// the schema.
func appendParamHeaders(header [][2]string, schema, arguments object) [][2]string {
	properties, _ := schema["properties"].(object)
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		property, _ := properties[name].(object)
		var text string
		switch v := arguments[name].(type) {
		case object:
			header = appendParamHeaders(header, property, v)
			continue
		case string:
			text = v
		case bool:
			text = strconv.FormatBool(v)
		case float64:
			text = strconv.FormatFloat(v, 'f', -1, 64)
		default:
			continue
		}
		if suffix, ok := property["x-mcp-header"].(string); ok {
			header = append(header, [2]string{"Mcp-Param-" + suffix, encodeHeaderValue(text)})
		}
	}
	return header
}

// encodeHeaderValue returns s unchanged if it is safe to use as an HTTP header value, and otherwise
// encodes it in base64.
func encodeHeaderValue(s string) string {
	const prefix, suffix = "=?base64?", "?="
	if s == strings.TrimSpace(s) && !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) &&
		!(strings.HasPrefix(s, prefix) && strings.HasSuffix(s, suffix)) {
		return s
	}
	return prefix + base64.StdEncoding.EncodeToString([]byte(s)) + suffix
}
