package web

import (
	"cmp"
	"context"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
)

// Config configures a [Server].
type Config struct {
	Purpose   string // describes the listener in errors; defaults to "health and metrics"
	Listen    string // HOST:PORT
	AnyPort   bool   // fall back to a free port if the port is in use
	TokenFile string // file that holds the bearer token; created if missing
	TLS       *tls.Config
	Logger    *slog.Logger
}

// A Server serves HTTP on one address.
type Server struct {
	url   string
	token string
	mux   *http.ServeMux
	http  *http.Server
	ended chan struct{}
}

// Start starts listening. Handlers can be added afterwards with [Server.Handle].
func Start(c Config) (*Server, error) {
	purpose := cmp.Or(c.Purpose, "health and metrics")
	host, _, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return nil, fmt.Errorf("invalid listen address for %s: %w", purpose, err)
	}
	l, err := net.Listen("tcp", c.Listen)
	if err != nil && c.AnyPort {
		l, err = net.Listen("tcp", net.JoinHostPort(host, "0"))
	}
	if err != nil {
		return nil, fmt.Errorf("listen for %s: %w", purpose, err)
	}
	s := &Server{mux: http.NewServeMux(), ended: make(chan struct{})}
	// Version 0.3.0 and earlier could leave an empty file behind after a power failure.
	if info, err := os.Stat(c.TokenFile); err == nil && info.Mode().IsRegular() && info.Size() == 0 {
		_ = os.Remove(c.TokenFile) // if the file stays, Token reports it
	}
	s.token, err = home.Token(c.TokenFile)
	if err != nil && s.token == "" {
		return nil, errors.Join(fmt.Errorf("load metrics token: %w", err), l.Close())
	}
	if err != nil { // the directory is read-only, so no client can have the token
		c.Logger.Warn("cannot write the metrics token file; nobody can read the metrics until the node restarts", "error", err)
	}
	scheme := "http"
	if c.TLS != nil {
		l, scheme = tls.NewListener(l, c.TLS), "https"
	}
	s.url = scheme + "://" + localAddress(host, l.Addr().(*net.TCPAddr))
	// ReadTimeout also applies to request bodies that no handler reads. It does not limit the
	// duration of a response.
	s.http = &http.Server{Handler: s.mux, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(c.Logger.Handler(), slog.LevelDebug)}
	go func() { defer close(s.ended); _ = s.http.Serve(l) }()
	return s, nil
}

// localAddress returns an address at which local clients can reach the listener.
func localAddress(host string, at *net.TCPAddr) string {
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, fmt.Sprint(at.Port))
}

// URL returns the server's URL for local clients.
func (s *Server) URL() string { return s.url }

// Handle registers h for an [http.ServeMux] pattern.
func (s *Server) Handle(pattern string, h http.Handler) { s.mux.Handle(pattern, h) }

func (s *Server) hasToken(r *http.Request) bool {
	given, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	// Strip any byte-order mark, because a copy of the token file may start with one.
	shown := events.WithoutMark([]byte(given))
	return ok && subtle.ConstantTimeCompare(shown, []byte(s.token)) == 1
}

// OnlyWithToken wraps h so that a request without the bearer token gets a 401 response.
func (s *Server) OnlyWithToken(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !s.hasToken(r) {
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, "the request must include the bearer token from keys/metrics.token in the node's data directory", http.StatusUnauthorized)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// OnStop registers f to run when shutdown begins. Use it to end long-lived responses, because
// shutdown waits for them.
func (s *Server) OnStop(f func()) { s.http.RegisterOnShutdown(f) }

// Stop shuts the server down gracefully, and closes the remaining connections when ctx is done.
func (s *Server) Stop(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = s.http.Close()
	}
	<-s.ended
	return err
}
