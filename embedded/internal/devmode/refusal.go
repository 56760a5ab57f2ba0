package devmode

import (
	"context"
	"fmt"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// ShowMissingFile wraps the handler of `effect.begin` on a node that has no [Assistant].
func ShowMissingFile(begin endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := begin(ctx, r)
		if refusal == nil || refusal.Code != wire.UnknownOperation {
			return reply, refusal
		}
		call, invalid := wire.Decode[wire.BeginRequest](r.Body)
		if invalid != nil {
			return nil, invalid
		}
		return nil, wire.FieldError(wire.UnknownOperation, "operation", fmt.Sprintf(
			"operation %s is not registered; add this file to the node as operations/%[1]s.yaml, and run effectd policy apply:\n\n%s",
			call.Operation, Draft(call.Operation, call.Payload)))
	}
}

// ShowMissingBudget wraps the handler of `effect.begin`, and adds the command that provides a budget.
func ShowMissingBudget(begin endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := begin(ctx, r)
		if refusal == nil || refusal.Effect == nil || refusal.Shortfall == nil || refusal.Shortfall.Kind != events.ShortfallNoBudget {
			return reply, refusal
		}
		explained, s := *refusal, refusal.Shortfall
		explained.Message += fmt.Sprintf("; an operator can add a budget, which must cover at least this call: effectd task amend %s --budget %s=%d",
			words.ShellWord(string(s.TaskID)), s.Unit, refusal.Effect.MaxCost[s.Unit])
		return nil, &explained
	}
}
