package console

import (
	"net"
	"net/http"
	"net/url"
	"strings"
)

// origin is what the browser that asks calls the console. Where a proxy ends TLS for the public
// name, only the owner's word says that it is https.
func (s *Console) origin(r *http.Request) string {
	if _, host, _ := strings.Cut(s.public, "://"); host != "" && strings.EqualFold(r.Host, host) {
		return s.public
	}
	if r.TLS != nil {
		return "https://" + r.Host
	}
	return "http://" + r.Host
}

// cookieOf is the name of the session's cookie. Browsers send the cookies of a host to all its
// ports, so two nodes of one machine have each their own.
func (s *Console) cookieOf(r *http.Request) string {
	name := "effectd"
	if _, port, err := net.SplitHostPort(r.Host); err == nil {
		name += "-" + port
	}
	if s.encrypted(r) {
		return "__Host-" + name
	}
	return name
}

// encrypted reports whether the browser that asks came by TLS.
func (s *Console) encrypted(r *http.Request) bool {
	return strings.HasPrefix(s.origin(r), "https://")
}

// nameOf is the host of an origin: the RP ID of the passkeys that sign there.
func nameOf(origin string) string {
	at, err := url.Parse(origin)
	if err != nil {
		return ""
	}
	return strings.ToLower(at.Hostname())
}
