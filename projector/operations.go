package projector

import (
	"context"
	"slices"
	"strconv"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// maxOperationPageBytes is the size limit of an operation list page. The limit is close to the
// maximum message size, because clients that ignore the cursor expect the complete list whenever it
// fits in one message.
const maxOperationPageBytes = 2<<20 - 16<<10

// operationCursor returns the cursor for a page that ends with o. Cursors stay valid because
// operation versions are never removed.
func operationCursor(o *aggregate.Operation) string {
	return string(o.Contract.Name) + "/" + strconv.FormatInt(o.Contract.Version, 10)
}

// listOperations handles `operation.list` requests. It returns every registered version of every
// operation. If the caller is a producer, it also flags the versions that the policy would never
// allow that producer to use.
func (q *Queries) listOperations(ctx context.Context, c aggregate.Caller, r wire.OperationListRequest) (any, *wire.Error) {
	if refusal := q.Fresh(ctx); refusal != nil {
		return nil, refusal
	}
	state := q.projection.State()
	user, known := state.User(c.Actor())
	if !known {
		return nil, wire.NotInTable()
	}
	out := &wire.List[wire.Operation]{Position: state.Head().Last}
	all, size := state.Operations(), 0
	if r.Cursor != "" {
		last := slices.IndexFunc(all, func(o *aggregate.Operation) bool { return operationCursor(o) == r.Cursor })
		if last < 0 {
			return nil, wire.FieldError(wire.InvalidRequest, "cursor", "is not a valid cursor for this ledger; pass the "+
				"cursor from the previous page unchanged")
		}
		all = all[last+1:]
	}
	for i, o := range all {
		view := state.OperationView(o)
		view.Refused = user.Role == events.RoleProducer && !state.MayAsk(user, o)
		size += len(events.CanonicalOf(&view)) + 1
		if i > 0 && (size > maxOperationPageBytes || int64(i) == r.Limit) {
			out.Cursor = operationCursor(all[i-1])
			break
		}
		out.Items = append(out.Items, view)
	}
	return out, nil
}
