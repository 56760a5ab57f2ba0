package probe

import (
	"encoding/base64"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/effectd/effectd/aggregate/operation"
)

// A Request is the HTTP request of an effect, with a placeholder for each secret.
type Request struct {
	Method   string            `json:"method"`
	URL      string            `json:"url"`
	Headers  map[string]string `json:"headers"`
	Body     string            `json:"body,omitzero"`
	Encoding string            `json:"encoding,omitzero"` // "base64" if the body is not printable text

	order []string // the names in Headers, as they are sent
}

// Render builds the request for in. It ignores in.Secret.
func Render(c *operation.Contract, in operation.Input) (Request, error) {
	in.Secret = placeholder
	call, err := c.HTTPSend(in)
	if err != nil {
		return Request{}, err
	}
	r := Request{Method: call.Method, URL: call.URL, Headers: map[string]string{}, Body: string(call.Body)}
	if t := call.Transport; t != nil && t.Auth != nil {
		call.Header = append(call.Header, authHeader(t.Auth))
	}
	for _, h := range call.Header {
		r.Headers[h[0]], r.order = h[1], append(r.order, h[0])
	}
	isControl := func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\t\r\n", r) }
	if !utf8.Valid(call.Body) || strings.ContainsFunc(r.Body, isControl) {
		r.Body, r.Encoding = base64.StdEncoding.EncodeToString(call.Body), "base64"
	}
	return r, nil
}

func placeholder(name string) (string, bool) { return "[secret " + name + "]", true }

// authHeader describes the header that the dispatcher derives from the secrets when it sends.
func authHeader(a *operation.Auth) [2]string {
	const name = "Authorization"
	switch {
	case a.Kind == operation.AuthSigV4:
		return [2]string{name, fmt.Sprintf("AWS4-HMAC-SHA256 [signature for %s in %s]", a.Service, a.Region)}
	case a.Kind == operation.AuthOAuth2 && a.Header != "":
		return [2]string{a.Header, "[token from " + a.TokenURL + "]"}
	case a.Kind == operation.AuthOAuth2:
		return [2]string{name, "Bearer [token from " + a.TokenURL + "]"}
	}
	user, _ := a.User.Value(placeholder)
	password := ""
	if a.Password != "" {
		password, _ = placeholder(a.Password)
	}
	return [2]string{name, "Basic " + user + ":" + password}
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
