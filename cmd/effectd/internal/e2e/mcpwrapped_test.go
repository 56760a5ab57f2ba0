package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/importer"
	"github.com/effectd/effectd/cmd/effectd/internal/mcpserver"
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
	case "image":
		return newImageResult(470_000), nil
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

// startWrappedLedger starts a ledger that wraps a notesServer as "notes". Every write except `auto`
// needs approval.
func startWrappedLedger(t *testing.T) (dir string, notes *notesServer) {
	t.Helper()
	notes = &notesServer{calls: map[string]int{}, sessions: map[string]string{}}
	server := sdk.NewServer(&sdk.Implementation{Name: "notes"}, &sdk.ServerOptions{Instructions: "Keep notes short."})
	for _, name := range []string{"readNote", "writeNote", "budget", "auto", "atomic", "priced"} {
		server.AddTool(&sdk.Tool{Name: name, Description: "About " + name + ".", OutputSchema: json.RawMessage(`{"type":"object"}`),
			InputSchema: json.RawMessage(`{"type":"object","properties":{"text":{"type":"string"}}}`), Annotations: &sdk.ToolAnnotations{ReadOnlyHint: true}}, notes.handle)
	}
	server.AddTool(&sdk.Tool{Name: "walk", InputSchema: json.RawMessage(`{"type":"object","properties":{"step":{"type":"integer"}}}`)}, notes.handle)
	service := httptest.NewServer(sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, nil))
	t.Cleanup(service.Close)

	source := importer.Server{URL: service.URL, Wrapped: "notes"}
	listing, err := importer.Inspect(t.Context(), source, nil, waitTimeout)
	if err != nil {
		t.Fatal(err)
	}
	source.Instructions = listing.Instructions
	all, err := importer.FromTools(source, listing.Tools, "notes_")
	if err != nil {
		t.Fatal(err)
	}
	dir = newLedgerDir(t)
	for _, c := range all {
		c.ReadOnly, c.ErrorsFail = c.Source == "readNote" || c.Source == "budget", c.Source == "atomic"
		file, err := c.File()
		if err != nil {
			t.Fatal(err)
		}
		if c.Source == "priced" {
			file.Text = append(file.Text, "cost: {usd_cents: size(payload.text)}\n"...)
		}
		writeFileInDir(t, dir, "operations/"+c.Name+".yaml", string(file.Text))
	}
	editFile(t, filepath.Join(dir, "policy.cedar"), func(text string) string {
		return text + `permit (principal in Role::"producer", action == Action::"request_approval", resource is Operation);
forbid (principal, action == Action::"commit", resource is Operation)
unless { [Operation::"notes_read_note", Operation::"notes_budget", Operation::"notes_auto"].contains(resource) };`
	})
	effectd(t, "user", "add", "second", "--role", "producer", "--data", dir).want(t, 0)
	serve(t, dir)
	effectd(t, "task", "open", "bills", "-b", "usd_cents=100", "--limit", "usd_cents=20/day", "--holder", "main/producer", "--holder", "main/second", "--data", dir).want(t, 0)
	return dir, notes
}

// A wrappedResult is the result of a wrapped tool, with effectd's data from `_meta`.
type wrappedResult struct {
	*sdk.CallToolResult
	effect mcpserver.Result
	text   string
}

func (a *testAgent) callWrapped(t *testing.T, tool, arguments string) wrappedResult {
	t.Helper()
	for {
		r, err := a.CallTool(t.Context(), &sdk.CallToolParams{Name: tool, Arguments: json.RawMessage(arguments)})
		if err != nil {
			t.Fatalf("%s %s: %v", tool, arguments, err)
		}
		out := wrappedResult{CallToolResult: r}
		for _, c := range r.Content {
			if text, ok := c.(*sdk.TextContent); ok {
				out.text += text.Text + "\n"
			}
		}
		if err := json.Unmarshal([]byte(toJSON(r.Meta["effectd"])), &out.effect); err != nil {
			t.Fatal(err)
		}
		// On a stalled machine, the result may only say to call again.
		if e := out.effect; e.State != wire.StateAdmitted && e.State != wire.StateDispatched && !strings.Contains(out.text, unansweredText) {
			return out
		}
	}
}

func toJSON(v any) string {
	text, _ := json.Marshal(v)
	return string(text)
}

func (r wrappedResult) want(t *testing.T, advice wire.Advice, isError bool, texts ...string) wrappedResult {
	t.Helper()
	if r.effect.Advice != advice || r.IsError != isError {
		t.Errorf("advice, isError = %q, %v, want %q, %v: %s", r.effect.Advice, r.IsError, advice, isError, r.text)
	}
	toolResult{text: r.text}.wantText(t, texts...)
	return r
}

func TestWrappedServerKeepsItsToolsAndResults(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	dir, notes := startWrappedLedger(t)
	a := connectAgent(t, dir, "--as", "producer", "--server", "notes")
	list := func() map[string]*sdk.Tool {
		tools := map[string]*sdk.Tool{}
		for tool, err := range a.Tools(t.Context(), nil) {
			if err != nil {
				t.Fatal(err)
			}
			tools[tool.Name] = tool
		}
		return tools
	}
	approved := func(t *testing.T, tool, arguments string) wrappedResult {
		t.Helper()
		waits := a.callWrapped(t, tool, arguments).want(t, wire.AdviceWait, false)
		effectd(t, "approve", string(waits.effect.EffectID), "--yes", "--data", dir).want(t, 0)
		return a.callWrapped(t, tool, arguments)
	}
	wantCalls := func(t *testing.T, call string, want int) {
		t.Helper()
		notes.mu.Lock()
		defer notes.mu.Unlock()
		if got := notes.calls[call]; got != want {
			t.Errorf("the server received %s %d times, want %d", call, got, want)
		}
	}
	tools := list()

	t.Run("tool list", func(t *testing.T) {
		if got := a.InitializeResult().Instructions; !strings.HasPrefix(got, "Keep notes short.") {
			t.Errorf("instructions = %q, want the server's", got)
		}
		for name, want := range map[string]string{"readNote": `"text"`, "budget": `"text"`, "effectd_budget": "", "effect_status": "",
			"writeNote": `"required":["step"]`, "walk": `"required":["effectd_step"]`} {
			if tool := tools[name]; tool == nil || !strings.Contains(toJSON(tool.InputSchema), want) {
				t.Fatalf("%s = %s, want a tool whose schema has %s", name, toJSON(tool), want)
			}
		}
		if read := tools["readNote"]; read.OutputSchema == nil || !read.Annotations.ReadOnlyHint || read.Description != "About readNote." {
			t.Errorf("readNote = %s, want the server's definition", toJSON(read))
		}
		if write := tools["writeNote"]; write.OutputSchema != nil || write.Annotations.ReadOnlyHint {
			t.Errorf("writeNote = %s, want no output schema and no read-only hint", toJSON(write))
		}
	})
	t.Run("reads", func(t *testing.T) {
		for arguments, size := range map[string]int{`{}`: 3, `{"text":"image"}`: 470_000} {
			got, want := a.callWrapped(t, "budget", arguments), newImageResult(size)
			if toJSON(got.Content) != toJSON(want.Content) || toJSON(got.StructuredContent) != toJSON(want.StructuredContent) ||
				got.Meta["origin"] != "notes" || got.Meta["effectd"] != nil {
				t.Errorf("result = %.300s, want the server's", toJSON(got.CallToolResult))
			}
		}
		if r := a.callWrapped(t, "readNote", `{"text":"error"}`).want(t, "", true); r.text != "no such note\n" {
			t.Errorf("text = %q, want only the server's error", r.text)
		}
		if r := a.callWrapped(t, "readNote", `{"text":"huge"}`).want(t, "", true, "too large"); len(toJSON(r.CallToolResult)) > 600 {
			t.Errorf("result = %.700s, want a short notice", toJSON(r.CallToolResult))
		}
		if _, err := a.tryCall(t.Context(), "readNote", map[string]any{"text": "reject"}); err == nil || !strings.Contains(err.Error(), "bad note") {
			t.Errorf("error = %v, want the server's JSON-RPC error", err)
		}
	})
	t.Run("approved write", func(t *testing.T) {
		const arguments = `{"step":"one","text":"hello"}`
		waits := a.callWrapped(t, "writeNote", arguments)
		if w := waits.effect.WaitingFor; w == nil || !strings.HasSuffix(w.URL, "/effects/"+string(waits.effect.EffectID)) || !strings.Contains(waits.text, w.URL) {
			t.Fatalf("result = %s, want a link to the console", toJSON(waits.CallToolResult))
		}
		wantCalls(t, `writeNote{"text":"hello"}`, 0)
		got, want := approved(t, "writeNote", arguments).want(t, wire.AdviceDone, false, "was performed once", "Remaining budget"), newImageResult(3)
		if len(got.Content) != 3 || toJSON(got.Content[:2]) != toJSON(want.Content) || toJSON(got.StructuredContent) != toJSON(want.StructuredContent) {
			t.Errorf("result = %s, want the server's and one more block", toJSON(got.CallToolResult))
		}
		for _, chat := range []*testAgent{a, connectAgent(t, dir, "--as", "producer", "--server", "notes")} {
			stale := chat.callWrapped(t, "writeNote", arguments).want(t, wire.AdviceDone, false, "Not performed now")
			toolResult{text: toJSON(stale.StructuredContent)}.wantText(t, `"data":"AAAA"`, "Not performed now", "as of 20")
		}
		a.callWrapped(t, "writeNote", `{"step":"two","text":"[secret WRAP_NOTES__KEY]"}`).want(t, "", true, "placeholder")
		a.callWrapped(t, "writeNote", `{"step":"one","text":"other"}`).want(t, "", true, "NOT done")
		a.callWrapped(t, "writeNote", `{"text":"hello"}`).want(t, "", true, "step")
		a.callWrapped(t, "writeNote", `{"step":"two","text":5}`).want(t, "", true, "Correct")
		wantCalls(t, `writeNote{"text":"hello"}`, 1)
		approved(t, "walk", `{"effectd_step":"walk","step":2}`).want(t, wire.AdviceDone, false)
		wantCalls(t, `walk{"step":2}`, 1)
		a.callWrapped(t, "auto", `{"step":"huge","text":"huge"}`).want(t, wire.AdviceDone, false, "too large")
	})
	t.Run("errors", func(t *testing.T) {
		tiertest.System(t) // each call that needs approval takes two seconds
		first := approved(t, "writeNote", `{"step":"bad","text":"error"}`).want(t, wire.AdviceCheckFirst, true, "no such note", "may have changed something")
		corrected := a.callWrapped(t, "writeNote", `{"step":"corrected","text":"better\n\tindented"}`)
		link := regexp.MustCompile(`http\S+/sign-in/\S+`).FindString(effectd(t, "console", "--as", "approver", "--data", dir).want(t, 0).out)
		browser, at := followSignInLink(t, link)
		page, err := browser.Get(at + "/approvals/sign?effect=" + string(corrected.effect.EffectID))
		if err != nil {
			t.Fatal(err)
		}
		defer page.Body.Close()
		html, _ := io.ReadAll(page.Body)
		toolResult{text: string(html)}.wantText(t, string(first.effect.EffectID), "earlier call of notes_write_note", "Its fields", "notes/writeNote", "<i>\t</i>indented", "</html>")
		shown := effectd(t, "approve", string(corrected.effect.EffectID), "--yes", "--data", dir).want(t, 0)
		toolResult{text: shown.out + shown.err}.wantText(t, string(first.effect.EffectID), "earlier call", "error", "| \tindented")

		a.callWrapped(t, "auto", `{"step":"unapproved","text":"error"}`).want(t, wire.AdviceAskOperator, false, "no such note")
		approved(t, "priced", `{"step":"priced","text":"error"}`).want(t, wire.AdviceAskOperator, false, "no such note")
		approved(t, "writeNote", `{"step":"rejected","text":"reject"}`).want(t, wire.AdviceAskOperator, false, "bad note")
		if r := approved(t, "atomic", `{"step":"atomic","text":"error"}`).want(t, wire.AdviceNewStep, true, "no such note"); r.effect.Outcome != events.OutcomeFailed {
			t.Errorf("outcome = %q, want failed", r.effect.Outcome)
		}
		denied := a.callWrapped(t, "writeNote", `{"step":"denied"}`)
		effectd(t, "deny", string(denied.effect.EffectID), "--yes", "--reason", "no", "--data", dir).want(t, 0)
		a.callWrapped(t, "writeNote", `{"step":"denied"}`).want(t, wire.AdviceStop, false, "do not try another way")
	})
	t.Run("an approval that would not send", func(t *testing.T) {
		tiertest.System(t) // each call that needs approval takes two seconds
		for cost, want := range map[int]wire.Code{1: "", 21: wire.LimitExceeded, 101: wire.BudgetExceeded} {
			r := a.callWrapped(t, "priced", fmt.Sprintf(`{"step":"cost-%d","text":%q}`, cost, strings.Repeat("x", cost))).want(t, wire.AdviceWait, false, string(want))
			if w := r.effect.WaitingFor; w == nil || w.BlockedBy != want || strings.Contains(r.text, "sent automatically") != (want == "") {
				t.Errorf("cost %d: %s, want blocked_by %q", cost, toJSON(r.CallToolResult), want)
			}
		}
	})
	t.Run("each user has a session", func(t *testing.T) {
		a.callWrapped(t, "readNote", `{"text":"first"}`)
		connectAgent(t, dir, "--as", "second", "--server", "notes").callWrapped(t, "readNote", `{"text":"second"}`)
		a.callWrapped(t, "auto", `{"step":"again","text":"again"}`)
		notes.mu.Lock()
		defer notes.mu.Unlock()
		if s := notes.sessions; s["first"] != s["again"] || slices.Contains([]string{"", s["first"]}, s["second"]) {
			t.Errorf("sessions = %v, want one for each user", s)
		}
	})
	if again := list(); !reflect.DeepEqual(again, tools) {
		t.Errorf("tools = %s, want the unchanged list %s", toJSON(again), toJSON(tools))
	}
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
