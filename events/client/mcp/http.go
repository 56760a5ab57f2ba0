package mcp

import (
	"crypto/subtle"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
)

// Path is where the server is served by HTTP.
const Path = "/mcp"

// stateless is the first revision of the protocol without sessions.
const stateless = "2026-07-28"

// idle is how long a session may ask for nothing before it is forgotten; its client begins another one.
const idle = 24 * time.Hour

// HTTP serves the tools by streamable HTTP at [Path], in every revision of the protocol. Only requests are served
// whose Host is one of hosts, and whose Origin, if they have one, is a page of such a host: a web page elsewhere cannot
// use a browser on this machine. They show the bearer token, unless that is empty.
func (s *Server) HTTP(token string, hosts ...string) http.Handler {
	serve := func(*http.Request) *sdk.Server { return s.mcp }
	options := sdk.StreamableHTTPOptions{Logger: s.protocol, SessionTimeout: idle, DisableLocalhostProtection: true} // Host is checked below
	sessions := sdk.NewStreamableHTTPHandler(serve, &options)
	options.Stateless = true
	requests := sdk.NewStreamableHTTPHandler(serve, &options)
	routes := http.NewServeMux()
	routes.HandleFunc(Path, func(w http.ResponseWriter, r *http.Request) {
		switch version := r.Header.Get("Mcp-Protocol-Version"); {
		case !known(r.Host, hosts):
			http.Error(w, "This server is not known by the name in Host.", http.StatusForbidden)
		case !ownPage(r.Header.Values("Origin"), hosts):
			http.Error(w, "A page of another origin may not use this server.", http.StatusForbidden)
		case !shows(r.Header.Get("Authorization"), token):
			w.Header().Set("WWW-Authenticate", `Bearer realm="effectd"`)
			http.Error(w, "Show the token of this server: Authorization: Bearer TOKEN", http.StatusUnauthorized)
		case version >= stateless:
			requests.ServeHTTP(w, r)
		default:
			sessions.ServeHTTP(w, r)
		}
	})
	return routes
}

// known reports whether a host, with or without a port, is one of hosts.
func known(host string, hosts []string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return slices.Contains(hosts, strings.ToLower(strings.Trim(host, "[]")))
}

// ownPage reports whether a request comes from no web page, or from one of hosts.
func ownPage(origins, hosts []string) bool {
	return !slices.ContainsFunc(origins, func(origin string) bool {
		page, err := url.Parse(origin)
		return err != nil || page.Host == "" || !known(page.Host, hosts)
	})
}

// shows compares in a time that tells nothing of the token.
func shows(authorization, token string) bool {
	scheme, shown, _ := strings.Cut(authorization, " ")
	return token == "" || strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(events.WithoutMark([]byte(strings.TrimLeft(shown, " "))), []byte(token)) == 1
}
