package mcpcall

import (
	"context"
	"encoding/json/v2"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events/base/wait"
)

// newHTTPTestCase returns a test that calls a tool on an HTTP server. The `reply` callback writes
// the server's response to tools/call.
func newHTTPTestCase(reply func(w http.ResponseWriter, r *http.Request, response string)) func(*testing.T) string {
	return func(t *testing.T) string {
		f := newFixture(t)
		log, _ := os.Create(f.journal)
		defer log.Close()
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var m receivedRequest
			json.UnmarshalRead(r.Body, &m)
			if fmt.Fprintln(log, m.Method); m.Method == "tools/call" {
				reply(w, r, buildResponse(m))
			} else {
				fmt.Fprint(w, buildResponse(m))
			}
		}))
		defer server.Close()
		f.useURL(server.URL)
		return f.stopAndCheckOutcome(f.call("any"))
	}
}

func TestDocumentedOutcomes(t *testing.T) {
	overStdio := func(tool string) func(*testing.T) string {
		return func(t *testing.T) string {
			f := newFixture(t)
			return f.stopAndCheckOutcome(f.call(tool))
		}
	}
	stream := func(w http.ResponseWriter, text string) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "id: 1\r\nretry: 1\r\ndata:\r\n\r\n"+text)
		w.(http.Flusher).Flush()
	}
	prooftest.Check(t, "mcp", map[string]func(*testing.T) string{
		"the server does not start, or fails the handshake": func(t *testing.T) string {
			f := newFixture(t)
			f.server.Env = append(f.server.Env, "MCP_BROKEN=1")
			if _, err := f.Open(t.Context(), f.server, distantDeadline()); err == nil || !strings.Contains(err.Error(), "initialize") {
				t.Fatalf("Open = %v, want an error about initialize", err)
			}
			return f.stopAndCheckOutcome(newNotSentAnswer(""))
		},
		"the server exits before the call": func(t *testing.T) string {
			f := newFixture(t)
			s := f.openSession()
			s.link.process.killGroup()
			<-s.link.process.exited
			a := s.Call(t.Context(), Tool{Name: "any"}, []byte(`{}`), distantDeadline())
			s.Close()
			return f.stopAndCheckOutcome(a)
		},
		"the deadline passes before the first byte": func(t *testing.T) string {
			f := newFixture(t)
			s := f.openSession()
			a := s.Call(t.Context(), Tool{Name: "any"}, []byte(`{}`), time.Now())
			s.Close()
			return f.stopAndCheckOutcome(a)
		},
		"no response by the deadline": func(t *testing.T) string {
			f := newFixture(t)
			s := f.openSession()
			ctx := prooftest.ExpireWhen(t, func() bool { return f.countJournalLines("tools/call") > 0 })
			a := s.Call(ctx, Tool{Name: "hang"}, []byte(`{}`), distantDeadline())
			s.Close()
			return f.stopAndCheckOutcome(a)
		},
		"the node stops during the call": func(t *testing.T) string {
			f := newFixture(t)
			s := f.openSession()
			ctx, cancel := context.WithCancelCause(t.Context())
			go func() {
				for f.countJournalLines("tools/call") == 0 && wait.For(ctx, time.Millisecond) {
				}
				cancel(errShutdown)
			}()
			a := s.Call(ctx, Tool{Name: "hang"}, []byte(`{}`), distantDeadline())
			s.Close()
			return f.stopAndCheckOutcome(a)
		},
		"a result":                         overStdio("any"),
		"a result with `isError`":          overStdio("is-error"),
		"the server exits during the call": overStdio("exit"),
		"a JSON-RPC error":                 overStdio("rpc-error"),
		"the server requests more input":   overStdio("input-required"),
		"the server returns a task":        overStdio("task"),
		"the result is malformed":          overStdio("malformed"),
		"a message exceeds 16 MiB":         overStdio("huge"),
		"an HTTP error or a redirect": newHTTPTestCase(func(w http.ResponseWriter, r *http.Request, _ string) {
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		}),
		"the HTTP connection closes without a response": newHTTPTestCase(func(http.ResponseWriter, *http.Request, string) { panic(http.ErrAbortHandler) }),
		"the event stream ends without a response": newHTTPTestCase(func(w http.ResponseWriter, _ *http.Request, response string) {
			stream(w, "data: "+response+"\r\n") // omit the blank line that would end the event
		}),
		"the event stream stays open after the result": newHTTPTestCase(func(w http.ResponseWriter, r *http.Request, response string) {
			stream(w, `data: {"id":99,"result":{"isError":"yes"}}`+"\n\ndata: "+strings.Replace(response, ",", ",\r\ndata: ", 1)+"\r\n\r\n")
			<-r.Context().Done()
		}),
	})
}
