package operation

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/types"
)

// request is one HTTP request of a contract, compiled.
type request struct {
	method       string
	scheme, host string // literal; a rendered URL must have exactly these
	url          *template
	headers      []header
	body         *program // nil: see defaultBody
	defaultBody  bool     // the payload
	encoding     string
	repeatLists  bool       // form_lists: repeat
	transport    *Transport // nil if nothing is set
	next         *program   // of a query: the URL of the next page; may be nil
	contentType  string     // of a body, when the headers do not say
	secrets      []string   // that it needs, sorted
}

type header struct {
	name  string
	value *template
}

// requestKeys3 are the keys that every request has since log format 3.
var requestKeys3 = append([]string{"encoding", "form_lists"}, transportKeys...)

// httpSend parses the adapter of kind http.
func (c *compiler) httpSend(n *node, l *language, exposes []string, taken *headerNames) *request {
	s := c.section(n, c.since3(c.since3([]string{"kind", "method", "url", "headers", "body"}, requestKeys3...), "keep_alive")...)
	out := &request{method: c.oneOf(s.need("method"), "POST", "PUT", "PATCH", "DELETE", "GET")}
	c.body(out, s, l, seeInContent|seeSecrets, out.method != "GET")
	c.request(out, s, l, seeInContent, exposes, taken)
	c.send = out
	return out
}

// httpRead parses a query or a preview, which must use one of the methods. If paged is true, it may
// have the key next.
func (c *compiler) httpRead(n *node, l *language, sees sight, exposes []string, paged bool, methods ...string) *request {
	keys := c.since3([]string{"method", "url", "headers", "body"}, requestKeys3...)
	if paged {
		keys = c.since3(keys, "next")
	}
	s := c.section(n, keys...)
	out := &request{method: "GET"}
	if method := s.get("method"); method != nil {
		out.method = c.oneOf(method, methods...)
	}
	c.body(out, s, l, sees|seeSecrets, false)
	c.request(out, s, l, sees, exposes, &headerNames{})
	if paged {
		out.next = c.expression(s.get("next"), l, sees|seeResponse, types.StringKind, types.NullTypeKind)
	}
	return out
}

// safe are the methods that ask for nothing but an answer (RFC 9110, section 9.2.1).
func safe(method string) bool { return method == "GET" || method == "HEAD" }

// request parses the URL, the headers and the transport of out, whose body is already parsed.
func (c *compiler) request(out *request, s section, l *language, sees sight, exposes []string, taken *headerNames) {
	inURL, inContent := sees, sees|seeSecrets
	if c.format < 3 {
		inURL &^= seePrecondition
	}
	if n := s.need("url"); n != nil {
		c.url(out, n, l, inURL, exposes)
	}
	for _, f := range c.mapFields(s.get("headers"), maxNames) {
		name := &node{shape: text, text: f.name, line: f.line, column: f.column, key: f.value.key}
		value := c.templateAt(f.value, l, inContent, func(string) func(string) (string, error) { return escapeLine })
		if value != nil {
			if _, err := escapeLine(value.sample()); err != nil {
				c.fault(f.value, "%s", err)
			}
			out.secrets = append(out.secrets, value.secrets...)
		}
		out.headers = append(out.headers, header{name: c.headerName(name, taken), value: value})
	}
	if out.body != nil {
		out.secrets = append(out.secrets, out.body.secrets...)
	}
	if taken.take("Content-Type") {
		out.contentType = defaultContentTypes[out.encoding]
	}
	out.transport = c.transport(s, out, c.send, l)
	out.secrets = append(out.secrets, out.transport.Secrets()...)
	slices.Sort(out.secrets)
	out.secrets = slices.Compact(out.secrets)
}

func (r *request) hasHeader(name string) bool {
	return slices.ContainsFunc(r.headers, func(h header) bool { return strings.EqualFold(h.name, name) })
}

// requests returns the send, the query and the preview, as far as the contract has them.
func (c *Contract) requests() []*request {
	all := []*request{c.send}
	if c.Reconcile != nil {
		all = append(all, c.Reconcile.query)
	}
	if c.Preview != nil {
		all = append(all, c.Preview.query)
	}
	return slices.DeleteFunc(all, func(r *request) bool { return r == nil })
}

// url compiles the URL of a request. Scheme, host and port are literal.
func (c *compiler) url(out *request, n *node, l *language, s sight, exposes []string) {
	t := c.target(n, l, s, exposes, func(before string) func(string) (string, error) {
		if strings.Contains(before, "?") {
			return escapeQuery
		}
		return escapePath
	})
	if t == nil || len(t.parts) == 0 {
		return
	}
	if message := badURL(t); message != "" {
		c.fault(n, "%s", message)
		return
	}
	u, _ := url.Parse(t.sample())
	out.url, out.scheme, out.host = t, u.Scheme, u.Host
}

// badURL says what is wrong with the literal part of a URL.
func badURL(t *template) string {
	first := t.parts[0].literal
	scheme, rest, found := strings.Cut(first, "://")
	if !found || scheme != "http" && scheme != "https" {
		return "want a literal http:// or https:// and host"
	}
	authority, _, _ := strings.Cut(strings.ReplaceAll(rest, "?", "/"), "/")
	if len(authority) == len(rest) && len(t.parts) > 1 {
		return "the host is literal: ${…} stands after the / that follows it"
	}
	sample := t.sample()
	for i := range len(sample) {
		if c := sample[i]; c <= ' ' || c >= 0x7f || strings.IndexByte("\"<>\\^`{|}", c) >= 0 {
			return "a character that a URL cannot hold; percent-encode it"
		}
	}
	u, err := url.Parse(sample)
	switch {
	case err != nil:
		return "malformed URL"
	case u.User != nil || strings.Contains(authority, "@"):
		return "credentials in a URL; use headers"
	case strings.Contains(sample, "#"):
		return "a fragment, which is never sent"
	case u.Hostname() == "" || !validPort(u):
		return "want a host, and a port from 1 to 65535 if any"
	default:
		return ""
	}
}

func validPort(u *url.URL) bool {
	if strings.HasSuffix(u.Host, ":") {
		return false
	}
	if u.Port() == "" {
		return true
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	return err == nil && port > 0
}

// sample is the template with an x for each expression.
func (t *template) sample() string {
	var out strings.Builder
	for _, p := range t.parts {
		if p.program == nil {
			out.WriteString(p.literal)
		} else {
			out.WriteByte('x')
		}
	}
	return out.String()
}

// headerNames are the headers of a request so far, in lower case.
type headerNames struct{ names []string }

func (h *headerNames) take(name string) (fresh bool) {
	name = strings.ToLower(name)
	if slices.Contains(h.names, name) {
		return false
	}
	h.names = append(h.names, name)
	return true
}

// hopHeaders belong to the connection or to the adapter.
var hopHeaders = []string{"host", "content-length", "transfer-encoding", "connection", "keep-alive", "te", "trailer", "upgrade", "expect"}

func (c *compiler) headerName(n *node, taken *headerNames) string {
	name := c.str(n)
	switch {
	case name == "":
	case !isToken(name):
		c.fault(n, "not a header name")
	case slices.Contains(hopHeaders, strings.ToLower(name)) || strings.HasPrefix(strings.ToLower(name), "proxy-"):
		c.fault(n, "header %s belongs to the connection", name)
	case !taken.take(name):
		c.fault(n, "header %s is set twice", name)
	}
	return name
}

// isToken reports whether s is a token of RFC 9110, section 5.6.2.
func isToken(s string) bool {
	for i := range len(s) {
		if !isWord(s[i]) && strings.IndexByte("!#$%&'*+-.^`|~", s[i]) < 0 {
			return false
		}
	}
	return s != ""
}
