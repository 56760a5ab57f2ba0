package operation

import (
	"net/url"
	"slices"
	"strconv"
	"strings"

	"cel.dev/cel-go/common/types"
)

// A request is a compiled HTTP request template from a contract.
type request struct {
	method       string
	scheme, host string // literals that every rendered URL must match exactly
	url          *template
	// params evaluates to the query parameters to add to the URL. It is optional, and only the
	// adapter's request can have it.
	params      *program
	headers     []header
	body        *program // if nil, defaultBody determines whether a body is sent
	defaultBody bool     // send the payload itself as the body
	encoding    string
	repeatLists bool       // the contract sets `form_lists: repeat`
	transport   *Transport // nil if the contract does not configure the transport
	// evaluates to the URL of the next page; optional, and used only by queries
	next        *program
	contentType string   // default Content-Type for the body, if the headers do not specify one
	secrets     []string // names of the secrets that the request uses, sorted

	// exchangedSecret names the web identity token, unless the request also sends that secret.
	exchangedSecret string
}

type header struct {
	name  string
	value *template
}

// format3RequestKeys are the request settings that were added in log format 3.
var format3RequestKeys = append([]string{"encoding", "form_lists"}, transportKeys...)

// parseHTTPAdapter parses the `adapter` section of a contract that uses the HTTP adapter.
func (c *compiler) parseHTTPAdapter(n *node, l *exprCompiler, contract *Contract, taken *headerNames) *request {
	s := c.parseSection(n, c.withFormat3Keys(c.withFormat3Keys([]string{"kind", "method", "url", "headers", "body"}, format3RequestKeys...), "keep_alive", "params")...)
	out := &request{method: c.parseEnumValue(s.requireField("method"), "POST", "PUT", "PATCH", "DELETE", "GET")}
	c.parseBody(out, s, l, contentVars|varSecrets, out.method != "GET")
	c.parseRequest(out, s, l, contentVars, contract.Exposes, taken)
	if c.format >= 3 {
		c.parseParams(out, s.get("params"), l, contract)
	}
	c.send = out
	return out
}

// parseReadRequest parses the request of a query or a preview. The request must use one of the
// given HTTP methods. If `paged` is true, it can also have a `next` key.
func (c *compiler) parseReadRequest(n *node, l *exprCompiler, vars varSet, exposes []string, paged bool, methods ...string) *request {
	keys := c.withFormat3Keys([]string{"method", "url", "headers", "body"}, format3RequestKeys...)
	if paged {
		keys = c.withFormat3Keys(keys, "next")
	}
	s := c.parseSection(n, keys...)
	out := &request{method: "GET"}
	if method := s.get("method"); method != nil {
		out.method = c.parseEnumValue(method, methods...)
	}
	c.parseBody(out, s, l, vars|varSecrets, false)
	c.parseRequest(out, s, l, vars, exposes, &headerNames{})
	if paged {
		out.next = c.compileExpression(s.get("next"), l, vars|varResponse, types.StringKind, types.NullTypeKind)
	}
	return out
}

// isSafeMethod reports whether the method is read-only (RFC 9110, section 9.2.1).
func isSafeMethod(method string) bool { return method == "GET" || method == "HEAD" }

// parseRequest parses a request's URL, headers and transport settings into `out`. The caller must
// have parsed the body already.
func (c *compiler) parseRequest(out *request, s section, l *exprCompiler, vars varSet, exposes []string, taken *headerNames) {
	inURL, inContent := vars, vars|varSecrets
	if c.format < 3 {
		inURL &^= varPrecondition
	}
	if n := s.requireField("url"); n != nil {
		c.compileURL(out, n, l, inURL, exposes)
	}
	for _, f := range c.parseMapFields(s.get("headers"), maxListItems) {
		name := &node{shape: stringNode, text: f.name, line: f.line, column: f.column, key: f.value.key}
		value := c.compileEscapedTemplate(f.value, l, inContent, func(string) func(string) (string, error) { return escapeHeaderValue })
		if value != nil {
			if _, err := escapeHeaderValue(value.renderSample()); err != nil {
				c.errorf(f.value, "%s", err)
			}
			out.secrets = append(out.secrets, value.secrets...)
		}
		out.headers = append(out.headers, header{name: c.parseHeaderName(name, taken), value: value})
	}
	if out.body != nil {
		out.secrets = append(out.secrets, out.body.secrets...)
	}
	if taken.add("Content-Type") {
		out.contentType = defaultContentTypes[out.encoding]
	}
	out.transport = c.parseTransportSettings(s, out, c.send, l)
	if t := out.transport; t != nil && t.Auth != nil && !slices.Contains(out.secrets, t.Auth.WebIdentityToken) {
		out.exchangedSecret = t.Auth.WebIdentityToken
	}
	out.secrets = append(out.secrets, out.transport.Secrets()...)
	slices.Sort(out.secrets)
	out.secrets = slices.Compact(out.secrets)
}

func (r *request) hasHeader(name string) bool {
	return slices.ContainsFunc(r.headers, func(h header) bool { return strings.EqualFold(h.name, name) })
}

// requests returns the contract's send, query and preview requests, omitting those that are not
// declared.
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

// compileURL compiles a request's URL template. The scheme, host and port must be literal text.
func (c *compiler) compileURL(out *request, n *node, l *exprCompiler, s varSet, exposes []string) {
	t := c.compileTargetTemplate(n, l, s, exposes, func(before string) func(string) (string, error) {
		if strings.Contains(before, "?") {
			return escapeQuery
		}
		return escapePath
	})
	if t == nil || len(t.parts) == 0 {
		return
	}
	if message := findURLProblem(t); message != "" {
		c.errorf(n, "%s", message)
		return
	}
	u, _ := url.Parse(t.renderSample())
	out.url, out.scheme, out.host = t, u.Scheme, u.Host
}

// findURLProblem checks the literal parts of a URL template. It returns a description of the first
// problem that it finds, or "" if the template is valid.
func findURLProblem(t *template) string {
	first := t.parts[0].literal
	scheme, rest, found := strings.Cut(first, "://")
	if !found || scheme != "http" && scheme != "https" {
		return "the URL must start with a literal http:// or https://, followed by a host"
	}
	authority, _, _ := strings.Cut(strings.ReplaceAll(rest, "?", "/"), "/")
	if len(authority) == len(rest) && len(t.parts) > 1 {
		return "the host must be literal; ${…} is only allowed after the / that follows the host"
	}
	sample := t.renderSample()
	for i := range len(sample) {
		if c := sample[i]; c <= ' ' || c >= 0x7f || strings.IndexByte("\"<>\\^`{|}", c) >= 0 {
			return "contains a character that is not allowed in a URL; percent-encode it"
		}
	}
	u, err := url.Parse(sample)
	switch {
	case err != nil:
		return "malformed URL"
	case u.User != nil || strings.Contains(authority, "@"):
		return "credentials in a URL are not allowed; send them in a header instead"
	case strings.Contains(sample, "#"):
		return "the URL contains a fragment (#…), which is never sent to the server; remove the fragment"
	case u.Hostname() == "" || !hasValidPort(u):
		return "the URL must include a host; if it also includes a port, the port must be between 1 and 65535"
	default:
		return ""
	}
}

func hasValidPort(u *url.URL) bool {
	if strings.HasSuffix(u.Host, ":") {
		return false
	}
	if u.Port() == "" {
		return true
	}
	port, err := strconv.ParseUint(u.Port(), 10, 16)
	return err == nil && port > 0
}

// renderSample renders the template with an x in place of each expression.
func (t *template) renderSample() string {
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

// headerNames is the set of lower-case header names that a request already uses.
type headerNames struct{ names []string }

func (h *headerNames) add(name string) (added bool) {
	name = strings.ToLower(name)
	if slices.Contains(h.names, name) {
		return false
	}
	h.names = append(h.names, name)
	return true
}

// reservedHeaders lists the headers that a contract is not allowed to set, because they are managed
// by the HTTP connection or by the adapter.
var reservedHeaders = []string{"host", "content-length", "transfer-encoding", "connection", "keep-alive", "te", "trailer", "upgrade", "expect"}

func (c *compiler) parseHeaderName(n *node, taken *headerNames) string {
	name := c.parseStringValue(n)
	switch {
	case name == "":
	case !isToken(name):
		c.errorf(n, "not a valid header name")
	case slices.Contains(reservedHeaders, strings.ToLower(name)) || strings.HasPrefix(strings.ToLower(name), "proxy-"):
		c.errorf(n, "header %s cannot be set, because it is reserved for managing the HTTP connection", name)
	case !taken.add(name):
		c.errorf(n, "header %s is set twice", name)
	}
	return name
}

// isToken reports whether s is a token as defined in RFC 9110, section 5.6.2.
func isToken(s string) bool {
	for i := range len(s) {
		if !isWordChar(s[i]) && strings.IndexByte("!#$%&'*+-.^`|~", s[i]) < 0 {
			return false
		}
	}
	return s != ""
}
