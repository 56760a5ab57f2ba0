package probe

import (
	"encoding/base64"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
)

// A Request is the HTTP request of an effect, with a placeholder for each secret.
type Request struct {
	Method  string            `json:"method"`
	URL     string            `json:"url"`
	Headers map[string]string `json:"headers"`
	Body    string            `json:"body,omitzero"`
	// Encoding is "base64" if the body is not printable text.
	Encoding string `json:"encoding,omitzero"`

	order []string // the names in Headers, in the contract's order
}

// Render builds the request for an input. It ignores the input's secrets.
func Render(c *operation.Contract, in operation.Input) (Request, error) {
	in.Secret = dispatcher.MaskedSecret
	call, err := c.HTTPSend(in)
	if err == nil {
		call, err = dispatcher.MaskedCall(call, in.SentAt)
	}
	if err != nil {
		return Request{}, err
	}
	r := Request{Method: call.Method, URL: call.URL, Headers: map[string]string{}, Body: string(call.Body)}
	for _, h := range call.Header {
		r.Headers[h[0]], r.order = h[1], append(r.order, h[0])
	}
	isControl := func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r) }
	if !utf8.Valid(call.Body) || strings.ContainsFunc(r.Body, isControl) {
		r.Body, r.Encoding = base64.StdEncoding.EncodeToString(call.Body), "base64"
	}
	return r, nil
}

// String returns the request line, the headers and, after an empty line, the body.
func (r Request) String() string {
	lines := []string{r.Method + " " + r.URL}
	for _, name := range r.order {
		lines = append(lines, name+": "+r.Headers[name])
	}
	switch {
	case r.Encoding != "":
		lines = append(lines, "", "[binary data, shown in base64]", r.Body)
	case r.Body != "":
		lines = append(lines, "", r.Body)
	}
	return strings.Join(lines, "\n")
}
