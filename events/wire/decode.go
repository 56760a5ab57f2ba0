package wire

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"reflect"
	"strings"

	"github.com/effectd/effectd/events"
)

// Decode strictly decodes and validates a request body. An empty body is treated as {}, and a null
// field is treated as absent. Raw JSON fields in the result are in canonical form.
//
// If the body violates the JSON rules in specification section 3, Decode returns an
// [InvalidPayload] error. If a field is unknown, has the wrong type or has a malformed value,
// Decode returns an [InvalidRequest] error that includes the field's name.
func Decode[T any](raw []byte) (T, *Error) {
	var req T
	if len(bytes.TrimSpace(raw)) == 0 {
		raw = []byte("{}")
	}
	canonicalize := events.Canonicalize
	if _, hasEvents := any(&req).(*Passport); hasEvents {
		canonicalize = events.CanonicalizeLogged
	}
	body, err := canonicalize(raw)
	if err != nil {
		return req, newInvalidJSONError(err)
	}
	if body[0] != '{' {
		return req, NewError(InvalidRequest, "the request must be a JSON object")
	}
	if err := events.ReadCanonical(body, &req); err != nil {
		return req, newInvalidFieldError(err)
	}
	if refusal := rejectExplicitZero(body); refusal != nil {
		return req, refusal
	}
	if r, ok := any(&req).(request); ok {
		return req, r.check()
	}
	return req, nil
}

// request is implemented by requests that normalize and validate themselves.
type request interface{ check() *Error }

func newInvalidJSONError(err error) *Error {
	if jsonErr, ok := errors.AsType[*events.InvalidJSON](err); ok {
		return FieldError(InvalidPayload, fieldPath(jsonErr.At), jsonErr.What)
	}
	return NewError(InvalidPayload, "invalid JSON")
}

func newInvalidFieldError(err error) *Error {
	var semanticErr *json.SemanticError
	switch {
	case !errors.As(err, &semanticErr):
		return NewError(InvalidRequest, "malformed request")
	case errors.Is(err, json.ErrUnknownName) && semanticErr.JSONPointer == "/step":
		return FieldError(InvalidRequest, "step", "unknown field; use \"causal_id\" to specify the step in a request")
	case errors.Is(err, json.ErrUnknownName):
		return FieldError(InvalidRequest, fieldPath(semanticErr.JSONPointer), "unknown field")
	}
	return FieldError(InvalidRequest, fieldPath(semanticErr.JSONPointer), "must be "+describeType(semanticErr.GoType))
}

func describeType(t reflect.Type) string {
	if t == nil {
		return "of a different type"
	}
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Int64:
		return "an integer"
	case reflect.Slice:
		return "an array"
	case reflect.Map, reflect.Struct:
		return "an object"
	}
	return "of a different type"
}

// maxFieldPathLen is the maximum length of a field path in an error. The path needs a limit because
// it is copied from the request.
const maxFieldPathLen = 128

// fieldPath converts a JSON pointer into a field path such as "max_cost.usd_cents".
func fieldPath(p jsontext.Pointer) string {
	var path strings.Builder
	for name := range p.Tokens() {
		if path.Len() > 0 {
			path.WriteByte('.')
		}
		path.WriteString(name)
		if path.Len() > maxFieldPathLen {
			return strings.ToValidUTF8(path.String()[:maxFieldPathLen], "") + "…"
		}
	}
	return path.String()
}

// rejectExplicitZero returns an error if the request explicitly sets one of the fields below to its
// Go zero value. Such a request would otherwise have the same digest as a request that omits the
// field.
func rejectExplicitZero(body []byte) *Error {
	for _, m := range [...]struct{ text, field string }{{`"expires_at":""`, "expires_at"}, {`"expires_in_ms":0`, "expires_in_ms"}, {`"version":0`, "version"},
		{`"revision":0`, "revision"}} {
		if bytes.Contains(body, []byte(m.text)) && hasMember(body, m.text) {
			return FieldError(InvalidRequest, m.field, "must not be empty if present")
		}
	}
	return nil
}

// hasMember reports whether the canonical JSON object in body has the given top-level member. The
// member is given as `"name":value`, and must match exactly.
func hasMember(body []byte, member string) bool {
	dec := jsontext.NewDecoder(bytes.NewReader(body))
	_, _ = dec.ReadToken()
	for dec.PeekKind() == '"' {
		name, _ := dec.ReadValue()
		text := string(name) + ":"
		value, err := dec.ReadValue()
		if err != nil {
			return false
		}
		if text+string(value) == member {
			return true
		}
	}
	return false
}
