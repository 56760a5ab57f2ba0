package remote

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"
)

const (
	sessionRevision   = "2025-11-25"
	statelessRevision = "2026-07-28"
)

// A service is a server on the official SDK.
type service struct {
	*mcp.Server
	web   *httptest.Server
	calls atomic.Int32 // the tool calls that arrived
	// fault replaces the handler for the next tool call.
	fault atomic.Pointer[http.HandlerFunc]
}

func newService(t *testing.T, o mcp.StreamableHTTPOptions) *service {
	s := &service{Server: mcp.NewServer(&mcp.Implementation{Name: "test"}, nil)}
	s.addTool("pay", func(context.Context, *mcp.CallToolRequest) string { return "paid" })
	handler := mcp.NewStreamableHTTPHandler(func(*http.Request) *mcp.Server { return s.Server }, &o)
	s.web = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if bytes.Contains(body, []byte(`"tools/call"`)) {
			s.calls.Add(1)
			if fault := s.fault.Swap(nil); fault != nil {
				(*fault)(w, r)
				return
			}
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(s.web.Close)
	return s
}

// intercept passes each request to f first, which reports whether it has responded.
func (s *service) intercept(f func(http.ResponseWriter, *http.Request) bool) {
	next := s.web.Config.Handler
	s.web.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !f(w, r) {
			next.ServeHTTP(w, r)
		}
	})
}

func (s *service) addTool(name string, f func(context.Context, *mcp.CallToolRequest) string) {
	schema := decode[any]([]byte(`{"type":"object","properties":{"n":{"type":"integer","x-mcp-header":"N"},
		"to":{"type":"object","properties":{"city":{"type":"string","x-mcp-header":"City"}}}}}`))
	s.AddTool(&mcp.Tool{Name: name, InputSchema: schema}, func(ctx context.Context, r *mcp.CallToolRequest) (*mcp.CallToolResult, error) {
		return &mcp.CallToolResult{Content: []mcp.Content{&mcp.TextContent{Text: f(ctx, r)}}}, nil
	})
}

// A pipe connects the official client to a Server.
type pipe struct{ *Server }

func (p pipe) Connect(context.Context) (mcp.Connection, error) { return p, nil }
func (p pipe) SessionID() string                               { return "" }

func (p pipe) Write(_ context.Context, m jsonrpc.Message) error {
	text, _ := jsonrpc.EncodeMessage(m)
	return p.Send(text)
}

func (p pipe) Read(context.Context) (jsonrpc.Message, error) {
	m, err := p.Receive()
	if err != nil {
		return nil, err
	}
	if f := m.Failure; f != nil {
		m.Text = fmt.Appendf(nil, `{"jsonrpc":"2.0","id":%s,"error":{"code":1,"message":%q}}`, f.ID, fmt.Sprintf("NotSent=%t: %v", f.NotSent, f.Cause))
	}
	return jsonrpc.DecodeMessage(m.Text)
}

type agent struct {
	*mcp.ClientSession
	t       *testing.T
	server  *Server
	changes chan struct{}
}

func (s *service) connect(t *testing.T, revision string, o Options) *agent {
	t.Helper()
	if s.web.URL == "" {
		s.web.Start()
	}
	o.URL = s.web.URL + "/mcp?key=secret"
	if o.Data == "" {
		// With an Idempotency-Key, net/http would repeat a POST after a lost connection.
		o.Header = http.Header{"Authorization": {"Bearer secret"}, "Idempotency-Key": {"1"}}
	}
	server, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	if s.web.TLS != nil {
		server.transport.Store(s.web.Client().Transport.(*http.Transport))
	}
	a := &agent{t: t, server: server, changes: make(chan struct{}, 10)}
	client := mcp.NewClient(&mcp.Implementation{Name: "test"}, &mcp.ClientOptions{
		ToolListChangedHandler: func(context.Context, *mcp.ToolListChangedRequest) { a.changes <- struct{}{} }})
	if a.ClientSession, err = client.Connect(t.Context(), pipe{server}, &mcp.ClientSessionOptions{ProtocolVersion: revision}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close() })
	if _, err := a.ListTools(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	return a
}

// wantCall calls a tool, and looks for a text in the result or the error.
func (a *agent) wantCall(tool, want string) {
	a.t.Helper()
	result, err := a.CallTool(a.t.Context(), &mcp.CallToolParams{Name: tool, Arguments: map[string]any{"n": 7, "to": map[string]any{"city": "Zürich"}}})
	got := fmt.Sprint(err)
	if err == nil {
		got = result.Content[0].(*mcp.TextContent).Text
	}
	if !strings.Contains(got, want) || strings.Contains(got, "secret") {
		a.t.Errorf("%s returned %.300q, want %.300q and no secret", tool, got, want)
	}
}

func (a *agent) wantReady() {
	a.t.Helper()
	if err := a.server.Ready(a.t.Context()); err != nil {
		a.t.Errorf("Ready() = %v, want nil", err)
	}
}

func TestCallsAndCancellation(t *testing.T) {
	for _, o := range []mcp.StreamableHTTPOptions{{}, {JSONResponse: true}, {Stateless: true, PropagateRequestCancellation: true}} {
		s, large, canceled := newService(t, o), strings.Repeat("line\n", 100_000), make(chan struct{})
		ctx, cancel := context.WithCancel(t.Context())
		s.addTool("large", func(context.Context, *mcp.CallToolRequest) string { return large })
		s.addTool("slow", func(ctx context.Context, _ *mcp.CallToolRequest) string {
			cancel()
			<-ctx.Done()
			close(canceled)
			return ""
		})
		a := s.connect(t, statelessRevision, Options{})
		if got := a.InitializeResult().ProtocolVersion; (got == statelessRevision) != o.Stateless {
			t.Errorf("revision = %s, want stateless = %t", got, o.Stateless)
		}
		a.wantReady()
		a.wantCall("large", large)
		a.wantCall("missing", "unknown tool")
		a.CallTool(ctx, &mcp.CallToolParams{Name: "slow"})
		<-canceled
	}
}

func TestSessionStreams(t *testing.T) {
	s := newService(t, mcp.StreamableHTTPOptions{EventStore: mcp.NewMemoryEventStore(nil)})
	s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/mcp" {
			http.Redirect(w, r, "/mcp/", http.StatusTemporaryRedirect)
		}
		if got := r.Header.Get(versionHeader); r.Header.Get(sessionHeader) != "" && got != sessionRevision {
			t.Errorf("%s of a %s = %q, want %s", versionHeader, r.Method, got, sessionRevision)
		}
		return r.URL.Path == "/mcp"
	})
	a := s.connect(t, sessionRevision, Options{})
	s.addTool("resumed", func(ctx context.Context, r *mcp.CallToolRequest) string {
		r.Extra.CloseSSEStream(mcp.CloseSSEStreamArgs{RetryAfter: time.Millisecond})
		return fmt.Sprint("ping: ", r.Session.Ping(ctx, nil))
	})
	<-a.changes
	a.wantCall("resumed", "ping: <nil>")
	if got := s.calls.Load(); got != 1 {
		t.Errorf("the server got %d calls, want 1", got)
	}
	session := slices.Collect(s.Sessions())[0]
	a.Close()
	session.Wait()
}

func TestNoCallIsSentTwice(t *testing.T) {
	faults := map[string]http.HandlerFunc{
		"lost": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"cut": func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			io.WriteString(w, "id: 1\nretry: 1\n\ndata: {")
		},
	}
	for _, status := range []int{200, 202, 301, 307, 308, 400, 401, 403, 404, 408, 421, 429, 503} {
		faults[fmt.Sprint(status)] = func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", r.URL.String())
			http.Error(w, r.Header.Get("Authorization"), status)
		}
	}
	for _, revision := range []string{sessionRevision, statelessRevision} {
		for _, isHTTP2 := range []bool{false, true} {
			s := newService(t, mcp.StreamableHTTPOptions{Stateless: revision == statelessRevision})
			s.web.EnableHTTP2 = isHTTP2
			if isHTTP2 {
				s.web.StartTLS()
			}
			a := s.connect(t, revision, Options{})
			for name, fault := range faults {
				s.fault.Store(&fault)
				a.wantCall("pay", "NotSent=false")
				a.wantCall("pay", "paid")
				if got := s.calls.Swap(0); got != 2 {
					t.Errorf("%s, HTTP/2 %t, fault %s: the server got %d calls, want 2", revision, isHTTP2, name, got)
				}
			}
		}
	}
}

func TestReadyReplacesAnEndedSession(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusBadRequest} {
		s := newService(t, mcp.StreamableHTTPOptions{})
		var ended atomic.Value
		s.intercept(func(w http.ResponseWriter, r *http.Request) bool {
			hasEnded := ended.Load() == r.Header.Get(sessionHeader)
			if hasEnded {
				w.WriteHeader(status)
			}
			return hasEnded
		})
		a := s.connect(t, sessionRevision, Options{})
		ended.Store(slices.Collect(s.Sessions())[0].ID())
		a.wantReady()
		a.wantCall("pay", "paid")
	}
}

func TestReadyReplacesADeadConnection(t *testing.T) {
	s := newService(t, mcp.StreamableHTTPOptions{})
	var last, dead atomic.Value
	s.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if last.Store(r.RemoteAddr); dead.Load() == r.RemoteAddr {
			panic(http.ErrAbortHandler) // like a timeout, this ends only the stream
		}
		return false
	})
	s.web.EnableHTTP2 = true
	s.web.StartTLS()
	a := s.connect(t, sessionRevision, Options{})
	dead.Store(last.Load())
	a.wantReady()
	a.wantCall("pay", "paid")
}

func TestOnlyA403ForAScopeProvesThatNothingHappened(t *testing.T) {
	s := newService(t, mcp.StreamableHTTPOptions{})
	a := s.connect(t, sessionRevision, Options{})
	for status, want := range map[int]string{403: `NotSent=true: the server responded with HTTP status 403; the call needs the scope "write"`, 500: "NotSent=false"} {
		s.fault.Store(new(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("WWW-Authenticate", `Bearer error="insufficient_scope", scope="write"`)
			w.WriteHeader(status)
		})))
		a.wantCall("pay", want)
	}
}

func TestUnreachableServer(t *testing.T) {
	s := newService(t, mcp.StreamableHTTPOptions{})
	s.web.Config.SetKeepAlivesEnabled(false)
	a := s.connect(t, sessionRevision, Options{})
	s.web.Listener.Close()
	if err := a.server.Ready(t.Context()); err == nil {
		t.Error("Ready() = nil, want an error")
	}
	a.wantCall("pay", "NotSent=true")
}

func TestEventsBecomeLines(t *testing.T) {
	const events = ": note\r\nid: 1\r\ndata:[{\"id\":\r\ndata: 1},{\"id\":2}]\r\n\r\nevent: other\ndata: {}\n\nid: 2\ndata: {}\n"
	var got []string
	var st stream
	st.read(strings.NewReader(events), func(data []byte) bool {
		for _, m := range parseMessages(data) {
			got = append(got, string(m.text))
		}
		return false
	})
	if want := []string{`{"id":1}`, `{"id":2}`}; !slices.Equal(got, want) || st.lastID != "1" {
		t.Errorf("got %q up to event %s, want %q up to event 1", got, st.lastID, want)
	}
}

func TestResponsesStayInTheirSession(t *testing.T) {
	posted := make(chan string, 2)
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		posted <- fmt.Sprint(r.Header.Get(sessionHeader), " ", string(parseMessages(body)[0].Result))
	}))
	defer web.Close()
	s, _ := New(Options{URL: web.URL, Data: t.TempDir()})
	defer s.stop()
	for _, id := range []string{"old", "new"} {
		in := &session{}
		in.headers.Store(sessionHeader, id)
		s.session.Store(in)
		s.deliver([]byte(`{"id":1,"method":"elicitation/create"}`), in)
	}
	s.Send([]byte(`{"id":1,"result":true}`))
	if got, want := slices.Sorted(slices.Values([]string{<-posted, <-posted})), []string{"new ", "old true"}; !slices.Equal(got, want) {
		t.Errorf("sessions and results = %q, want %q", got, want)
	}
}
