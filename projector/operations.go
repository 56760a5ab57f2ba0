package projector

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// operations answers operation.list: every registered version, and which of them a producer
// need not ask for.
func (q *Queries) operations(ctx context.Context, c aggregate.Caller, _ wire.EmptyRequest) (any, *wire.Error) {
	if refusal := q.Fresh(ctx); refusal != nil {
		return nil, refusal
	}
	state := q.projection.State()
	user, known := state.User(c.Actor())
	if !known {
		return nil, wire.NotInTable()
	}
	out := &wire.List[wire.Operation]{Position: state.Head().Last}
	for _, o := range state.Operations() {
		view := state.OperationView(o)
		view.Refused = user.Role == events.RoleProducer && !state.MayAsk(user, o)
		out.Items = append(out.Items, view)
	}
	return out, nil
}
