package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/wire"
)

const testToken = "effectd.main.producer.SECRET"

func openMockAPI(t *testing.T, cfg Config, h http.HandlerFunc) *Client {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	cfg.APIURL = server.URL
	c, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func respondJSON(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func writeRawAndClose(written string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		conn, _, _ := http.NewResponseController(w).Hijack()
		io.WriteString(conn, written)
		conn.Close()
	}
}

// The client sends each request only once (invariant C2), even on a reused connection, where
// net/http would retry an idempotent request. Unless the response comes from the ledger itself, the
// client does not draw any conclusion about the outcome.
func TestHTTPRequestIsSentOnlyOnce(t *testing.T) {
	const ok = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n"
	for name, c := range map[string]struct {
		respond http.HandlerFunc
		want    error
	}{
		"closed":             {writeRawAndClose(""), ErrNoAnswer},
		"truncated":          {writeRawAndClose(ok + "Content-Length: 9\r\n\r\n{}"), ErrNoAnswer},
		"truncated, no size": {writeRawAndClose(ok + "\r\n{"), ErrNoAnswer},
		"redirect":           {http.RedirectHandler("/elsewhere", http.StatusTemporaryRedirect).ServeHTTP, ErrNoAnswer},
		"proxy's error":      {respondJSON(503, `{"error":{"code":"upstream_timeout","message":"m"}}`), ErrNoAnswer},
		"proxy's sign-in":    {func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") }, ErrNoAnswer},
		"another request's":  {writeRawAndClose(ok + "Effectd-Request-Id: other\r\nContent-Length: 2\r\n\r\n{}"), ErrNoAnswer},
		"rejected token":     {respondJSON(401, `{"error":{"code":"unauthenticated","message":"m"}}`), ErrDenied},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int64
			l := openMockAPI(t, Config{Token: testToken}, func(w http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				if requests.Add(1) == 1 {
					respondJSON(200, "{}")(w, r)
					return
				}
				c.respond(w, r)
			})
			if _, err := l.Status(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, err := l.Submit(t.Context(), wire.SubmitRequest{}); !errors.Is(err, c.want) || requests.Load() != 2 {
				t.Errorf("after %d requests: %v", requests.Load(), err)
			}
		})
	}
}

// If the client cannot connect, it returns ErrUnreachable rather than ErrNoAnswer, because the
// request cannot have been processed.
func TestHTTPConnectFailureReturnsErrUnreachable(t *testing.T) {
	l, err := Open(t.Context(), Config{Token: testToken, APIURL: fmt.Sprint("http://127.0.0.1:", porttest.Free(t))})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := l.Status(t.Context()); !errors.Is(err, ErrUnreachable) || errors.Is(err, ErrNoAnswer) {
		t.Error(err)
	}
	if _, err := l.Queue(t.Context(), wire.SubmitRequest{}); !errors.Is(err, ErrNeedsNATS) {
		t.Error(err)
	}
	if err := l.Serve(t.Context(), "charge", nil); !errors.Is(err, ErrNeedsNATS) {
		t.Error(err)
	}
}

// If the token is rejected when Do resends a request, Do must still report that the first request
// may have been processed (invariant C3).
func TestHTTPTokenRevokedDuringDo(t *testing.T) {
	for _, first := range []http.HandlerFunc{writeRawAndClose(""), respondJSON(401, `{"error":{"code":"token_invalidated","message":"m"}}`)} {
		var requests atomic.Int64
		l := openMockAPI(t, Config{Token: testToken}, func(w http.ResponseWriter, r *http.Request) {
			if requests.Add(1) == 1 {
				first(w, r)
				return
			}
			respondJSON(401, `{"error":{"code":"unauthenticated","message":"m"}}`)(w, r)
		})
		request := Request{Task: "t", Run: "r", Step: "s", Operation: "charge", Payload: 1}
		if _, err := l.Do(t.Context(), request); !errors.Is(err, ErrNoAnswer) {
			t.Errorf("the call during the revocation: %v", err)
		}
		if _, err := l.Do(t.Context(), request); !errors.Is(err, ErrDenied) || errors.Is(err, ErrNoAnswer) {
			t.Errorf("the next call: %v", err)
		}
	}
}

// The client picks up a new token from the token file, unless the new token belongs to a different
// user.
func TestHTTPTokenFileIsReread(t *testing.T) {
	file, sent := filepath.Join(t.TempDir(), "token"), make(chan string, 1)
	os.WriteFile(file, []byte(testToken+"\r\n"), 0o600)
	l := openMockAPI(t, Config{TokenFile: file}, func(w http.ResponseWriter, r *http.Request) {
		sent <- r.Header.Get("Authorization")
		respondJSON(200, "{}")(w, r)
	})
	for written, want := range map[string]string{testToken + "2": testToken + "2", "effectd.main.operator.X": testToken, "": testToken} {
		os.WriteFile(file, []byte(written), 0o600)
		if _, err := l.Status(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := <-sent; got != "Bearer "+want {
			t.Errorf("with %q in the file: %s", written, got)
		}
	}
}

func TestHTTPRequestFollowsCurrentAPIURL(t *testing.T) {
	moved := httptest.NewServer(respondJSON(http.StatusOK, `{"task_id":"moved"}`))
	defer moved.Close()
	var stopped error
	c := openMockAPI(t, Config{Token: testToken, CurrentAPIURL: func() (string, error) { return moved.URL, stopped }}, func(http.ResponseWriter, *http.Request) {
		t.Error("a request went to the old address")
	})
	if task, err := c.TaskGet(t.Context(), wire.TaskGetRequest{TaskID: "moved"}); err != nil || task.TaskID != "moved" {
		t.Errorf("task = %q, %v; want the reply from the new address", task.TaskID, err)
	}
	stopped = errors.New("no node")
	if _, err := c.TaskGet(t.Context(), wire.TaskGetRequest{TaskID: "moved"}); !errors.Is(err, ErrUnreachable) {
		t.Errorf("error without a node = %v, want %v", err, ErrUnreachable)
	}
}
