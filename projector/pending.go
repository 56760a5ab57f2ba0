package projector

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// listPending handles `permit.pending` requests. It returns the effects that the caller is allowed
// to approve, newest first. A page can have a cursor to further results even if it is not full.
func (q *Queries) listPending(ctx context.Context, c aggregate.Caller, r wire.PendingRequest) (any, *wire.Error) {
	limit, refusal := resolvePageLimit(r.Limit, maxPageSize)
	if refusal != nil {
		return nil, refusal
	}
	f := filter{caller: c, state: wire.StatePrepared}
	before, refusal := f.parseCursor(r.Cursor)
	if refusal != nil {
		return nil, refusal
	}
	if refusal := q.awaitMinPosition(ctx, r.MinPosition, 0); refusal != nil {
		return nil, refusal
	}
	if user, known := q.projection.State().User(c.Actor()); !known {
		return nil, wire.NotInTable()
	} else if user.Role != events.RoleApprover {
		return nil, wire.NewError(wire.Forbidden, "only approvers can list the effects that are waiting for approval")
	}
	var out *page[*wire.Pending]
	begin := func(s *aggregate.State) pageBuilder {
		at := q.projection.now(s)
		out = newPage(s, &f, limit, func(e *aggregate.Effect) (*wire.Pending, int64) {
			v := s.Pending(c, e, at)
			if v == nil || v.Signed && r.EffectID == "" {
				return nil, 0
			}
			return v, int64(len(events.CanonicalOf(v)))
		})
		return out
	}
	if r.EffectID != "" {
		begin(q.projection.State()).add(r.EffectID)
	} else if refusal := q.fillPage(ctx, &f, before, begin); refusal != nil {
		return nil, refusal
	}
	reply := &wire.PendingList{Pending: make([]wire.Pending, len(out.Items)), Cursor: out.Cursor, Position: out.Position}
	for i, v := range out.Items {
		reply.Pending[i] = *v
	}
	return reply, nil
}
