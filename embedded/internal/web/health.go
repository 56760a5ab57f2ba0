package web

import (
	"io"
	"net/http"
	"strings"
)

// Health registers the /livez and /readyz handlers. The node is ready if the `problems` callback
// returns an empty list.
func (s *Server) Health(problems func() []string) {
	s.Handle("GET /livez", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { writeLines(w, http.StatusOK, "ok") }))
	s.Handle("GET /readyz", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		current := problems()
		switch {
		case len(current) == 0:
			writeLines(w, http.StatusOK, "ok")
		case s.hasToken(r):
			writeLines(w, http.StatusServiceUnavailable, current...)
		default:
			writeLines(w, http.StatusServiceUnavailable, "not ready")
		}
	}))
}

func writeLines(w http.ResponseWriter, status int, lines ...string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, strings.Join(lines, "\n")+"\n")
}
