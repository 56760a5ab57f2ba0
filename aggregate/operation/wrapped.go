package operation

// Wrapped marks an MCP tool that `effectd wrap` has imported, up to version 0.10.0. Such a contract
// still compiles, because logs contain it, but a node retires it, and never calls its tool.
type Wrapped struct {
	Server string // the name under which the tool's server was presented
}

func (c *compiler) parseWrappedSection(out *Contract, n *node) {
	if n == nil {
		return
	}
	if c.proposed {
		c.errorf(n, "wrap was removed, so this file cannot be registered; delete it and any policy that names it; to keep using the tool, "+
			"run effectd unwrap FILE and then effectd guard FILE --write, where FILE is your MCP client's configuration")
		return
	}
	s := c.parseSection(n, "server", "instructions", "definition")
	out.Wrapped = &Wrapped{Server: c.parseStringValue(s.requireField("server"))}
	if out.Kind != KindMCP || !out.ReturnResponse {
		c.errorf(n, `this section requires an adapter of kind mcp, and "return_response: true"`)
	}
}
