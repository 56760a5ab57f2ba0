package mcpserver

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Budget is the structured result of the budget tool.
type Budget struct {
	Task      events.TaskID               `json:"task"`
	Open      bool                        `json:"open"`
	ExpiresAt events.Instant              `json:"expires_at,omitzero"`
	Budgets   map[events.Unit]wire.Budget `json:"budgets"`
	// Limits lists the spending limits that are set on the task and on its ancestor tasks.
	Limits []wire.LimitStatus `json:"limits,omitempty"`
}

// addReadOnlyTools registers the budget and effect_status tools.
func (s *Server) addReadOnlyTools() {
	reads := &sdk.ToolAnnotations{ReadOnlyHint: true, IdempotentHint: true, OpenWorldHint: new(false)}
	s.mcp.AddTool(&sdk.Tool{Name: toolBudget, Description: "Returns the remaining budget and any limits on the rate of spending. " +
		"All tools on this server share the same budget.", Annotations: reads,
		InputSchema: jsontext.Value(`{"type": "object", "properties": {}, "additionalProperties": false}`), OutputSchema: jsontext.Value(budgetSchema)}, s.handleBudgetTool)
	s.mcp.AddTool(&sdk.Tool{Name: toolStatus, Description: "Returns the current state of a step. Use this read-only tool to check on a step " +
		"that is being sent, is waiting for a person's approval or has an unknown outcome. " +
		"If you pass no arguments, the tool lists the most recent steps of this run.", Annotations: reads,
		InputSchema: jsontext.Value(`{"type": "object", "additionalProperties": false, "properties": {
			"step": {"type": "string", "description": "The step name used in the original tool call."},
			"effect_id": {"type": "string", "description": "The effect ID from an earlier result, as an alternative to the step."}}}`), OutputSchema: jsontext.Value(resultSchema)}, s.handleStatusTool)
}

// handleStatusTool implements the effect_status tool.
func (s *Server) handleStatusTool(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
	a, argErr := wire.Decode[struct {
		Step     events.CausalID `json:"step"`
		EffectID events.EffectID `json:"effect_id"`
	}](r.Params.Arguments)
	if argErr == nil && a.Step != "" && a.EffectID != "" {
		argErr = wire.FieldError(wire.InvalidRequest, "step", "pass either \"step\" or \"effect_id\", not both")
	}
	if argErr != nil {
		return newRefusedResult(a.Step, argErr).toToolResult()
	}
	ctx, done := s.beginCall(ctx, r, "querying the ledger")
	defer done()
	if a.Step == "" && a.EffectID == "" {
		return s.listSteps(ctx)
	}
	run, step, err := s.findAskedStep(ctx, a.Step, a.EffectID)
	if err != nil {
		return newReadFailureResult(err)
	}
	current, err := s.cfg.Client.Wait(ctx, string(run), string(step))
	if current == nil {
		return newReadFailureResult(err)
	}
	result := s.buildResult(ctx, step, current, nil)
	// looking up an effect that was refused is not a tool error
	result.failed = current.Snapshot() == nil && result.Advice != wire.AdviceWait
	return result.toToolResult()
}

// findAskedStep returns the run and the name of the step that effect_status names in one of two ways.
func (s *Server) findAskedStep(ctx context.Context, step events.CausalID, id events.EffectID) (events.RunID, events.CausalID, error) {
	if step != "" {
		place, err := s.findStep(ctx, step)
		return place.run, step, err
	}
	x, err := s.cfg.Client.Get(ctx, wire.GetRequest{EffectID: id})
	step = events.CausalID(display.OriginalCausalID(&x))
	if err != nil || x.RunID == s.cfg.Run {
		return x.RunID, step, err
	}
	place, err := s.findStep(ctx, step)
	if err == nil && place.run != x.RunID {
		err = wire.NoSuchEffect() // do not reveal effects from other agents' runs
	}
	return x.RunID, step, err
}

// newReadFailureResult returns the tool result for a failed read from the ledger. Such a failure
// does not imply anything about the outcome of an effect.
func newReadFailureResult(err error) (*sdk.CallToolResult, error) {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return newRefusedResult("", refusal).toToolResult()
	}
	return Result{Code: wire.LedgerUnavailable, summary: "The ledger is not responding.", Next: "Try again."}.toToolResult()
}

// handleBudgetTool implements the budget tool.
func (s *Server) handleBudgetTool(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
	if _, argErr := wire.Decode[struct{}](r.Params.Arguments); argErr != nil {
		return newRefusedResult("", argErr).toToolResult()
	}
	ctx, done := s.beginCall(ctx, r, "querying the ledger")
	defer done()
	t, err := s.fetchTask(ctx)
	if err != nil {
		r, err := newReadFailureResult(err)
		// an error result would not match this tool's output schema
		r.StructuredContent, r.IsError = nil, true
		return r, err
	}
	b := Budget{Task: t.TaskID, Open: t.Closed == nil, ExpiresAt: t.ExpiresAt, Budgets: t.Budgets, Limits: slices.Concat(t.Limits, t.InheritedLimits)}
	words := "Budget of task " + string(t.TaskID) + ", valid until " + t.ExpiresAt.Time().UTC().Format(time.RFC3339) + ":"
	if !b.Open {
		words = "The task " + string(t.TaskID) + " is closed and accepts no new requests. Its budget was:"
	}
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		v := t.Budgets[u]
		words += fmt.Sprintf("\n%s: %d left of %d; %d spent, %d held", u, v.Available, v.Max, v.Spent, v.Reserved)
		if v.Unknown > 0 {
			words += fmt.Sprintf(" (including %d for effects that may have happened)", v.Unknown)
		}
	}
	for _, l := range b.Limits {
		words += "\n" + formatLimit(l)
	}
	return newToolResult(b, words, false)
}

// formatLimit describes a limit and its current usage.
func formatLimit(l wire.LimitStatus) string {
	text := fmt.Sprintf("Limit: %d %s per %s", l.Max, l.Unit, l.Window)
	if l.Per != "" {
		text += " for each " + string(l.Per)
	}
	if l.IsSoft() {
		text += " (exceeding this limit requires a person's approval)"
	}
	if l.LimitUse == nil {
		return text
	}
	text += fmt.Sprintf("; %d used, %d left", l.Used, l.Available)
	switch resets := l.ResetsAt.Add(time.Second - 1).Time().Format(time.RFC3339); {
	case l.Window.IsCalendar():
		text += "; resets at " + resets
	case l.ResetsAt != 0:
		text += "; earlier usage starts to expire at " + resets
	}
	return text
}
