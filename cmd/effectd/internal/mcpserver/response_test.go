package mcpserver

import (
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// A stored response never changes the reported outcome (invariant T8), and each call to a
// `read_only` operation creates a new effect (invariant T9).
func TestReadOnlyCallsReturnStoredResponses(t *testing.T) {
	session, ledger := newSessionWithLedger(t)
	look := wire.Operation{Name: "look", Version: 3, Adapter: "mcp", ReadOnly: true, ReturnResponse: true, Input: events.Raw(`{"type":"object"}`)}
	ledger.operations.Store(&[]wire.Operation{look})
	call := func(arguments object) *sdk.CallToolResult {
		t.Helper()
		r, err := session.CallTool(t.Context(), &sdk.CallToolParams{Name: "look", Arguments: arguments})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	textOf := func(c sdk.Content) string { return c.(*sdk.TextContent).Text }

	ledger.response.Store(&wire.Response{Body: `{"isError":true,"content":[{"type":"text","text":"milk"},{"type":"image","mimeType":"image/png","data":"AQ=="}],
		"structuredContent":{"item":"milk"}}`})
	r := call(object{"payload": object{}})
	if len(r.Content) != 3 || r.IsError || !strings.HasPrefix(textOf(r.Content[0]), "Done") || textOf(r.Content[1]) != "milk" ||
		r.Content[2].(*sdk.ImageContent).Data[0] != 1 || r.StructuredContent.(object)["response"] != "milk" {
		t.Errorf("a tool's result: %+v", r)
	}
	if got, _ := r.StructuredContent.(object)["structured_response"].(object); got["item"] != "milk" {
		t.Errorf("structured_response = %v, want the tool's structured content", got)
	}
	for _, body := range []string{`{"content":[{"type":"te`, `{"content":[null]}`, `{"content":[{"type":"resource"}]}`, `{"structuredContent":{"a":1}}`} {
		ledger.response.Store(&wire.Response{Body: body})
		if r := call(object{"payload": object{}}); len(r.Content) != 2 || textOf(r.Content[1]) != body {
			t.Errorf("%s: %+v", body, r)
		}
	}
	ledger.response.Store(nil)
	if r := call(object{"payload": object{}}); len(r.Content) != 1 || r.IsError || !strings.Contains(textOf(r.Content[0]), "not available") {
		t.Errorf("without a response: %+v", r)
	}
	if !call(object{"step": "s", "payload": object{}}).IsError {
		t.Error("a read accepted a step")
	}
	ledger.operations.Store(&[]wire.Operation{look, newStrictOperation("look", 4)})
	if !call(object{"payload": object{}}).IsError {
		t.Error("a version that writes was called without a step")
	}
	effects := 0
	for _, request := range ledger.submitted.Range {
		effects++
		if request.(wire.SubmitRequest).Version != 3 {
			t.Errorf("the request does not specify the read-only version: %+v", request)
		}
	}
	if effects != 6 {
		t.Errorf("six reads created %d effects", effects)
	}
}
