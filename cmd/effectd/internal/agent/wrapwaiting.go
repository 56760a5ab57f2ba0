package agent

import (
	"context"
	"fmt"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/wrap"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A canceledCall is a call that was waiting before `effectd wrap`, and will now never be sent.
type canceledCall struct {
	EffectID  events.EffectID      `json:"effect_id"`
	Operation events.OperationName `json:"operation"`
	Step      events.CausalID      `json:"step"`
	Cause     string               `json:"cause"`
}

func (x canceledCall) describe() string {
	return fmt.Sprintf("Canceled the waiting call %s of %s (step %s), because %s.", x.EffectID, x.Operation, x.Step, x.Cause)
}

// readCalls returns the calls of the operations that have a version which is not read-only.
func readCalls(ctx context.Context, c *client.Client, operations []wire.Operation) (wrap.Calls, error) {
	isWrite := map[events.OperationName]bool{}
	for _, o := range operations {
		isWrite[o.Name] = isWrite[o.Name] || !o.ReadOnly
	}
	calls := wrap.Calls{Made: map[string]bool{}}
	// The states are in the order in which effects pass through them, so that none is missed.
	for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted, wire.StateDispatched, wire.StateUnknown} {
		for r := (wire.ListRequest{State: string(state)}); ; {
			page, err := c.List(ctx, r)
			if err != nil {
				return calls, err
			}
			for _, x := range page.Items {
				if isWrite[x.Operation] {
					calls.Open, calls.Made[string(x.Operation)] = append(calls.Open, x), true
				}
			}
			r.Cursor = page.Cursor
			if r.Cursor == "" {
				break
			}
		}
	}
	// Unlike a list, the report also covers collected effects.
	report, err := wire.ReadWholeReport(wire.ReportRequest{By: []wire.Dimension{wire.ByOperation}},
		func(r wire.ReportRequest) (wire.Report, error) { return c.Report(ctx, r) })
	called := report.Restricted // the policy may hide their calls
	for _, row := range report.Items {
		called = append(called, row.Operation)
	}
	for _, name := range called {
		if isWrite[name] {
			calls.Made[string(name)] = true
		}
	}
	return calls, err
}

// cancelAbandoned cancels waiting calls whose server is about to be replaced.
func (l *agentLedger) cancelAbandoned(waiting []wire.Effect) (canceled []canceledCall, err error) {
	if len(waiting) == 0 {
		return nil, nil
	}
	const cause = "its server was replaced"
	err = l.asOperator(func(ctx context.Context, c *client.Client) error {
		for _, x := range waiting {
			if _, err := c.Revoke(ctx, wire.EffectReasonRequest{EffectID: x.EffectID, Reason: cause}); err != nil {
				return fmt.Errorf("cancel the call %s (step %s), so no server was imported: %w", x.EffectID, x.CausalID, err)
			}
			canceled = append(canceled, canceledCall{x.EffectID, x.Operation, x.CausalID, cause})
		}
		return nil
	})
	return canceled, err
}

// findCanceled returns the open calls that were waiting, and whose operation has been retired since.
func (l *agentLedger) findCanceled(open []wire.Effect) (canceled []canceledCall, err error) {
	waiting := slices.DeleteFunc(slices.Clone(open), func(x wire.Effect) bool { return !wrap.IsWaiting(x) })
	if len(waiting) == 0 {
		return nil, nil
	}
	err = l.asOperator(func(ctx context.Context, c *client.Client) error {
		all, err := c.Operations(ctx)
		if err != nil {
			return err
		}
		for _, x := range waiting {
			if !slices.ContainsFunc(all.Items, func(o wire.Operation) bool { return o.Retired && o.Name == x.Operation && o.Version == x.Version }) {
				continue
			}
			// The effect may have been sent just before the retirement.
			if x, err = c.Get(ctx, wire.GetRequest{EffectID: x.EffectID}); err != nil {
				return err
			}
			if x.Reason == events.ReasonOperationRetired || x.State == wire.StateAdmitted {
				canceled = append(canceled, canceledCall{x.EffectID, x.Operation, x.CausalID, "its tool has changed"})
			}
		}
		return nil
	})
	return canceled, err
}
