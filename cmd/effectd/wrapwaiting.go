package main

import (
	"context"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A canceledCall is a call that was waiting before `effectd wrap`, and will now never be sent.
type canceledCall struct {
	EffectID  events.EffectID      `json:"effect_id"`
	Operation events.OperationName `json:"operation"`
	Step      events.CausalID      `json:"step"`
}

// listWaiting returns the effects that have not been sent yet, but still can be.
func (l *agentLedger) listWaiting() (all []wire.Effect, err error) {
	if l.home == nil {
		return nil, nil
	}
	err = l.asOperator(func(ctx context.Context, c *client.Client) error {
		// The states are in the order in which effects pass through them, so that none is missed.
		for _, state := range []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted} {
			for r := (wire.ListRequest{State: string(state)}); ; {
				page, err := c.List(ctx, r)
				if err != nil {
					return err
				}
				if all, r.Cursor = append(all, page.Items...), page.Cursor; r.Cursor == "" {
					break
				}
			}
		}
		return nil
	})
	return all, err
}

func countByOperation(effects []wire.Effect) map[events.OperationName]int {
	counts := map[events.OperationName]int{}
	for _, x := range effects {
		counts[x.Operation]++
	}
	return counts
}

// findCanceled returns those of the waiting effects whose operation has been retired since.
func (l *agentLedger) findCanceled(waiting []wire.Effect) (canceled []canceledCall, err error) {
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
				canceled = append(canceled, canceledCall{x.EffectID, x.Operation, x.CausalID})
			}
		}
		return nil
	})
	return canceled, err
}
