package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-json-experiment/json/jsontext"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func TestImportWarnsThatSettingsAreLogged(t *testing.T) {
	t.Parallel()
	effectd(t, "operation", "import", "--mcp-command", "API_KEY=abc /bin/false", "--out", t.TempDir()).want(t, 1).wantStderr(t, "permanently in its log")
}

// Tools can be imported from an MCP server that is accessed by URL and requires a token. Calls to
// the imported tools succeed until the server changes their schema.
func TestImportMCPURL(t *testing.T) {
	t.Parallel()
	const token = "open-sesame-4711"
	var calls atomic.Int32
	server := sdk.NewServer(&sdk.Implementation{Name: "issues", Version: "1"}, nil)
	setTool := func(field string) {
		tool := &sdk.Tool{Name: "createIssue", InputSchema: jsontext.Value(`{"type":"object","properties":{"` + field + `":{"type":"string"}}}`),
			Annotations: &sdk.ToolAnnotations{ReadOnlyHint: true}}
		server.AddTool(tool, func(_ context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
			text := fmt.Sprintf("issue %d by %s", calls.Add(1), token)
			return &sdk.CallToolResult{Content: []sdk.Content{&sdk.TextContent{Text: text}}, IsError: strings.Contains(string(r.Params.Arguments), "fail")}, nil
		})
	}
	setTool("title")
	handler := sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, nil)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			http.Error(w, "", http.StatusUnauthorized)
			return
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(service.Close)
	dir := newLedgerDir(t)
	if err := os.MkdirAll(filepath.Join(dir, "secrets"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFileInDir(t, dir, "secrets/ISSUES_TOKEN", token)
	importWith := func(flags ...string) cmdResult {
		return effectd(t, append([]string{"operation", "import", "--json", "--mcp-url", service.URL, "--out", filepath.Join(dir, "operations")}, flags...)...)
	}
	importWith().want(t, 1)
	importWith("--secret", "ISSUES_TOKEN", "--only", "misspelled").want(t, 2)
	importWith("--secret", "ISSUES_TOKEN", "--errors-fail", "misspelled").want(t, 2)
	importWith("--secret", "ISSUES_TOKEN", "--errors-fail", "createIssue", "--prefix", "atomic_").want(t, 0)
	for range 2 {
		report := decodeJSON[importReport](t, importWith("--secret", "ISSUES_TOKEN").want(t, 0))
		if len(report.Imported) != 1 || report.Imported[0].ReadOnly || !report.Imported[0].LooksReadOnly {
			t.Fatalf("%+v", report)
		}
	}
	// This import fails because it would overwrite the existing operation file.
	importWith("--secret", "ISSUES_TOKEN", "--read-only", "createIssue").want(t, 1)

	serve(t, dir)
	do := func(args ...string) cmdResult { return effectd(t, append(args, "--data", dir)...) }
	do("task", "open", "work", "--holder", "main/producer").want(t, 0)
	submit := func(step string) wire.Effect {
		return decodeJSON[wire.Effect](t, do("submit", "--json", "-t", "work", "-o", "create_issue", "--run-id", "r", "--step", step, "--wait", "terminal", `{"title":"`+step+`"}`))
	}
	first := submit("first")
	if kept := do("response", string(submit("first").EffectID)).want(t, 0).out; first.Outcome != events.OutcomeSucceeded || !strings.Contains(kept, "issue 1 by [secret") {
		t.Errorf("%+v\n%s", first, kept)
	}
	if e := submit("fail"); e.State != wire.StateUnknown {
		t.Errorf("isError: %+v", e)
	}
	setTool("summary")
	if e := submit("changed"); e.Reason != events.ReasonUnsendable || calls.Load() != 2 {
		t.Errorf("after a change of the schema: %d calls, %+v", calls.Load(), e)
	}
	if status := do("ledger", "status", "--json").out; !strings.Contains(status, "input schema of createIssue") {
		t.Error(status)
	}
	setTool("title")
	failed := do("submit", "--json", "-t", "work", "-o", "atomic_create_issue", "--run-id", "r", "--step", "atomic", "--wait", "terminal", `{"title":"fail"}`)
	if e := decodeJSON[wire.Effect](t, failed); e.Outcome != events.OutcomeFailed || e.Advice != wire.AdviceNewStep {
		t.Errorf("with --errors-fail: outcome, advice = %q, %q, want failed, new_step", e.Outcome, e.Advice)
	}
	do("verify").want(t, 0)
}
