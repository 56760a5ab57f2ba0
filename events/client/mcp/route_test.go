package mcp

import (
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// A refresh can remove a tool from the SDK's list while a call is being routed. The SDK's answer,
// "unknown tool", would hide the result of a step that was paid (invariant T4).
func TestCallOutlivesRemovalOfItsTool(t *testing.T) {
	url := startNATS(t)
	startFakeLedger(t, url)
	s := newTestServer(t, url)
	session := connectSession(t, s)
	s.mcp.RemoveTools("charge", toolBudget, toolStatus)
	for _, params := range []*sdk.CallToolParams{newChargeParams("pay"), {Name: toolBudget}, {Name: toolStatus}} {
		if r, err := session.CallTool(t.Context(), params); err != nil || r.IsError {
			t.Errorf("%s: %+v, %v", params.Name, r, err)
		}
	}
}
