package mcp

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/go-json-experiment/json/jsontext"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// Budget is how the task stands, for a model.
type Budget struct {
	Task      events.TaskID               `json:"task"`
	Open      bool                        `json:"open"`
	ExpiresAt events.Instant              `json:"expires_at,omitzero"`
	Budgets   map[events.Unit]wire.Budget `json:"budgets"`
}

// addReads adds the tools that only read.
func (s *Server) addReads() {
	closed := false
	reads := &sdk.ToolAnnotations{ReadOnlyHint: true, IdempotentHint: true, OpenWorldHint: &closed}
	s.mcp.AddTool(&sdk.Tool{Name: toolBudget, Description: "What is left of the budget that every tool here is paid from.", Annotations: reads,
		InputSchema: jsontext.Value(`{"type": "object", "properties": {}, "additionalProperties": false}`), OutputSchema: jsontext.Value(budgetSchema)}, s.budget)
	s.mcp.AddTool(&sdk.Tool{Name: toolStatus, Description: "What became of a step: ask it after a result said that something is being sent, waits for a person or is unknown. Without arguments it lists the latest steps of this run. It changes nothing.", Annotations: reads,
		InputSchema: jsontext.Value(`{"type": "object", "additionalProperties": false, "properties": {
			"step": {"type": "string", "description": "The step that the tool was called with."},
			"effect_id": {"type": "string", "description": "Or the effect_id of its result."}}}`), OutputSchema: jsontext.Value(resultSchema)}, s.status)
}

// status says how one effect of the run stands.
func (s *Server) status(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
	a, fault := wire.Decode[struct {
		Step     events.CausalID `json:"step"`
		EffectID events.EffectID `json:"effect_id"`
	}](r.Params.Arguments)
	if fault == nil && a.Step != "" && a.EffectID != "" {
		fault = wire.FieldError(wire.InvalidRequest, "step", "give a step or an effect_id, not both")
	}
	if fault != nil {
		return refused(a.Step, fault).answer()
	}
	ctx, done := s.answering(ctx, r, "the ledger is asked")
	defer done()
	if a.Step == "" && a.EffectID == "" {
		return s.steps(ctx)
	}
	if a.Step == "" {
		x, err := s.cfg.Client.Get(ctx, wire.GetRequest{EffectID: a.EffectID})
		if err == nil && x.RunID != s.cfg.Run {
			err = wire.NoSuchEffect() // another run is another agent's
		}
		if err != nil {
			return unread(err)
		}
		a.Step = stepOf(&x)
	}
	became, err := s.cfg.Client.Wait(ctx, string(s.cfg.Run), string(a.Step))
	if became == nil {
		return unread(err)
	}
	result := resultFrom(a.Step, became, nil)
	result.failed = became.Snapshot() == nil // what was refused is no fault of the question
	return result.answer()
}

// unread says why nothing could be read: nobody knows less than before.
func unread(err error) (*sdk.CallToolResult, error) {
	var refusal *wire.Error
	if errors.As(err, &refusal) {
		return refused("", refusal).answer()
	}
	return Result{Code: wire.LedgerUnavailable, what: "The ledger does not answer.", Next: "Ask again."}.answer()
}

// budget says how the task stands.
func (s *Server) budget(ctx context.Context, r *sdk.CallToolRequest) (*sdk.CallToolResult, error) {
	if _, fault := wire.Decode[struct{}](r.Params.Arguments); fault != nil {
		return refused("", fault).answer()
	}
	ctx, done := s.answering(ctx, r, "the ledger is asked")
	defer done()
	t, err := s.task(ctx)
	if err != nil {
		r, err := unread(err)
		r.StructuredContent, r.IsError = nil, true // it is no budget
		return r, err
	}
	b := Budget{Task: t.TaskID, Open: t.Closed == nil, ExpiresAt: t.ExpiresAt, Budgets: t.Budgets}
	words := "The task " + string(t.TaskID) + " has, until " + t.ExpiresAt.Time().UTC().Format(time.RFC3339) + ":"
	if !b.Open {
		words = "The task " + string(t.TaskID) + " is closed: nothing can be asked for any more. It had:"
	}
	for _, u := range slices.Sorted(maps.Keys(t.Budgets)) {
		v := t.Budgets[u]
		words += fmt.Sprintf("\n%s: %d left of %d; %d spent, %d held", u, v.Available, v.Max, v.Spent, v.Reserved)
		if v.Unknown > 0 {
			words += fmt.Sprintf(", %d of it for what has possibly happened", v.Unknown)
		}
	}
	return answer(b, words, false)
}
