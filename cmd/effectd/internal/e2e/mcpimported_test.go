package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/importer"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A notesServer is an MCP server whose tools all behave as their "text" argument says.
type notesServer struct {
	mu       sync.Mutex
	calls    map[string]int    // by tool name and arguments
	sessions map[string]string // the session ID of the latest call, by text
}

func (n *notesServer) handle(_ context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
	var a struct{ Text string }
	_ = json.Unmarshal(r.Params.Arguments, &a)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.calls[r.Params.Name+string(r.Params.Arguments)]++
	n.sessions[a.Text] = r.Session.ID()
	switch a.Text {
	case "error":
		return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: "no such note"}}, IsError: true}, nil
	case "reject":
		return nil, &jsonrpc.Error{Code: jsonrpc.CodeInvalidParams, Message: "bad note"}
	case "huge":
		return newImageResult(600_000), nil
	}
	return newImageResult(3), nil
}

// newImageResult returns an image twice, as the filesystem server does.
func newImageResult(size int) *sdk.CallToolResult {
	data := make([]byte, size)
	return &sdk.CallToolResult{Meta: sdk.Meta{"origin": "notes"}, StructuredContent: map[string]any{"data": data},
		Content: []sdk.Content{&sdk.TextContent{Text: "saved"}, &sdk.ImageContent{Data: data, MIMEType: "image/png"}}}
}

// startNotesLedger starts a ledger with the tools of a notesServer. Every write except `auto` needs
// approval.
func startNotesLedger(t *testing.T) (dir string, notes *notesServer) {
	t.Helper()
	notes = &notesServer{calls: map[string]int{}, sessions: map[string]string{}}
	server := sdk.NewServer(&sdk.Implementation{Name: "notes"}, nil)
	for _, name := range []string{"readNote", "writeNote", "auto", "atomic", "priced"} {
		server.AddTool(&sdk.Tool{Name: name, Description: "About " + name + ".", OutputSchema: json.RawMessage(`{"type":"object"}`),
			InputSchema: json.RawMessage(`{"type":"object","properties":{"text":{"type":"string"}}}`), Annotations: &sdk.ToolAnnotations{ReadOnlyHint: true}}, notes.handle)
	}
	service := httptest.NewServer(sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, nil))
	t.Cleanup(service.Close)

	source := importer.Server{URL: service.URL}
	tools, err := importer.Inspect(t.Context(), source, nil, waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	all, err := importer.FromTools(source, tools, "notes_")
	if err != nil {
		t.Fatal(err)
	}
	dir = newLedgerDir(t)
	for _, c := range all {
		c.ReadOnly, c.ErrorsFail = c.Source == "readNote", c.Source == "atomic"
		file, err := c.File()
		if err != nil {
			t.Fatal(err)
		}
		if c.Source == "priced" {
			file.Text = append(file.Text, "cost: {usd_cents: size(payload.text)}\n"...)
		}
		if c.Source == "writeNote" {
			file.Text = []byte(strings.Replace(string(file.Text), "exposes: []", "exposes: [text]", 1))
		}
		writeFileInDir(t, dir, "operations/"+c.Name+".yaml", string(file.Text))
	}
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string {
		return text + `permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
forbid (principal, action == Action::"commit", resource is Operation)
unless { [Operation::"notes_read_note", Operation::"notes_auto"].contains(resource) };`
	})
	effectd(t, "user", "add", "second", "--role", "producer", "--data", dir).want(t, 0)
	serve(t, dir)
	effectd(t, "task", "open", "bills", "-b", "usd_cents=100", "--limit", "usd_cents=20/day", "--holder", "main/producer", "--holder", "main/second", "--data", dir).want(t, 0)
	return dir, notes
}

func toJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func (r toolResult) wantAdvice(t *testing.T, advice wire.Advice, texts ...string) toolResult {
	t.Helper()
	if r.Advice != advice {
		t.Errorf("advice = %q, want %q: %s", r.Advice, advice, r.text)
	}
	r.wantText(t, texts...)
	return r
}

func TestImportedToolsGiveTheirResultsAndErrors(t *testing.T) {
	tiertest.System(t) // each call that needs approval takes two seconds
	t.Parallel()
	dir, notes := startNotesLedger(t)
	a := connectAgent(t, dir, "--as", "producer", "--profile", "ordinary")
	write := func(t *testing.T, tool, step, text string) toolResult {
		t.Helper()
		return a.call(t, "notes_"+tool, map[string]any{"step": step, "payload": map[string]any{"text": text}})
	}
	approved := func(t *testing.T, tool, step, text string) toolResult {
		t.Helper()
		effectd(t, "approve", string(write(t, tool, step, text).wantAdvice(t, wire.AdviceWait).EffectID), "--yes", "--data", dir).want(t, 0)
		return write(t, tool, step, text)
	}

	t.Run("approved write", func(t *testing.T) {
		waits := write(t, "write_note", "one", "hello")
		if w := waits.WaitingFor; w == nil || !strings.HasSuffix(w.URL, "/effects/"+string(waits.EffectID)) || !strings.Contains(waits.text, w.URL) {
			t.Fatalf("result = %s, want a link to the console", toJSON(waits.Result))
		}
		approved(t, "write_note", "one", "hello").wantAdvice(t, wire.AdviceAccepted, "saved", "Remaining budget")
		if r := write(t, "write_note", "one", "hello"); string(r.StructuredResponse) != `{"data":"AAAA"}` {
			t.Errorf("the repeat = %s, want the server's structured content", toJSON(r.Result))
		}
		write(t, "auto", "huge", "huge").wantAdvice(t, wire.AdviceAccepted, "too large")
		notes.mu.Lock()
		defer notes.mu.Unlock()
		if got := notes.calls[`writeNote{"text":"hello"}`]; got != 1 {
			t.Errorf("the server received the write %d times, want once", got)
		}
	})
	t.Run("errors", func(t *testing.T) {
		first := approved(t, "write_note", "bad", "error").wantAdvice(t, wire.AdviceCheckFirst, "no such note", "may have changed something")
		corrected := write(t, "write_note", "corrected", "better")
		link := regexp.MustCompile(`http\S+/sign-in/\S+`).FindString(effectd(t, "console", "--as", "approver", "--data", dir).want(t, 0).out)
		browser, at := followSignInLink(t, link)
		page, err := browser.Get(at + "/approvals/sign?effect=" + string(corrected.EffectID))
		if err != nil {
			t.Fatal(err)
		}
		defer page.Body.Close()
		html, _ := io.ReadAll(page.Body)
		toolResult{text: string(html)}.wantText(t, string(first.EffectID), "earlier call of notes_write_note", "Its fields", "</html>")
		shown := effectd(t, "approve", string(corrected.EffectID), "--yes", "--data", dir).want(t, 0)
		toolResult{text: shown.out + shown.err}.wantText(t, string(first.EffectID), "earlier call", "error")

		// Another tool may have the same target, which its protected payload hides.
		other := write(t, "atomic", "other-tool", "better")
		shown = effectd(t, "approve", string(other.EffectID), "--yes", "--data", dir).want(t, 0)
		toolResult{text: shown.out + shown.err}.wantText(t, string(first.EffectID), "earlier call")

		write(t, "auto", "unapproved", "error").wantAdvice(t, wire.AdviceAskOperator, "no such note")
		approved(t, "priced", "priced", "error").wantAdvice(t, wire.AdviceAskOperator, "no such note")
		approved(t, "write_note", "rejected", "reject").wantAdvice(t, wire.AdviceAskOperator, "bad note")
		if r := approved(t, "atomic", "atomic", "error").wantAdvice(t, wire.AdviceNewStep, "no such note"); r.Outcome != events.OutcomeFailed {
			t.Errorf("outcome = %q, want failed", r.Outcome)
		}
		effectd(t, "deny", string(write(t, "write_note", "denied", "").EffectID), "--yes", "--reason", "no", "--data", dir).want(t, 0)
		write(t, "write_note", "denied", "").wantAdvice(t, wire.AdviceStop, "do not try another way")
	})
	t.Run("an approval that would not send", func(t *testing.T) {
		for cost, want := range map[int]wire.Code{1: "", 21: wire.LimitExceeded, 101: wire.BudgetExceeded} {
			r := write(t, "priced", fmt.Sprint("cost-", cost), strings.Repeat("x", cost)).wantAdvice(t, wire.AdviceWait, string(want))
			if w := r.WaitingFor; w == nil || w.BlockedBy != want || strings.Contains(r.text, "sent automatically") != (want == "") {
				t.Errorf("cost %d: %s, want blocked_by %q", cost, toJSON(r.Result), want)
			}
		}
	})
	t.Run("each user has a session", func(t *testing.T) {
		for user, agent := range map[string]*testAgent{"first": a, "second": connectAgent(t, dir, "--as", "second", "--profile", "ordinary")} {
			agent.call(t, "notes_read_note", map[string]any{"payload": map[string]any{"text": user}})
		}
		write(t, "auto", "again", "again")
		notes.mu.Lock()
		defer notes.mu.Unlock()
		if s := notes.sessions; s["first"] != s["again"] || slices.Contains([]string{"", s["first"]}, s["second"]) {
			t.Errorf("sessions = %v, want one for each user", s)
		}
	})
	effectd(t, "verify", "--data", dir).want(t, 0)
}

func TestDuplicateGivesOutcomeOfOriginal(t *testing.T) {
	t.Parallel()
	dir := newLedgerDir(t)
	service := setUpChargeService(t, dir)
	editFile(t, filepath.Join(dir, "operations", "charge.yaml"), func(text string) string { return text + "\nunique: {key: \"${payload.account}\"}\n" })
	serve(t, dir)
	effectd(t, "task", "open", "bills", "-b", "usd_cents=2000", "--holder", "main/producer", "--data", dir).want(t, 0)
	a := connectAgent(t, dir)
	a.pay(t, "paid", "anna", 5)
	service.LoseNext()
	a.pay(t, "lost", "bob", 5)
	for account, want := range map[string]string{"anna": "succeeded", "bob": "The outcome is unknown"} {
		r := a.pay(t, "again-"+account, account, 5)
		if r.wantText(t, want); r.Advice != wire.AdviceStop || r.Outcome != "" || r.Original == nil {
			t.Errorf("result = %s, want a refusal that describes the original", toJSON(r.Result))
		}
	}
}
