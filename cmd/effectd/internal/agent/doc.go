// Package agent implements the commands that put a ledger between an agent and its tools: guard,
// mcp, unwrap and stop.
package agent
