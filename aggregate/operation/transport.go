package operation

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"
)

// Transport describes how a request connects and authenticates to a service. It contains the names
// of secrets, never their values. A Transport is shared between calls and must not be modified.
type Transport struct {
	Auth      *Auth // nil if no authentication is configured apart from explicit headers
	TLS       TLS
	Proxy     string // http://HOST:PORT of a CONNECT proxy; empty for a direct connection
	ProxyAuth string // name of the secret that holds user:password for the proxy
	// how long an idle connection can be reused; always zero for read requests
	KeepAlive time.Duration
}

// TLS contains the names of the secrets that store PEM certificates and keys. Cert and Key are
// either both set or both empty.
type TLS struct {
	CA, Cert, Key string
}

// ClientCertificates returns the TLS settings of the contract's requests that have a client certificate.
func (c *Contract) ClientCertificates() (all []TLS) {
	for _, r := range c.requests() {
		if t := r.transport; t != nil && t.TLS.Cert != "" && !slices.Contains(all, t.TLS) {
			all = append(all, t.TLS)
		}
	}
	return all
}

// Secrets returns the sorted names of all secrets that t uses. It returns nil if t is nil.
func (t *Transport) Secrets() []string {
	if t == nil {
		return nil
	}
	names := []string{t.TLS.CA, t.TLS.Cert, t.TLS.Key, t.ProxyAuth}
	if a := t.Auth; a != nil {
		names = append(names, a.User.Secret, a.Password, a.ClientID.Secret, a.ClientSecret, a.Issuer.Secret, a.Key,
			a.AccessKeyID, a.SecretAccessKey, a.SessionToken, a.WebIdentityToken)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == "" })
}

// transportKeys lists the connection settings that can appear in the adapter, query and preview
// sections of an operation file.
var transportKeys = []string{"auth", "tls", "proxy", "proxy_auth"}

// settingDisabled is the value that turns off `auth`, `tls` or `proxy` for a request that would
// otherwise inherit the setting.
const settingDisabled = "none"

const maxKeepAlive = 10 * time.Minute

// parseTransportSettings parses a request's transport settings. If the request has the same origin
// as `parent`, it inherits every setting that it does not declare itself. The result is nil if
// there are no settings.
func (c *compiler) parseTransportSettings(s section, r, parent *request, l *exprCompiler) *Transport {
	if c.format < 3 {
		return nil
	}
	var out Transport
	if parent != nil && parent.transport != nil && parent.origin() == r.origin() {
		out = *parent.transport
		if r.hasHeader("Authorization") {
			out.Auth = nil
		}
	}
	out.KeepAlive = c.parseDurationValue(s.get("keep_alive"), 0, maxKeepAlive, 0)
	if n := s.get("auth"); n != nil {
		out.Auth = c.parseAuth(n, l)
	}
	if out.Auth != nil {
		for _, f := range s.get("headers").mappingFields() {
			if out.Auth.setsHeader(f.name) {
				c.errorAt(f.line, f.column, f.value.key, "this header is already set by \"auth\"; remove one of the two settings")
			}
		}
	}
	if n := s.get("tls"); n != nil {
		out.TLS = c.parseTLSSettings(n, l)
		secureToken := out.Auth != nil && out.Auth.fetchesOverTLS()
		if out.TLS != (TLS{}) && r.scheme == "http" && !secureToken {
			c.errorf(n, "TLS settings have no effect on an http:// URL; use an https:// URL")
		}
	}
	if n := s.get("proxy"); n != nil {
		// Clear any inherited proxy credentials, so that they are not sent to a different proxy.
		out.Proxy, out.ProxyAuth = c.parseProxyURL(n), ""
	}
	if n := s.get("proxy_auth"); n != nil {
		out.ProxyAuth = c.parseSecretName(n, l, checkUserPassword)
		if proxy := s.get("proxy"); out.Proxy == "" && (proxy == nil || proxy.isDisabled()) {
			c.errorf(n, "requires \"proxy\" to be set")
		}
	}
	if out == (Transport{}) {
		return nil
	}
	return &out
}

func (n *node) isDisabled() bool { return n.shape == stringNode && n.text == settingDisabled }

// mappingFields returns the fields of a mapping, or nil if n is absent.
func (n *node) mappingFields() []field {
	if n == nil {
		return nil
	}
	return n.fields
}

func (c *compiler) parseTLSSettings(n *node, l *exprCompiler) TLS {
	if n.isDisabled() {
		return TLS{}
	}
	s := c.parseSection(n, "ca", "cert", "key")
	out := TLS{CA: c.parseSecretName(s.get("ca"), l, checkCertificates)}
	if s.get("cert") != nil || s.get("key") != nil {
		out.Cert = c.parseSecretName(s.requireField("cert"), l, checkCertificates)
		out.Key = c.parseSecretName(s.requireField("key"), l, newPrivateKeyCheck(out.Cert))
	}
	if n.shape == objectNode && len(n.fields) == 0 {
		c.errorf(n, "must set a CA certificate (\"ca\"), a client certificate (\"cert\" and \"key\"), or both")
	}
	return out
}

// parseProxyURL parses the `proxy` setting and returns the proxy's URL, which always includes a
// port.
func (c *compiler) parseProxyURL(n *node) string {
	source := c.parseStringValue(n)
	if source == "" || n.isDisabled() {
		return ""
	}
	u, err := url.Parse(source)
	switch {
	case strings.Contains(source, "@"):
		c.errorf(n, "credentials in a URL are not allowed; store user:password in a secret, and set proxy_auth to the secret's name")
	case err != nil || u.Scheme != "http" || u.Hostname() == "" || !hasValidPort(u) ||
		strings.ContainsAny(source, "?#$") || u.Path != "" && u.Path != "/":
		c.errorf(n, "must be a literal URL of the form http://HOST:PORT")
	default:
		return formatOrigin(u.Scheme, u.Host)
	}
	return ""
}

// formatOrigin returns the normalized scheme://host:port, so that origins can be compared as
// strings.
func formatOrigin(scheme, host string) string {
	u := url.URL{Host: strings.ToLower(host)}
	if u.Port() == "" {
		u.Host += map[string]string{"http": ":80", "https": ":443"}[scheme]
	}
	return scheme + "://" + u.Host
}

func (r *request) origin() string { return formatOrigin(r.scheme, r.host) }

// secretNameStylePattern matches names such as API_KEY, which is how secrets are conventionally
// named.
var secretNameStylePattern = regexp.MustCompile(`^[A-Z][A-Z0-9_]*$`)

// parseSecretName parses a setting that refers to a declared secret, and returns the secret's name.
// If `check` is not nil, [Contract.CheckSecrets] later calls it with the secret's value. Error
// messages never quote the setting's text, because the author may have pasted in a credential
// instead of a name (invariant O8).
func (c *compiler) parseSecretName(n *node, l *exprCompiler, check secretCheck) string {
	name := c.parseStringValue(n)
	if name == "" {
		return ""
	}
	if !slices.Contains(l.secrets, name) {
		next := "add the name to \"secrets\", and put the value in a file or an environment variable with that name"
		if strings.Contains(name, "${") {
			next = "write only the secret's name, without the surrounding ${secret.…}"
		}
		c.errorf(n, "must be the name of a secret that is listed in \"secrets\": %s", next)
		return ""
	}
	if check != nil {
		c.secretUses = append(c.secretUses, secretUse{name, Fault{Line: n.line, Column: n.column, Key: n.key}, check})
	}
	return name
}
