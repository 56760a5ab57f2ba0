package operation

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"cel.dev/cel-go/common/types"
)

// The values of the `encoding` key.
const (
	encodingJSON = "json"
	encodingForm = "form"
	encodingRaw  = "raw"
)

// defaultContentTypes maps each encoding to the Content-Type used if the request headers do not
// specify one.
var defaultContentTypes = map[string]string{
	encodingJSON: "application/json",
	encodingForm: "application/x-www-form-urlencoded",
	encodingRaw:  "application/octet-stream",
}

// bodyKinds maps each encoding to the CEL types that the body expression is allowed to return.
var bodyKinds = map[string][]types.Kind{
	encodingJSON: jsonKinds,
	encodingForm: {types.MapKind},
	encodingRaw:  {types.StringKind, types.BytesKind},
}

// noBody is the value that a contract gives the `body` key to send a request without a body. It is
// not a valid expression, so it cannot be mistaken for one.
const noBody = "none"

// maxBodyBytes limits the size of a body, in bytes.
const maxBodyBytes = 4 << 20

// parseBody parses the request body and encoding into r. If the contract specifies no body and
// sendsPayload is true, the payload is sent as the body.
func (c *compiler) parseBody(r *request, s section, l *exprCompiler, vars varSet, sendsPayload bool) {
	body := s.get("body")
	r.encoding = encodingJSON
	if c.format >= 3 {
		r.encoding = cmp.Or(c.parseEnumValue(s.get("encoding"), encodingJSON, encodingForm, encodingRaw), encodingJSON)
		lists := s.get("form_lists")
		r.repeatLists = c.parseEnumValue(lists, "indexed", "repeat") == "repeat"
		if lists != nil && r.encoding != encodingForm && s.get("params") == nil {
			c.errorf(lists, "this setting requires \"encoding: form\"")
		}
	}
	switch {
	case body == nil:
		r.defaultBody = sendsPayload
	case c.format >= 2 && body.shape == stringNode && body.text == noBody:
	default:
		r.body = c.compileExpression(body, l, vars, bodyKinds[r.encoding]...)
		if isSafeMethod(r.method) {
			c.errorf(body, "a %s request cannot have a body", r.method)
		}
	}
	switch {
	case r.body == nil && !r.defaultBody:
	case r.encoding == encodingRaw && r.defaultBody:
		c.errorf(s.get("encoding"), "raw encoding requires a body that evaluates to a string or bytes, such as \"body: payload.text\"")
	case r.encoding == encodingForm:
		c.checkForm(r, cmp.Or(body, s.get("encoding")), l, vars)
	case s.get("encoding") == nil:
		c.checkContentType(s.get("headers"))
	}
}

// checkContentType warns if a JSON body has a non-JSON Content-Type.
func (c *compiler) checkContentType(headers *node) {
	for _, f := range headers.mappingFields() {
		mediaType, _, _ := strings.Cut(strings.ToLower(f.value.text), ";")
		if strings.EqualFold(f.name, "Content-Type") && !strings.Contains(mediaType, "json") {
			c.warn(f.value, "Content-Type is not JSON, but the body is sent as JSON because \"encoding\" is not set",
				"set \"encoding\" to \"form\" or \"raw\"; if you do intend to send JSON, set it to \"json\"")
		}
	}
}

// renderBody renders the request body. It returns nil for a request without a body.
func (r *request) renderBody(v *scope) ([]byte, error) {
	if r.body == nil {
		switch {
		case !r.defaultBody:
			return nil, nil
		case r.encoding == encodingForm:
			return checkBodySize(encodeForm(v.Payload.value, r.repeatLists))
		default:
			return v.Payload.raw, nil
		}
	}
	value, err := r.body.eval(v)
	if err != nil {
		return nil, errValueExpressionFailed
	}
	switch r.encoding {
	case encodingRaw:
		out, ok := toBytes(value)
		if !ok {
			return nil, errors.New("raw encoding requires the body to evaluate to a string or bytes")
		}
		return checkBodySize(out, nil)
	case encodingForm:
		native, err := toNative(value)
		if err != nil {
			return nil, err
		}
		return checkBodySize(encodeForm(native, r.repeatLists))
	default:
		return checkBodySize(toCanonicalJSON(value))
	}
}

var errBodyTooLong = fmt.Errorf("the request body is longer than %d bytes", maxBodyBytes)

func checkBodySize(body []byte, err error) ([]byte, error) {
	if err == nil && len(body) > maxBodyBytes {
		return nil, errBodyTooLong
	}
	return body, err
}
