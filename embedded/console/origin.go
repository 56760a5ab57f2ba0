package console

import (
	"net"
	"net/http"
	"net/url"
	"strings"
)

// origin returns the console's origin as the browser sees it. For requests to the public host name,
// it returns the configured URL, because a proxy may have terminated TLS and the request itself
// would then not show that the scheme is https.
func (c *Console) origin(r *http.Request) string {
	if _, host, _ := strings.Cut(c.public, "://"); host != "" && strings.EqualFold(r.Host, host) {
		return c.public
	}
	if r.TLS != nil {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}

// cookieName returns the name of the session cookie. Browsers share cookies across all ports of a
// host, so the name includes the port to prevent two nodes on the same machine from overwriting
// each other's cookies.
func (c *Console) cookieName(r *http.Request) string {
	name := "effectd"
	if _, port, err := net.SplitHostPort(r.Host); err == nil {
		name += "-" + port
	}
	if c.isHTTPS(r) {
		return "__Host-" + name
	}
	return name
}

// isHTTPS reports whether the browser connected over TLS.
func (c *Console) isHTTPS(r *http.Request) bool {
	return strings.HasPrefix(c.origin(r), "https://")
}

// originHostname returns an origin's host name, which is also the WebAuthn relying party ID for
// passkeys on that origin.
func originHostname(origin string) string {
	at, err := url.Parse(origin)
	if err != nil {
		return ""
	}
	return strings.ToLower(at.Hostname())
}
