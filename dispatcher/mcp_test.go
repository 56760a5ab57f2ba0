package dispatcher

import (
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/mcpcall"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A wrapped call is not sent even if its operation has not been retired.
func TestWrappedCallEndsUnsent(t *testing.T) {
	tiertest.Bubble(t, func(t *testing.T) {
		h := newHarness(t, `{name: note, version: 2, input: {type: object}, resource: tool, return_response: true, wrapped: {server: files},
adapter: {kind: mcp, command: [/missing/server], tool: any}, outcomes: [{when: response.status == 0, outcome: succeeded}]}`)
		h.cfg.Adapters = map[string]Adapter{"mcp": NewMCP(NewHTTP(time.Now))}
		h.startDispatcher()
		id := h.submit("note", "note")
		if got := h.awaitSettled(id); got.Outcome != events.OutcomeNoEffect || h.effect(id).Claim != nil || !strings.Contains(string(events.CanonicalOf(got)), "effectd unwrap") {
			t.Errorf("result = %s, want no_effect without a claim, and the way to guard", events.CanonicalOf(got))
		}
	})
}

// A tool is called only if every entry with its name has the schema that the contract pins.
func TestToolMustMatchItsPinnedSchema(t *testing.T) {
	pinned := mcpcall.Tool{Name: "pay", InputSchema: []byte(`{"type":"object","required":["to"]}`)}
	reordered := mcpcall.Tool{Name: "pay", InputSchema: []byte(`{"required": ["to"], "type": "object"}`)}
	changed := mcpcall.Tool{Name: "pay", InputSchema: []byte(`{"type":"object"}`)}
	contract := &operation.MCP{Tool: "pay", SchemaSHA256: pinned.SchemaSHA256()}
	if _, err := findTool([]mcpcall.Tool{reordered}, contract); err != nil {
		t.Errorf("the same schema in another order: error = %v, want none", err)
	}
	for name, tools := range map[string][]mcpcall.Tool{
		"changed": {changed}, "listed twice": {pinned, changed}, "renamed": {{Name: "other", InputSchema: pinned.InputSchema}},
	} {
		if _, err := findTool(tools, contract); err == nil || !strings.HasPrefix(err.Error(), operation.ToolChanged) {
			t.Errorf("%s: error = %v, want the prefix %q", name, err, operation.ToolChanged)
		}
	}
}
