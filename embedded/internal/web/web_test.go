package web

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func startWebServer(t *testing.T, c Config) *Server {
	t.Helper()
	c.Logger = slog.New(slog.DiscardHandler)
	s, err := Start(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Stop(context.WithoutCancel(t.Context())) })
	return s
}

// httpGet sends a GET request. The headers are alternating names and values, and may include Host.
func httpGet(t *testing.T, url string, headers ...string) (status int, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	return answer.StatusCode, strings.TrimSpace(string(text))
}

// Anyone can see whether the node is healthy, but only clients with the token can
// see the metrics and the reasons why it is not ready (invariant W2).
func TestOnlyTrustedClientsSeeDetails(t *testing.T) {
	file := filepath.Join(t.TempDir(), "metrics.token")
	s := startWebServer(t, Config{Listen: "127.0.0.1:0", TokenFile: file})
	var lacking []string
	s.Health(func() []string { return lacking })
	s.Handle("GET /metrics", s.OnlyWithToken(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "numbers") })))
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("others can read the token: %v, %v", info.Mode(), err)
	}
	bearer := "Bearer " + strings.TrimSpace(string(text))
	port := s.URL()[strings.LastIndexByte(s.URL(), ':'):]
	for _, c := range []struct {
		who     string
		headers []string
		trusted bool
	}{
		{"this machine", nil, false},
		{"this machine by name", []string{"Host", "localhost" + port}, false},
		{"a page of another site", []string{"Host", "evil.example" + port}, false},
		{"proxied, with X-Forwarded-For", []string{"X-Forwarded-For", "203.0.113.7"}, false},
		{"proxied, with Via", []string{"Via", "1.1 cache"}, false},
		{"proxied, with X-Real-IP", []string{"X-Real-IP", "203.0.113.7"}, false},
		{"proxied, with X-Forwarded-Host", []string{"X-Forwarded-Host", "effectd.example"}, false},
		{"wrong token", []string{"Authorization", "Bearer guess"}, false},
		{"empty token", []string{"Authorization", "Bearer "}, false},
		{"this machine with the token", []string{"Authorization", bearer}, true},
		{"a scraper with the token", []string{"Authorization", bearer, "X-Forwarded-For", "203.0.113.7"}, true},
	} {
		lacking = nil
		if status, body := httpGet(t, s.URL()+"/readyz", c.headers...); status != 200 || body != "ok" {
			t.Errorf("%s: %d %s", c.who, status, body)
		}
		lacking = []string{"the clock stepped"}
		if status, body := httpGet(t, s.URL()+"/livez", c.headers...); status != 200 || body != "ok" {
			t.Errorf("%s: %d %s", c.who, status, body)
		}
		want := map[bool]string{true: "the clock stepped", false: "not ready"}[c.trusted]
		if status, body := httpGet(t, s.URL()+"/readyz", c.headers...); status != 503 || body != want {
			t.Errorf("%s: %d %s", c.who, status, body)
		}
		if status, body := httpGet(t, s.URL()+"/metrics", c.headers...); (status == 200 && body == "numbers") != c.trusted || !c.trusted && status != 401 {
			t.Errorf("%s: %d %s", c.who, status, body)
		}
	}
}

// If the port is in use, the server falls back to another port only if `AnyPort` is set.
func TestServerFallsBackToFreePortOnlyIfAllowed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c := Config{Listen: l.Addr().String(), TokenFile: filepath.Join(t.TempDir(), "token"), Logger: slog.New(slog.DiscardHandler)}
	if _, err := Start(c); err == nil || !strings.Contains(err.Error(), "address already in use") {
		t.Errorf("%v", err)
	}
	c.AnyPort = true
	if s := startWebServer(t, c); strings.HasSuffix(s.URL(), c.Listen) {
		t.Errorf("listening on the occupied port: %s", s.URL())
	}
}

// A short token is rejected.
func TestShortTokenIsRejected(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("secret\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Start(Config{Listen: "127.0.0.1:0", TokenFile: file, Logger: slog.New(slog.DiscardHandler)})
	if err == nil || !strings.Contains(err.Error(), "at least 16 characters") || strings.Contains(err.Error(), "secret") {
		t.Errorf("%v", err)
	}
}
