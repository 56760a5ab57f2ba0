package console

import (
	"net"
	"net/http"
	"slices"
	"strings"
)

// contentSecurityPolicy is the value of the Content-Security-Policy header. It allows only
// resources that the console itself serves, and forbids inline scripts and styles.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// withSecurityChecks is middleware that sets the security headers. It rejects requests for unknown
// host names, which prevents DNS rebinding. It also rejects cross-site requests that would change
// state.
func (c *Console) withSecurityChecks(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if why, status := c.checkRequest(r); why != "" {
			http.Error(w, why, status)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// checkRequest decides whether r must be rejected, and if so returns the reason and the HTTP
// status. If r is acceptable, the reason is empty.
func (c *Console) checkRequest(r *http.Request) (why string, status int) {
	changes := r.Method != http.MethodGet && r.Method != http.MethodHead
	switch here := c.origin(r); {
	case !c.isOwnHost(r.Host):
		return "the console does not recognize this host name; use localhost or a host name listed in the console's " +
			"certificate. If the console is behind a proxy, set console.url in effectd.yaml to the proxy's URL", http.StatusMisdirectedRequest
	case !changes || c.hasValidOrigin(r):
		return "", 0
	case c.public != "" && c.public == r.Header.Get("Origin") && c.public != here:
		return "nothing was changed, because the proxy in front of this console rewrote the Host header; configure the proxy to " +
			"forward the original header (nginx: proxy_set_header Host $http_host)", http.StatusForbidden
	default:
		return "nothing was changed, because this request did not come from a page on " + here + "; open that URL in a browser, or use the link printed by \"effectd console\"", http.StatusForbidden
	}
}

// isOwnHost reports whether host is one of the console's names. It ignores the port, which a tunnel
// may change.
func (c *Console) isOwnHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.ToLower(strings.Trim(host, "[]"))
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback() || slices.Contains(c.hosts, host)
}

// hasValidOrigin reports whether a POST request came from a console page, according to the
// browser's Origin header. Requests of effectd's commands are an exception: they are valid only if
// they did not come from a browser.
func (c *Console) hasValidOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if isCommandRequest(r) {
		return origin == "" && r.Header.Get("Sec-Fetch-Site") == ""
	}
	return origin == c.origin(r)
}

// isCommandRequest reports whether r targets an endpoint that only effectd's commands use.
func isCommandRequest(r *http.Request) bool {
	return r.URL.Path == challengePath || r.URL.Path == linkPath || r.URL.Path == presencePath
}
