package view

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/paging"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// Default and maximum values of --limit.
const (
	DefaultPageRows = 50
	MaxPageRows     = paging.MaxRows
)

// UnsentStates are the states in which an effect is canceled when it loses its authority.
var UnsentStates = []wire.State{wire.StatePrepared, wire.StatePermitted, wire.StateAdmitted}

// ListInStates returns every effect that matches r in any of the states. The states must be in the
// order in which effects pass through them, so that an effect that advances is not missed.
func ListInStates(ctx context.Context, l *client.Client, r wire.ListRequest, states ...wire.State) (all []wire.Effect, _ error) {
	seen := map[events.EffectID]bool{}
	for _, state := range states {
		r.State = string(state)
		err := paging.EachEffect(ctx, l, r, func(x *wire.Effect) {
			if !seen[x.EffectID] {
				all, seen[x.EffectID] = append(all, *x), true
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// ListNotDone returns the ID, the business key and the maximum cost of every step that matches r.
func ListNotDone(ctx context.Context, l *client.Client, r wire.ListRequest) (all []wire.Effect, _ error) {
	err := paging.EachEffect(ctx, l, r, func(x *wire.Effect) {
		all = append(all, wire.Effect{EffectID: x.EffectID, BusinessKey: x.BusinessKey, MaxCost: x.MaxCost})
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// CheckAttentionSupport keeps an older ledger from looking as if nothing needed attention.
func CheckAttentionSupport(ctx context.Context, l *client.Client) error {
	status, err := l.Status(ctx)
	if err != nil || status.Format >= 6 {
		return err
	}
	return cli.CheckLogFormat(&status)
}
