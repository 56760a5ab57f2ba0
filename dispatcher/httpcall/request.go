package httpcall

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
)

// A request is a call encoded in wire format.
type request struct {
	origin
	method string
	wire   []byte
}

// An origin is the scheme, host and port of a URL.
type origin struct {
	https   bool
	host    string // without port
	address string // host:port
}

func originFromURL(u *url.URL) origin {
	o, port := origin{https: u.Scheme == "https", host: u.Hostname()}, "80"
	if o.https {
		port = "443"
	}
	o.address = net.JoinHostPort(o.host, cmp.Or(u.Port(), port))
	return o
}

// Validate returns an error if the call cannot be encoded as an HTTP request. The error message
// never includes values from the request.
func (c Call) Validate() error {
	_, err := encode(c, false)
	return err
}

// encode serializes the entire request. It is called before dialing, so an encoding error proves
// that nothing was sent.
func encode(c Call, keepAlive bool) (*request, error) {
	if !isToken(c.Method) || c.Method == http.MethodConnect {
		return nil, errors.New("the HTTP method is invalid or not supported")
	}
	u, to, err := parseTarget(c.URL)
	if err != nil {
		return nil, fmt.Errorf("url: %w", err)
	}
	header, err := buildHeader(c.Header)
	if err != nil {
		return nil, err
	}
	req := &http.Request{Method: c.Method, URL: u, Host: u.Host, Header: header, Close: !keepAlive, Body: http.NoBody}
	if len(c.Body) > 0 {
		req.Body = nonRewindableBody{bytes.NewReader(c.Body)}
		req.ContentLength = int64(len(c.Body))
	}
	wire := bytes.NewBuffer(make([]byte, 0, len(c.Body)+len(c.URL)+1024))
	if err := req.Write(wire); err != nil {
		return nil, errors.New("the HTTP request cannot be encoded")
	}
	return &request{origin: to, method: c.Method, wire: wire.Bytes()}, nil
}

func parseTarget(raw string) (*url.URL, origin, error) {
	u, err := url.Parse(raw)
	switch {
	case err != nil:
		err = errors.New("malformed") // a url.Error would reveal the URL
	case u.Scheme != "http" && u.Scheme != "https":
		err = errors.New("the scheme must be http or https")
	case u.User != nil:
		err = errors.New("must not contain a user name or password")
	case u.Hostname() == "" || !isVisibleASCII(u.Hostname()):
		err = errors.New("the host must not be empty and must contain only visible ASCII characters")
	case !isVisibleASCII(u.RequestURI()):
		err = errors.New("the path or query contains characters that must be escaped")
	default:
		return u, originFromURL(u), nil
	}
	return nil, origin{}, err
}

// reservedHeaders is the set of headers that a contract must not set, because they control how the
// message is framed or routed.
var reservedHeaders = map[string]bool{
	"Connection": true, "Content-Length": true, "Expect": true, "Host": true, "Keep-Alive": true,
	"Proxy-Authorization": true, "Proxy-Connection": true, "Te": true, "Trailer": true, "Transfer-Encoding": true, "Upgrade": true,
}

func buildHeader(fields [][2]string) (http.Header, error) {
	header := http.Header{"User-Agent": {"effectd"}, "Accept-Encoding": {"identity"}}
	given := http.Header{}
	for _, field := range fields {
		name := http.CanonicalHeaderKey(field[0])
		switch {
		case !isToken(field[0]):
			return nil, errors.New("a header name is malformed")
		case reservedHeaders[name]:
			return nil, fmt.Errorf("header %s: the name is reserved and cannot be set by a contract", name)
		case !isValidHeaderValue(field[1]):
			return nil, fmt.Errorf("header %s: the value must not contain control characters", name)
		}
		given[name] = append(given[name], field[1])
	}
	maps.Copy(header, given)
	return header, nil
}

// nonRewindableBody hides the underlying reader's type, so that net/http cannot rewind the body.
type nonRewindableBody struct{ r *bytes.Reader }

func (r nonRewindableBody) Read(p []byte) (int, error) { return r.r.Read(p) }
func (nonRewindableBody) Close() error                 { return nil }

// isToken reports whether s is a valid token, as defined in RFC 9110, section 5.6.2.
func isToken(s string) bool {
	for i := range len(s) {
		c := s[i]
		alphanumeric := c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		if !alphanumeric && !strings.ContainsRune("!#$%&'*+-.^_`|~", rune(c)) {
			return false
		}
	}
	return s != ""
}

func isValidHeaderValue(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' && c != '\t' || c == 0x7f {
			return false
		}
	}
	return true
}

// isVisibleASCII reports whether s is printable ASCII without spaces.
func isVisibleASCII(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] >= 0x7f {
			return false
		}
	}
	return true
}
