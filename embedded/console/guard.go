package console

import (
	"net"
	"net/http"
	"slices"
	"strings"
)

// pagePolicy lets a page load what the console serves, and nothing that stands in the page itself.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// guard serves only who names the console as the console, and changes nothing for a page of another
// site: a name that somebody has pointed at this machine is not ours.
func (s *Console) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", pagePolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if why, status := s.refuses(r); why != "" {
			http.Error(w, why, status)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// refuses says why a request is not served, and with which status; nothing if it is.
func (s *Console) refuses(r *http.Request) (why string, status int) {
	changes := r.Method != http.MethodGet && r.Method != http.MethodHead
	switch here := s.origin(r); {
	case !s.ours(r.Host):
		return "this console is not known by that name: open it as localhost, or as its certificate names it; if a proxy leads here, name its address as console.url in effectd.yaml", http.StatusMisdirectedRequest
	case !changes || s.asked(r):
		return "", 0
	case s.public != "" && s.public == r.Header.Get("Origin") && s.public != here:
		return "the proxy in front of this console asks it by another name than the browser has asked, and nothing was changed: have it pass on the header Host, in nginx by proxy_set_header Host $http_host", http.StatusForbidden
	default:
		return "this request does not come from a page of " + here + ", and changes nothing: open that, or the link of effectd console, in a browser", http.StatusForbidden
	}
}

// ours reports whether a host is a name of the console. Its port may be another one, of a tunnel.
func (s *Console) ours(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.ToLower(strings.Trim(host, "[]"))
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback() || slices.Contains(s.hosts, host)
}

// asked reports whether a change was asked for by a page of the console: a browser says where a
// POST comes from. The requests for a link are the other way round, and come from no browser.
func (s *Console) asked(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if signsForLink(r) {
		return origin == "" && r.Header.Get("Sec-Fetch-Site") == ""
	}
	return origin == s.origin(r)
}

// signsForLink reports a request of `effectd console`, which is no browser.
func signsForLink(r *http.Request) bool {
	return r.URL.Path == challengePath || r.URL.Path == linkPath
}
