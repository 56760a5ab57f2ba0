package remote

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

const (
	metaPrefix   = "io.modelcontextprotocol/"
	methodCancel = "notifications/cancelled"
)

// A message is a JSON-RPC message. Only its text is ever sent.
type message struct {
	ID     jsontext.Value `json:"id"`
	Method string         `json:"method"`
	Params jsontext.Value `json:"params"`
	Result jsontext.Value `json:"result"`
	text   []byte
}

type object = map[string]jsontext.Value

var lenient = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// decode returns the zero value if the text is missing or has another type.
func decode[T any](text []byte) (v T) {
	var zero T
	if json.Unmarshal(text, &v, lenient) != nil {
		return zero
	}
	return v
}

// parseMessages returns the valid messages in a text that has one message or a batch.
func parseMessages(text []byte) (all []*message) {
	texts := []jsontext.Value{bytes.TrimSpace(text)}
	if texts[0].Kind() == '[' {
		texts = decode[[]jsontext.Value](text)
	}
	for _, text := range texts {
		if m := decode[*message](text); m != nil {
			// Valid JSON has line breaks only between tokens.
			m.text = slices.DeleteFunc(bytes.Clone(text), func(b byte) bool { return b == '\n' || b == '\r' })
			all = append(all, m)
		}
	}
	return all
}

// newRequest returns a request with an ID that no client uses.
func newRequest(method string, params jsontext.Value) *message {
	return parseMessages(fmt.Appendf(nil, `{"jsonrpc":"2.0","id":"effectd-%s","method":%q,"params":%s}`, rand.Text(), method, params))[0]
}

// keyOf returns a key for an ID, which does not depend on how the server spells the ID.
func keyOf(id jsontext.Value) any {
	if id.Kind() == '"' {
		return decode[string](id)
	}
	if n := decode[*int64](id); n != nil {
		return *n
	}
	if f := decode[*float64](id); f != nil && *f == float64(int64(*f)) {
		return int64(*f)
	}
	return [1]string{string(id)}
}

func (m *message) param(name string) jsontext.Value { return decode[object](m.Params)[name] }

// revision returns the revision that the message states. It is empty before revision 2026-07-28.
func (m *message) revision() string {
	return decode[string](decode[object](m.param("_meta"))[metaPrefix+"protocolVersion"])
}

// isRepeatable reports whether the request is one of the exceptions in invariant R1.
func (m *message) isRepeatable() bool {
	return slices.Contains([]string{"initialize", "server/discover", "ping", "tools/list", "prompts/list", "resources/list", "resources/templates/list"}, m.Method)
}

func (s *Server) keepSchemas(response *message) {
	for _, tool := range decode[[]object](decode[object](response.Result)["tools"]) {
		s.schemas.Store(decode[string](tool["name"]), tool["inputSchema"])
	}
}

// nameParams has the parameter that the Mcp-Name header repeats, by method.
var nameParams = map[string]string{"tools/call": "name", "prompts/get": "name", "resources/read": "uri",
	"tasks/get": "taskId", "tasks/update": "taskId", "tasks/cancel": "taskId"}

// headerFor returns the protocol's headers for a message.
func (s *Server) headerFor(m *message, in *session) http.Header {
	revision := m.revision()
	if revision == "" {
		return in.header()
	}
	h := http.Header{versionHeader: {revision}, "Mcp-Method": {m.Method}}
	if param, ok := nameParams[m.Method]; ok {
		name := decode[string](m.param(param))
		h.Set("Mcp-Name", encodeHeaderValue(name))
		if schema, ok := s.schemas.Load(name); ok && m.Method == "tools/call" {
			addParamHeaders(h, decode[object](schema.(jsontext.Value)), m.param("arguments"))
		}
	}
	return h
}

// addParamHeaders adds a header for each part of the value that its schema marks with x-mcp-header.
func addParamHeaders(h http.Header, schema object, value jsontext.Value) {
	text := string(value)
	switch value.Kind() {
	case 0, 'n', '[':
		return
	case '{':
		members := decode[object](value)
		for name, property := range decode[object](schema["properties"]) {
			addParamHeaders(h, decode[object](property), members[name])
		}
		return
	case '"':
		text = decode[string](value)
	}
	if name := decode[string](schema["x-mcp-header"]); name != "" {
		h.Set("Mcp-Param-"+name, encodeHeaderValue(text))
	}
}

func encodeHeaderValue(s string) string {
	const prefix = "=?base64?"
	isASCII := !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
	if isASCII && s == strings.TrimSpace(s) && !strings.HasPrefix(s, prefix) {
		return s
	}
	return prefix + base64.StdEncoding.EncodeToString([]byte(s)) + "?="
}
