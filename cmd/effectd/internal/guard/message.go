package guard

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	methodCall   = "tools/call"
	methodList   = "tools/list"
	methodCancel = "notifications/cancelled"

	// protocolMeta begins the keys of _meta that replace the handshake from revision 2026-07-28 on.
	protocolMeta = "io.modelcontextprotocol/"
)

// JSON-RPC's error codes.
const (
	codeParseError     = -32700
	codeInvalidRequest = -32600
	codeInternalError  = -32603
)

// A message is a JSON-RPC request, notification or response.
type message struct {
	object
	id     jsontext.Value
	method string
	params object
}

func parseMessage(text []byte) (message, error) {
	o, err := parseObject(text)
	return message{o, o.get("id"), stringOf(o.get("method")), o.child("params")}, err
}

func (m message) isRequest() bool { return m.method != "" && m.id != nil }

// An idKey is equal for all spellings of a request's ID.
type idKey string

func keyOf(id jsontext.Value) idKey {
	id = id.Clone()
	_ = id.Canonicalize() // otherwise, the ID keeps its spelling
	return idKey(id)
}

// parseClientLine returns the messages of a line. It returns them with an error if the server might
// find a tool call in the line that the guard does not (invariant G1).
func parseClientLine(line []byte) (messages []message, err error) {
	texts := itemsOf(line)
	isBatch := len(texts) > 0
	if !isBatch {
		texts = []jsontext.Value{line}
	}
	for _, text := range texts {
		m, problem := parseMessage(text)
		if problem == nil {
			problem = m.check(isBatch)
		}
		messages = append(messages, m)
		if err == nil {
			err = problem
		}
	}
	switch {
	case !utf8.Valid(line):
		err = errors.New("it is not valid UTF-8")
	case bytes.ContainsRune(bytes.TrimSpace(line), '\r'):
		err = errors.New("it contains a carriage return, at which some servers end a message")
	}
	return messages, err
}

func (m message) check(isInBatch bool) error {
	if err := m.checkKeys("jsonrpc", "id", "method", "params", "result", "error"); err != nil {
		return err
	}
	switch tool := stringOf(m.params.get("name")); {
	case m.get("method") != nil && m.method == "":
		return errors.New("its method is not a name")
	case isVariant(m.method, methodCall):
		return fmt.Errorf("the method %.80q could be read as %q", m.method, methodCall)
	case m.method != methodCall:
		return nil
	case isInBatch:
		return errors.New("a batch cannot contain a tool call")
	case m.id.Kind() != '"' && m.id.Kind() != '0':
		return errors.New("a tool call needs a string or a number as its ID")
	case tool == "" || strings.ContainsFunc(tool, unicode.IsControl):
		return errors.New("a tool call needs the tool's name, without control characters")
	}
	return m.params.checkKeys("name", "arguments", "requestState", "inputResponses")
}

var envelope = object{}.with("jsonrpc", quote("2.0"))

func newErrorResponse(id jsontext.Value, code int, text string) jsontext.Value {
	if id == nil {
		id = jsontext.Value("null")
	}
	return envelope.with("id", id).with("error", fmt.Appendf(nil, `{"code":%d,"message":%s}`, code, quote("effectd guard: "+text))).text()
}

func newTextBlock(text string) jsontext.Value {
	return object{}.with("type", quote("text")).with("text", quote(text)).text()
}
