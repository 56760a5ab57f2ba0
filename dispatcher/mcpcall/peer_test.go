package mcpcall

import (
	"context"
	"encoding/json/jsontext"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/dispatcher/prooftest"
	"github.com/effectd/effectd/events"
)

// serveTool returns a fixture for an HTTP server of the official SDK that has a single tool.
func serveTool(t *testing.T, options sdk.StreamableHTTPOptions, tool func(context.Context, *sdk.ServerSession) error) (*fixture, *sdk.Server) {
	server := sdk.NewServer(&sdk.Implementation{Name: "test", Version: "1"}, nil)
	server.AddTool(&sdk.Tool{Name: "tool", InputSchema: jsontext.Value(`{"type":"object"}`)},
		func(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
			text := "done"
			if err := tool(ctx, r.Session); err != nil {
				text = err.Error()
			}
			return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: text}}}, nil
		})
	listener := httptest.NewServer(sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, &options))
	t.Cleanup(listener.Close)
	f := newFixture(t)
	f.useURL(listener.URL)
	return f, server
}

// A server's requests get a reply, whichever stream carries them (invariant P7).
func TestRequestsOfHTTPServerAreAnswered(t *testing.T) {
	ping := func(ctx context.Context, s *sdk.ServerSession) error { return s.Ping(ctx, nil) }
	for name, c := range map[string]struct {
		options sdk.StreamableHTTPOptions
		tool    func(context.Context, *sdk.ServerSession) error
		want    string
	}{
		"a ping on the call's stream": {tool: ping, want: "done"},
		"a ping on the server's stream": {want: "done",
			tool: func(_ context.Context, s *sdk.ServerSession) error { return ping(t.Context(), s) }},
		"a ping before a JSON response": {options: sdk.StreamableHTTPOptions{JSONResponse: true}, tool: ping, want: "done"},
		"another request": {want: "Method not found", tool: func(ctx context.Context, s *sdk.ServerSession) error {
			_, err := s.ListRoots(ctx, nil) //nolint:staticcheck // servers of earlier versions send it
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f, _ := serveTool(t, c.options, c.tool)
			for i := range 5 {
				if a := f.call("tool"); a.Sent != Answered || !strings.Contains(string(a.Body), c.want) {
					t.Fatalf("call %d returned %s (%s), want a result with %q", i, a.Body, a.Detail, c.want)
				}
			}
		})
	}
}

// The tool is canceled at the deadline, and the outcome stays unknown (invariant P9).
func TestHTTPCallIsCanceledAtDeadline(t *testing.T) {
	var started atomic.Bool
	canceled := make(chan struct{})
	f, _ := serveTool(t, sdk.StreamableHTTPOptions{}, func(ctx context.Context, _ *sdk.ServerSession) error {
		started.Store(true)
		select {
		case <-ctx.Done():
			close(canceled)
		case <-t.Context().Done():
		}
		return nil
	})
	// Extend the timeout of the cancellation, which a slow machine could miss.
	f.Now = func() time.Time { return time.Now().Add(time.Minute) }
	s := f.openSession()
	defer s.Close()
	a := s.Call(prooftest.ExpireWhen(t, started.Load), s.Tools[0], []byte(`{}`), distantDeadline())
	if a.Sent != Lost || a.Reason != events.ReasonTimeout {
		t.Errorf("answer = %+v, want it lost by a timeout", a)
	}
	select {
	case <-canceled:
	case <-time.After(time.Minute):
		t.Error("the tool was not canceled")
	}
}

// A call to a program that never responds returns at its deadline. On a slow machine, the deadline
// can pass before the call is sent.
func TestCallToProgramEndsAtDeadline(t *testing.T) {
	s := newFixture(t).openSession()
	defer s.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer time.AfterFunc(time.Minute, cancel).Stop()
	a := s.Call(ctx, Tool{Name: "hang"}, []byte(`{}`), time.Now().Add(100*time.Millisecond))
	if a.Sent != NotSent && a.Reason != events.ReasonTimeout {
		t.Errorf("answer = %+v, want it lost by a timeout", a)
	}
}

// A session is deleted when its secrets change and when the pool closes (invariant P6).
func TestHTTPSessionsAreDeleted(t *testing.T) {
	f, server := serveTool(t, sdk.StreamableHTTPOptions{}, func(context.Context, *sdk.ServerSession) error { return nil })
	f.call("tool")
	f.call("tool")
	first := slices.Collect(server.Sessions())
	if len(first) != 1 {
		t.Fatalf("two calls left %d sessions, want 1", len(first))
	}
	f.server.Credential = "rotated"
	f.call("tool")
	first[0].Wait()
	remaining := slices.Collect(server.Sessions())
	f.Close()
	for _, s := range remaining {
		s.Wait()
	}
}
