package projector

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// getRun handles a `run.get` request. A run is visible to the producer that started it, and to the
// operators and auditors in the same tenant.
func (q *Queries) getRun(ctx context.Context, c aggregate.Caller, r wire.RunRequest) (any, *wire.Error) {
	if refusal := q.awaitMinPosition(ctx, "", 0); refusal != nil {
		return nil, refusal
	}
	state := q.projection.State()
	user, known := state.User(c.Actor())
	run := state.Run(c.Tenant, r.RunID)
	oversees := user.Role == events.RoleOperator || user.Role == events.RoleAuditor
	if !known || run == nil || !oversees && (user.Role != events.RoleProducer || !state.Began(run, c)) {
		return nil, wire.NoSuchRun()
	}
	return state.RunView(run, q.projection.now(state)), nil
}
