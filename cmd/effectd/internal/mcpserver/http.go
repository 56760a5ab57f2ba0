package mcpserver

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

// Path is the URL path of the MCP endpoint.
const Path = "/mcp"

// firstStatelessVersion is the first protocol revision without sessions.
const firstStatelessVersion = "2026-07-28"

// sessionTimeout is how long a session may be idle before it is dropped. The client then starts a
// new session.
const sessionTimeout = 24 * time.Hour

// HTTP returns a handler that serves the tools over streamable HTTP at [Path], for all protocol
// revisions. The Host header, and the Origin header if present, must match one of the given hosts,
// so that a remote web page cannot reach the server through a local browser. If a token is given,
// requests must present it as a bearer token.
func (s *Server) HTTP(token string, hosts ...string) http.Handler {
	serve := func(*http.Request) *sdk.Server { return s.mcp }
	// Disable the SDK's check of the Host header, because the handler below performs its own.
	options := sdk.StreamableHTTPOptions{Logger: s.sdkLogger, SessionTimeout: sessionTimeout, DisableLocalhostProtection: true,
		MaxRequestBodyBytes: maxMessageBytes}
	sessions := sdk.NewStreamableHTTPHandler(serve, &options)
	options.Stateless = true
	requests := sdk.NewStreamableHTTPHandler(serve, &options)
	routes := http.NewServeMux()
	routes.HandleFunc(Path, func(w http.ResponseWriter, r *http.Request) {
		switch version := r.Header.Get("Mcp-Protocol-Version"); {
		case !isAllowedHost(r.Host, hosts):
			http.Error(w, "The Host header does not match any of this server's host names.", http.StatusForbidden)
		case !isAllowedOrigin(r.Header.Values("Origin"), hosts):
			http.Error(w, "Cross-origin requests are not allowed.", http.StatusForbidden)
		case !isAuthorized(r.Header.Get("Authorization"), token):
			w.Header().Set("WWW-Authenticate", `Bearer realm="effectd"`)
			http.Error(w, "The token is missing or invalid. Send this server's token in an \"Authorization: Bearer TOKEN\" header.", http.StatusUnauthorized)
		case r.ContentLength > maxMessageBytes:
			http.Error(w, tooLargeMessage, http.StatusRequestEntityTooLarge)
		case version >= firstStatelessVersion:
			requests.ServeHTTP(w, r)
		default:
			sessions.ServeHTTP(w, r)
		}
	})
	return routes
}

// isAllowedHost reports whether host, ignoring any port, is in hosts.
func isAllowedHost(host string, hosts []string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	return slices.Contains(hosts, strings.ToLower(strings.Trim(host, "[]")))
}

// isAllowedOrigin reports whether all Origin headers, if any, refer to allowed hosts.
func isAllowedOrigin(origins, hosts []string) bool {
	return !slices.ContainsFunc(origins, func(origin string) bool {
		page, err := url.Parse(origin)
		return err != nil || page.Host == "" || !isAllowedHost(page.Host, hosts)
	})
}

// isAuthorized reports whether the Authorization header contains the expected bearer token. The
// comparison takes constant time. If the expected token is empty, every request is authorized.
func isAuthorized(authorization, token string) bool {
	scheme, shown, _ := strings.Cut(authorization, " ")
	return token == "" || strings.EqualFold(scheme, "Bearer") && subtle.ConstantTimeCompare(events.WithoutMark([]byte(strings.TrimLeft(shown, " "))), []byte(token)) == 1
}
