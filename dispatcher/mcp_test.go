package dispatcher

import (
	"strings"
	"testing"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/mcpcall"
)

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
