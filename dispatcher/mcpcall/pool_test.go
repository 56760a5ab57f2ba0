package mcpcall

import (
	"context"
	"encoding/json/jsontext"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// Concurrent calls share a single server process (invariants P5 and P6).
func TestConcurrentCallsShareOneServer(t *testing.T) {
	f := newFixture(t)
	var calls sync.WaitGroup
	for n := range 20 {
		calls.Go(func() {
			s, err := f.Open(t.Context(), f.server, distantDeadline())
			if err != nil {
				t.Error(err)
				return
			}
			defer s.Close()
			a := s.Call(t.Context(), s.Tools[1], fmt.Appendf(nil, `{"n":%d}`, n), distantDeadline())
			if want := fmt.Sprintf(`"n":%d}`, n); !strings.HasSuffix(string(a.Body), want) || a.Status != 0 {
				t.Errorf("call %d got %s: %s", n, a.Body, a.Detail)
			}
		})
	}
	calls.Wait()
	if starts, lists, sent := f.countJournalLines("start"), f.countJournalLines("tools/list"), f.countJournalLines("tools/call"); starts != 1 || lists != 40 || sent != 20 {
		t.Errorf("%d starts, %d pages of tools, %d calls", starts, lists, sent)
	}
}

// The pool replaces a server that has exited or is otherwise unusable, and does not resend any
// calls (invariants P1 and P6).
func TestUnusableServerIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.call("exit")
	if a := f.call("is-error"); a.Status != 1 || a.Sent != Answered || f.countJournalLines("start") != 2 || f.countJournalLines("tools/call") != 2 {
		t.Errorf("after an exit: %+v, %d starts, %d calls", a, f.countJournalLines("start"), f.countJournalLines("tools/call"))
	}
	old := f.openSession()
	f.server.Credential = "rotated"
	f.call("any")
	if a := old.Call(t.Context(), Tool{Name: "any"}, []byte(`{}`), distantDeadline()); a.Sent != Answered || f.countJournalLines("start") != 3 {
		t.Errorf("an open session during a rotation: %+v, %d starts", a, f.countJournalLines("start"))
	}
	old.Close()
	<-old.link.process.exited
}

// The pool stops a server once newer versions of its operations have switched to a different server
// (invariant P6).
func TestSupersededServerIsStopped(t *testing.T) {
	f := newFixture(t)
	use := func(operation string, version int64, id string) *serverConn {
		f.server.Operation, f.server.Version, f.server.ID = operation, version, id
		s := f.openSession()
		defer s.Close()
		return s.link
	}
	old := use("read", 1, "old")
	use("write", 1, "old")
	use("read", 2, "new")
	if use("write", 1, "old") != old {
		t.Error("a server that another operation uses was replaced")
	}
	current := use("write", 2, "new")
	<-old.process.exited
	if use("write", 1, "old"); use("read", 2, "new") != current {
		t.Error("an earlier version replaced the current server")
	}
}

// A server does not inherit environment variables from this process (invariant P7).
func TestEnvironmentIsNotInherited(t *testing.T) {
	t.Setenv("NODE_SECRET", "hunter2")
	if got := string(newFixture(t).call("environment").Body); strings.Contains(got, "hunter2") || !strings.Contains(got, "MCP_JOURNAL") {
		t.Error(got)
	}
}

func TestSchemaDigestIsCanonical(t *testing.T) {
	// the SHA-256 of {"type":"object"}
	const sum = "a2c799262a3ce3c19ef5cdd983bf3d12b43ab3c426227091b909dcb7054738c0"
	if got := (Tool{InputSchema: jsontext.Value(`{ "type": "\u006fbject" }`)}).SchemaSHA256(); got != sum {
		t.Error(got)
	}
}

// The client works with the official SDK's HTTP server in three situations: with a session, after
// the server has lost the session, and in stateless mode, where there is no `initialize` request.
func TestCallsWorkWithOfficialSDKServer(t *testing.T) {
	for name, options := range map[string]sdk.StreamableHTTPOptions{"sessions": {}, "json": {JSONResponse: true}, "stateless": {Stateless: true}} {
		t.Run(name, func(t *testing.T) {
			var calls atomic.Int32
			var handler atomic.Pointer[sdk.StreamableHTTPHandler]
			restart := func() {
				server := sdk.NewServer(&sdk.Implementation{Name: "test", Version: "1"}, nil)
				server.AddTool(&sdk.Tool{Name: "greet", InputSchema: jsontext.Value(`{"type":"object","properties":{"who":{"type":"string","x-mcp-header":"Who"}}}`)},
					func(context.Context, *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
						calls.Add(1)
						return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: "hello"}}}, nil
					})
				handler.Store(sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, &options))
			}
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if options.Stateless && strings.Contains(string(body), `"initialize"`) {
					http.Error(w, "unsupported protocol version", http.StatusBadRequest)
					return
				}
				r.Body = io.NopCloser(strings.NewReader(string(body)))
				handler.Load().ServeHTTP(w, r)
			}))
			defer server.Close()
			f := newFixture(t)
			f.useURL(server.URL)
			for i := range int32(2) {
				restart()
				s := f.openSession()
				a := s.Call(t.Context(), s.Tools[0], []byte(`{"who":"Zoë"}`), distantDeadline())
				s.Close()
				if a.Sent != Answered || !strings.Contains(string(a.Body), "hello") || calls.Load() != i+1 {
					t.Errorf("%d calls; %s: %s", calls.Load(), a.Detail, a.Body)
				}
			}
		})
	}
}
