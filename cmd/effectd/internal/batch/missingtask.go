package batch

import (
	"context"
	"strconv"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A missingTaskError is an `unknown_task` error with the budget that the refused work needs.
type missingTaskError struct {
	error
	units []events.Unit
	cost  events.Amounts // nil if it is unknown
}

func (e *missingTaskError) Unwrap() error { return e.error }

// AddBudgets adds to `task open` the flags with which the task covers the rows.
func (e *missingTaskError) AddBudgets(open hint.Command) hint.Command {
	for _, unit := range e.units {
		amount := "N"
		if e.cost != nil {
			amount = strconv.FormatInt(e.cost[unit], 10)
		}
		open = open.With("--budget %s=%s", unit, amount)
	}
	return open
}

// ExplainMissingTask adds the cost of a request to its `unknown_task` error, so that the hint can
// open a task that covers it. It returns any other error unchanged.
func ExplainMissingTask(ctx context.Context, l *client.Client, r wire.PrepareRequest, refusal error) error {
	if !hasCode(refusal, wire.UnknownTask) {
		return refusal
	}
	t, err := fetchTerms(ctx, l, r)
	if err != nil {
		return refusal
	}
	return &missingTaskError{refusal, t.Units, t.boundOf(r.Payload)}
}

// boundOf returns the maximum cost of a payload, or nil if a producer cannot compute it.
func (t *terms) boundOf(raw events.Raw) events.Amounts {
	payload, err := operation.ParsePayload(raw)
	if err != nil {
		return nil
	}
	c, err := t.evaluate(payload)
	if err != nil || c == nil {
		return nil
	}
	return t.amounts(c)
}

// explainMissingTask is like [ExplainMissingTask] for the rows of a summarized plan.
func (p *Plan) explainMissingTask(refusal error) error {
	missing := &missingTaskError{error: refusal, units: p.terms.Units}
	if p.terms.hasCost {
		missing.cost = p.Summary.Total
	}
	return missing
}
