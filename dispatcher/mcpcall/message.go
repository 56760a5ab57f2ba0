package mcpcall

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"strconv"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/events"
)

// maxMessageBytes limits the size in bytes of one message from a server, and the total size of all
// pages of its tool list.
const maxMessageBytes = 16 << 20

// Values of [Answer.Sent].
const (
	Lost     = sent.Lost     // the call may have been sent, but no result arrived
	NotSent  = sent.NotSent  // no part of the call was sent
	Answered = sent.Answered // the tool's result was read
)

// An Answer is the result of a call.
type Answer struct {
	Sent sent.Sent
	// Status is 0 if the tool succeeded, and 1 if its result has `isError` set. If Sent is Lost,
	// Status instead holds the HTTP error status, or 1 for a JSON-RPC error. Such an error does not
	// prove whether the tool ran.
	Status int
	// Body is the tool's result. If Sent is Lost, Body is the complete message that arrived instead
	// of a result, or nil.
	Body    []byte
	Headers map[string]string // HTTP response headers, keyed by lower-case name
	Reason  events.Reason     // set if Sent is Lost, to explain why
	Detail  string            // description of the error
}

func newNotSentAnswer(detail string) Answer { return Answer{Sent: NotSent, Detail: detail} }

func newLostAnswer(why events.Reason, detail string) Answer {
	return Answer{Reason: why, Detail: detail}
}

type object = map[string]any

// A request is a JSON-RPC request or, if ID is zero, a notification.
type request struct {
	JSONRPC string `json:"jsonrpc"`
	ID      int64  `json:"id,omitzero"`
	Method  string `json:"method"`
	Params  object `json:"params,omitzero"`
}

// isCancelable reports whether the protocol allows r to be canceled.
func (r request) isCancelable() bool { return r.ID != 0 && r.Method != "initialize" }

func formatCancellation(id int64) []byte {
	return fmt.Appendf(nil, `{"jsonrpc":"2.0","method":"notifications/cancelled","params":{"requestId":%d}}`, id)
}

// A message is any JSON-RPC message from a server.
type message struct {
	ID     jsontext.Value `json:"id"`
	Method string         `json:"method"`
	Result jsontext.Value `json:"result"`
	Error  *struct {
		Code int64 `json:"code"`
	} `json:"error"`

	raw []byte
}

// decode unmarshals JSON. It accepts unpaired surrogates, which JavaScript servers produce when
// they truncate a string.
func decode(raw []byte, v any) error { return json.Unmarshal(raw, v, jsontext.AllowInvalidUTF8(true)) }

// parseMessage parses a JSON-RPC message. It returns nil if raw is not a valid message.
func parseMessage(raw []byte) *message {
	m := &message{raw: raw}
	if decode(raw, m) != nil {
		return nil
	}
	return m
}

// responseID returns the ID of the request that m is a response to, or 0 if m is not a response.
func (m *message) responseID() int64 {
	if m == nil || m.Method != "" {
		return 0
	}
	id, _ := strconv.ParseInt(string(m.ID), 10, 64)
	return id
}

// isRequest reports whether the server waits for a reply to m.
func (m *message) isRequest() bool {
	return m != nil && m.Method != "" && (m.ID.Kind() == '"' || m.ID.Kind() == '0')
}

// formatReply returns the reply to a server's request (invariant P7).
func (m *message) formatReply() []byte {
	if m.Method == "ping" {
		return fmt.Appendf(nil, `{"jsonrpc":"2.0","id":%s,"result":{}}`, []byte(m.ID))
	}
	return fmt.Appendf(nil, `{"jsonrpc":"2.0","id":%s,"error":{"code":-32601,"message":"Method not found"}}`, []byte(m.ID))
}

// toAnswer converts a JSON-RPC response to an [Answer]. Only a complete result is reported as
// [Answered] (invariant P4).
func (m *message) toAnswer() Answer {
	var result struct {
		Task       jsontext.Value `json:"task"`
		Content    jsontext.Value `json:"content"`
		IsError    bool           `json:"isError"`
		ResultType string         `json:"resultType"`
	}
	a := Answer{Body: m.raw, Reason: events.ReasonAdapterError}
	switch {
	case m.Error != nil:
		a.Status, a.Reason = 1, events.ReasonUnclassified
		a.Detail = "the server responded with JSON-RPC error " + strconv.FormatInt(m.Error.Code, 10)
	case m.Result.Kind() != '{' || decode(m.Result, &result) != nil:
		a.Detail = "the server's result is malformed"
	case result.ResultType != "" && result.ResultType != "complete", result.Task.Kind() == '{' && result.Content == nil:
		a.Detail = "the server's result is not final and requires follow-up requests, which effectd does not send"
	case result.IsError:
		return Answer{Sent: Answered, Status: 1, Body: m.Result}
	default:
		return Answer{Sent: Answered, Body: m.Result}
	}
	return a
}

// An eventScanner finds the response to one request in a stream of server-sent events.
type eventScanner struct {
	id        int64          // 0 if no response is expected
	onRequest func(*message) // receives the server's requests; may be nil
	line      []byte         // the part of the current line that has been read so far
	data      []byte         // the data of the current event so far
	afterCR   bool
	response  *message
}

// scan consumes the next piece of the stream, and reports whether the response has been found.
func (s *eventScanner) scan(piece []byte) bool {
	for _, c := range piece {
		switch {
		case s.response != nil:
			return true
		case c == '\n' && s.afterCR:
		case c == '\n' || c == '\r':
			s.endLine()
		default:
			s.line = append(s.line, c)
		}
		s.afterCR = c == '\r'
	}
	return s.response != nil
}

func (s *eventScanner) endLine() {
	if value, ok := bytes.CutPrefix(s.line, []byte("data:")); ok {
		s.data = append(append(s.data, value...), '\n')
	} else if len(s.line) == 0 && s.data != nil {
		if m := parseMessage(s.data); s.id != 0 && m.responseID() == s.id {
			s.response = m
		} else if s.onRequest != nil && m.isRequest() {
			s.onRequest(m)
		}
		s.data = nil
	}
	s.line = s.line[:0]
}
