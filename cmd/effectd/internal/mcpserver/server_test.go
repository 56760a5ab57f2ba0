package mcpserver

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// fakeLedger serves scripted ledger replies over a real NATS server.
type fakeLedger struct {
	operations atomic.Pointer[[]wire.Operation]
	submitted  sync.Map // submitted requests, keyed by causal ID
	silent     atomic.Bool
	hasReads   atomic.Bool
	response   atomic.Pointer[wire.Response] // the stored response to return for every effect
	// delay, if set, is called once, after the next list of operations has been built but before
	// that list is sent.
	delay atomic.Pointer[func()]
	// script, if set, replaces all of the replies.
	script atomic.Pointer[endpoint.Serve]
}

func (l *fakeLedger) serve(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if script := l.script.Load(); script != nil {
		return (*script)(ctx, r)
	}
	switch r.Verb {
	case wire.OperationList:
		list := wire.List[wire.Operation]{Items: *l.operations.Load()}
		if delay := l.delay.Swap(nil); delay != nil {
			(*delay)()
		}
		return list, nil
	case wire.TaskGet:
		return wire.Task{TaskID: "t", Budgets: map[events.Unit]wire.Budget{"usd_cents": {Max: 5, Available: 5}}}, nil
	case wire.EffectList:
		// The first page contains only effects of read-only operations.
		if req, _ := wire.Decode[wire.ListRequest](r.Body); req.Cursor == "" && l.hasReads.Load() {
			read := wire.Effect{EffectID: "R", CausalID: readStepPrefix + "1", Operation: "look", Version: 1, State: wire.StateSettled}
			return wire.List[wire.Effect]{Items: slices.Repeat([]wire.Effect{read}, maxListedEffects), Cursor: "older"}, nil
		}
		return wire.List[wire.Effect]{Items: []wire.Effect{
			{EffectID: "E2", CausalID: "pay#2", RetryNumber: 2, State: wire.StateSettled, Outcome: events.OutcomeSucceeded},
			{EffectID: "E1", CausalID: "pay", State: wire.StateSettled, Outcome: events.OutcomeNoEffect},
			{EffectID: "E0", CausalID: "mail", State: wire.StateUnknown}}}, nil
	case wire.EffectResponse:
		if kept := l.response.Load(); kept != nil {
			return kept, nil
		}
		return nil, wire.NewError(wire.NoResponse, "none is kept")
	case wire.EffectSubmit:
		req, refusal := wire.Decode[wire.SubmitRequest](r.Body)
		if refusal != nil {
			return nil, refusal
		}
		if l.silent.Load() {
			<-ctx.Done()
		}
		_, again := l.submitted.LoadOrStore(*req.CausalID, req)
		return wire.Effect{EffectID: events.EffectID("E-" + *req.CausalID), CausalID: *req.CausalID, RunID: *req.RunID, State: wire.StateSettled, Outcome: events.OutcomeSucceeded, Repeat: again,
			Operation: req.Operation, Version: req.Version}, nil
	}
	return nil, wire.NoSuchEffect()
}

// newStrictOperation returns an operation that meets the requirements of the [Strict] profile.
func newStrictOperation(name events.OperationName, version int64) wire.Operation {
	return wire.Operation{Name: name, Version: version, Outcomes: true, Units: []events.Unit{"usd_cents"}, Input: events.Raw(`{"type":"object"}`),
		Supports: map[string]bool{"finite_cost": true, "key_enforced": true, "query": true}}
}

// startNATS starts a NATS server without a ledger.
func startNATS(t *testing.T) (url string) {
	t.Helper()
	srv := testkit.StartNATS(t, &server.Options{})
	return srv.ClientURL()
}

// newSessionWithLedger starts a fake ledger and an MCP server that uses it. It returns a client
// session that is connected to the MCP server, along with the ledger.
func newSessionWithLedger(t *testing.T) (*sdk.ClientSession, *fakeLedger) {
	t.Helper()
	url := startNATS(t)
	ledger := startFakeLedger(t, url)
	return newSession(t, url), ledger
}

func startFakeLedger(t *testing.T, url string) *fakeLedger {
	t.Helper()
	nc, err := nats.Connect(url, nats.Timeout(time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	ledger := &fakeLedger{}
	ledger.operations.Store(&[]wire.Operation{newStrictOperation("charge", 1)})
	service, err := endpoint.New(t.Context(), nc, "0.0.0", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range wire.Verbs() {
		if err := service.Add(v, ledger.serve); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	return ledger
}

func newTestServer(t *testing.T, url string) *Server {
	t.Helper()
	c, err := client.Dial(url, "", "main", "producer")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	s, err := New(Config{Client: c, Task: "t", Run: "r"})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// newSession starts an MCP server and returns a client session that is connected to it.
func newSession(t *testing.T, url string) *sdk.ClientSession {
	t.Helper()
	return connectSession(t, newTestServer(t, url))
}

func connectSession(t *testing.T, s *Server) *sdk.ClientSession {
	t.Helper()
	here, there := sdk.NewInMemoryTransports()
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(t.Context(), there) }()
	session, err := sdk.NewClient(&sdk.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(), here, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = session.Close()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return session
}

func newChargeParams(step string) *sdk.CallToolParams {
	return &sdk.CallToolParams{Name: "charge", Arguments: map[string]any{"step": step, "payload": map[string]any{}}}
}

// Tool calls succeed even while the operations' contracts are being updated concurrently.
func TestCallsSucceedWhileContractsChange(t *testing.T) {
	session, ledger := newSessionWithLedger(t)
	var all sync.WaitGroup
	for i := range 8 {
		all.Go(func() {
			for n := range 10 {
				ledger.operations.Store(&[]wire.Operation{newStrictOperation("charge", int64(n+1)), newStrictOperation(events.OperationName(fmt.Sprint("other-", i)), 1)})
				r, err := session.CallTool(t.Context(), newChargeParams(fmt.Sprint(i, "-", n)))
				if err != nil || r.IsError {
					t.Errorf("%+v, %v", r, err)
				}
				if _, err := session.ListTools(t.Context(), nil); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// If the reply to an earlier refresh arrives late, it does not bring back an older contract that
// had stronger guarantees (invariant T5).
func TestStaleRefreshIsIgnored(t *testing.T) {
	url := startNATS(t)
	ledger, s := startFakeLedger(t, url), newTestServer(t, url)
	made, goOn, late := make(chan struct{}), make(chan struct{}), make(chan error)
	ledger.delay.Store(new(func() { close(made); <-goOn }))
	go func() { late <- s.refresh(t.Context()) }()
	<-made
	ledger.operations.Store(&[]wire.Operation{newStrictOperation("charge", 2)})
	err := s.refresh(t.Context())
	close(goOn)
	if err = errors.Join(err, <-late); err != nil || s.operations["charge"].Version != 2 {
		t.Errorf("version %d is offered: %v", s.operations["charge"].Version, err)
	}
}

// Every call has a deadline that leaves enough time to reply before [AnswerWithin] has elapsed
// (invariant T6).
func TestCallDeadlineLeavesTimeToReply(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		start := time.Now()
		ctx, done := new(Server).beginCall(t.Context(), &sdk.CallToolRequest{Params: &sdk.CallToolParamsRaw{}}, "")
		defer done()
		<-ctx.Done()
		if took := time.Since(start); took >= AnswerWithin || took < AnswerWithin/2 {
			t.Errorf("the call ended after %v", took)
		}
	})
}

// If the ledger does not reply, the result is not marked as a tool error (invariant T4).
func TestLedgerTimeoutIsNotToolError(t *testing.T) {
	t.Parallel()
	session, ledger := newSessionWithLedger(t)
	ledger.silent.Store(true)
	r, err := session.CallTool(t.Context(), newChargeParams("pay-anna"))
	if err != nil || r.IsError {
		t.Fatalf("%+v, %v", r, err)
	}
	if text := r.Content[0].(*sdk.TextContent).Text; text != newUnansweredResult("").summary+"\n"+newUnansweredResult("").Next {
		t.Error(text)
	}
}

// A server that restarts while the ledger is down cannot load its tool list. When a tool is called,
// the server must still report that the step may have been submitted before the restart (invariant
// T4).
func TestCallBeforeToolListLoadsIsNotToolError(t *testing.T) {
	t.Parallel()
	r, err := newSession(t, startNATS(t)).CallTool(t.Context(), newChargeParams("pay-anna"))
	if err != nil || r.IsError {
		t.Fatalf("%+v, %v", r, err)
	}
	if text := r.Content[0].(*sdk.TextContent).Text; !strings.Contains(text, newUnansweredResult("").Next) {
		t.Error(text)
	}
}

// If the client's key is revoked before the reply arrives, the resulting denial does not prove that
// nothing happened (invariant T4).
func TestDenialAfterLostReplyIsNotToolError(t *testing.T) {
	if r := convertClientResult("pay-anna", nil, fmt.Errorf("%w: %w", client.ErrNoAnswer, client.ErrDenied)); r.failed || r.Next != newUnansweredResult("").Next {
		t.Errorf("%+v", r)
	}
}

// A call is not submitted to the ledger if the operation's contract does not satisfy the strict
// profile (invariant T5), or if the call has unexpected arguments (invariant T3).
func TestRefusedCallsSubmitNothing(t *testing.T) {
	session, ledger := newSessionWithLedger(t)
	weak := newStrictOperation("charge", 2)
	weak.Supports["query"] = false
	ledger.operations.Store(&[]wire.Operation{weak})
	forged := newChargeParams("forged")
	forged.Arguments.(map[string]any)["approved"] = true
	for _, params := range []*sdk.CallToolParams{newChargeParams("weak"), forged} {
		if r, err := session.CallTool(t.Context(), params); err != nil || !r.IsError {
			t.Errorf("%+v, %v", r, err)
		}
	}
	ledger.submitted.Range(func(step, _ any) bool {
		t.Errorf("%v was submitted", step)
		return true
	})
}

// A request that was never sent is not reported as possibly accepted.
func TestUnsentRequestIsReportedAsUnsent(t *testing.T) {
	t.Parallel()
	url := startNATS(t)
	startFakeLedger(t, url)
	// A tool call has a time limit, which encoding this payload could use up on a busy machine.
	answer, err := newTestServer(t, url).send(t.Context(), "charge", &toolArgs{Step: "large", Payload: []byte(`{"text":"` + strings.Repeat("x", 3<<20) + `"}`)})
	if r := convertClientResult("large", answer, err); !strings.HasPrefix(r.summary, "This call has sent nothing") {
		t.Errorf("an oversized request gives %+v, want it reported as not sent", r)
	}
	if r := convertClientResult("s", nil, client.ErrUnreachable); r.Code != wire.LedgerUnavailable || strings.Contains(r.summary, "may have") {
		t.Errorf("%+v", r)
	}
}

func TestPreconditionIsRequiredAndForwarded(t *testing.T) {
	t.Parallel()
	session, ledger := newSessionWithLedger(t)
	o := newStrictOperation("charge", 2)
	o.Supports["precondition"], o.Supports["precondition_required"] = true, true
	ledger.operations.Store(&[]wire.Operation{o})
	if required := inputSchema(&o)["required"].([]string); !slices.Contains(required, "precondition") {
		t.Errorf("required: %v", required)
	}
	call := newChargeParams("s")
	call.Arguments.(map[string]any)["precondition"] = map[string]any{"etag": "7"}
	if r, err := session.CallTool(t.Context(), call); err != nil || r.IsError {
		t.Fatalf("%+v, %v", r, err)
	}
	if got, _ := ledger.submitted.Load(events.CausalID("s")); got == nil || string(got.(wire.SubmitRequest).Precondition) != `{"etag":"7"}` {
		t.Errorf("submitted %+v", got)
	}
}

// An agent that has restarted can list its steps, and sees the latest attempt of each one.
func TestStatusListsLatestAttempts(t *testing.T) {
	t.Parallel()
	session, ledger := newSessionWithLedger(t)
	ledger.operations.Store(&[]wire.Operation{{Name: "look", Version: 1, ReadOnly: true, Input: events.Raw(`{"type":"object"}`)}})
	ledger.hasReads.Store(true)
	r, err := session.CallTool(t.Context(), &sdk.CallToolParams{Name: toolStatus})
	if err != nil || r.IsError {
		t.Fatalf("%+v, %v", r, err)
	}
	text := r.Content[0].(*sdk.TextContent).Text
	if !strings.Contains(text, `step "pay": Done`) || !strings.Contains(text, `step "mail": The outcome is unknown`) ||
		strings.Contains(text, "E1") || strings.Contains(text, readStepPrefix) || strings.Contains(text, "Older steps") {
		t.Error(text)
	}
}

// Each malformed line gets an error reply, and the session continues.
func TestMalformedLinesDoNotEndSession(t *testing.T) {
	t.Parallel()
	url := startNATS(t)
	startFakeLedger(t, url)
	bad := []string{`{"jsonrpc":`, `hello`, `42`, `{}`, `[]`, `[{"jsonrpc":"2.0","id":5,"method":"ping"}]`, strings.Repeat("x", sdk.DefaultMaxLineLength+1)}
	keepOpen, closeInput := io.Pipe()
	in := io.MultiReader(strings.NewReader(strings.Join(bad, "\n")+"\n\n"+`{"jsonrpc":"2.0","id":1,"method":"ping"}`+"\r\n"), keepOpen)
	replies, out := io.Pipe()
	ended := make(chan error, 1)
	s := newTestServer(t, url)
	go func() { ended <- s.Serve(t.Context(), Stdio(in, out)); out.Close() }()
	lines := bufio.NewScanner(replies)
	for range bad {
		if !lines.Scan() || !strings.Contains(lines.Text(), `"error"`) {
			t.Fatalf("%q, %v", lines.Text(), lines.Err())
		}
	}
	if !lines.Scan() || !strings.Contains(lines.Text(), `"id":1,"result"`) {
		t.Errorf("%q, %v", lines.Text(), lines.Err())
	}
	closeInput.Close()
	go io.Copy(io.Discard, replies)
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestBearerSchemeIsCaseInsensitive(t *testing.T) {
	for header, want := range map[string]bool{"Bearer t": true, "bearer t": true, "BEARER  t": true, "Basic t": false, "Bearer T": false, "t": false, "": false} {
		if isAuthorized(header, "t") != want {
			t.Errorf("%q: want %v", header, want)
		}
	}
}
