package mcpserver

import (
	"context"
	"testing"
	"time"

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

// Routing limits the time of a call (invariant T6).
func TestRoutedCallHasTimeLimit(t *testing.T) {
	url := startNATS(t)
	startFakeLedger(t, url)
	var deadline time.Time
	next := func(ctx context.Context, _ string, _ sdk.Request) (sdk.Result, error) {
		deadline, _ = ctx.Deadline()
		return &sdk.CallToolResult{}, nil
	}
	s, began := newTestServer(t, url), time.Now()
	_, err := s.routeCall(t.Context(), &sdk.CallToolRequest{Params: &sdk.CallToolParamsRaw{Name: "unknown"}}, next)
	if err != nil || deadline.Sub(began) < AnswerWithin/2 || time.Until(deadline) >= AnswerWithin {
		t.Errorf("the call has %v (error: %v), want a little less than %v", deadline.Sub(began), err, AnswerWithin)
	}
}
