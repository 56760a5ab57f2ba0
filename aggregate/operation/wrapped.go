package operation

import (
	"github.com/go-json-experiment/json"
)

// Wrapped describes how `effectd mcp --server` presents an MCP tool as its own server does. It has
// no influence on what is sent.
type Wrapped struct {
	Server       string // the name under which the tool's server is presented
	Instructions string // the server's instructions for agents; may be empty
	// Definition is a JSON object with members of the tool's entry in `tools/list`. It may be empty.
	Definition string
}

func (c *compiler) parseWrappedSection(out *Contract, n *node) {
	if n == nil {
		return
	}
	s := c.parseSection(n, "server", "instructions", "definition")
	out.Wrapped = &Wrapped{Server: c.parseStringValue(s.requireField("server")), Instructions: c.parseStringValue(s.get("instructions")),
		Definition: c.parseStringValue(s.get("definition"))}
	var members map[string]any
	if d := out.Wrapped.Definition; d != "" && (json.Unmarshal([]byte(d), &members) != nil || members == nil) {
		c.errorf(s.get("definition"), "must be a string that contains a JSON object")
	}
	if out.Kind != KindMCP || !out.ReturnResponse {
		c.errorf(n, `this section requires an adapter of kind mcp, and "return_response: true"`)
	}
}
