package web

import (
	"context"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Config is where a server listens.
type Config struct {
	Listen    string // HOST:PORT
	AnyPort   bool   // another port will do if this one is taken
	TokenFile string // with the token for who is not on this machine; made if it is missing
	TLS       *tls.Config
	Logger    *slog.Logger
}

// Server answers on one address.
type Server struct {
	url   string
	token string
	mux   *http.ServeMux
	http  *http.Server
	ended chan struct{}
}

// Start listens. What [Server.Handle] adds later is served from then on.
func Start(c Config) (*Server, error) {
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return nil, fmt.Errorf("the address of health and metrics: %w", err)
	}
	l, err := net.Listen("tcp", c.Listen)
	if err != nil && c.AnyPort {
		l, err = net.Listen("tcp", net.JoinHostPort(host, "0"))
	}
	if err != nil {
		return nil, fmt.Errorf("listen for health and metrics: %w", err)
	}
	s := &Server{mux: http.NewServeMux(), ended: make(chan struct{})}
	s.token, err = home.Token(c.TokenFile)
	if err != nil && s.token == "" {
		return nil, errors.Join(fmt.Errorf("the token for metrics: %w", err), l.Close())
	}
	if err != nil { // where nobody may write: nobody elsewhere has a token
		c.Logger.Warn("no token for metrics can be written: only this machine can read them", "error", err)
	}
	scheme := "http"
	if c.TLS != nil {
		l, scheme = tls.NewListener(l, c.TLS), "https"
	}
	s.url = scheme + "://" + shown(host, l.Addr().(*net.TCPAddr))
	s.http = &http.Server{Handler: s.mux, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(c.Logger.Handler(), slog.LevelDebug)}
	go func() { defer close(s.ended); _ = s.http.Serve(l) }()
	return s, nil
}

// shown is an address that a program of this machine can use.
func shown(host string, at *net.TCPAddr) string {
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, fmt.Sprint(at.Port))
}

// URL is where the server is reached from this machine.
func (s *Server) URL() string { return s.url }

// Handle serves a pattern of [http.ServeMux].
func (s *Server) Handle(pattern string, h http.Handler) { s.mux.Handle(pattern, h) }

// Trusted reports whether a request may see more than whether all is well: it is one of this
// machine, or has the token.
func (s *Server) Trusted(r *http.Request) bool {
	given, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	shown := events.WithoutMark([]byte(given)) // of a copy of the file
	return ok && subtle.ConstantTimeCompare(shown, []byte(s.token)) == 1 || !ok && local(r)
}

// local reports whether a program of this machine asks for itself, by a name that no other
// site can have.
func local(r *http.Request) bool {
	from, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil || proxied(r) {
		return false
	}
	host := r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return loopback(from) && (host == "localhost" || loopback(host))
}

// proxied reports whether a proxy has passed a request on: it says so, or speaks HTTP 1.0, as nginx
// does where its owner has set nothing, and programs of this machine do not.
func proxied(r *http.Request) bool {
	if !r.ProtoAtLeast(1, 1) {
		return true
	}
	for name := range r.Header {
		if name == "Via" || name == "Forwarded" || name == "X-Real-Ip" || strings.HasPrefix(name, "X-Forwarded-") {
			return true
		}
	}
	return false
}

func loopback(host string) bool {
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return ip != nil && ip.IsLoopback()
}

// Only serves who is trusted, and tells others how to be.
func (s *Server) Only(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.Trusted(r) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "from another machine this needs the bearer token in keys/metrics.token of the node's data directory", http.StatusUnauthorized)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// OnStop has f called when the server begins to stop: it waits for all that is being answered.
func (s *Server) OnStop(f func()) { s.http.RegisterOnShutdown(f) }

// Stop ends what is served; what takes longer than ctx is cut off.
func (s *Server) Stop(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = s.http.Close()
	}
	<-s.ended
	return err
}
