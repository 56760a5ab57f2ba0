package capacity

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// usageHorizons lists the future times that a usage report covers, as offsets from the current
// time. For each of these times, the report counts the records that will be eligible for garbage
// collection by then.
var usageHorizons = []time.Duration{0, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour, 365 * 24 * time.Hour}

// ServeUsage serves a report of the ledger's resource usage, limited to the data that the caller's
// tenant may see.
func (c *Meter) ServeUsage(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	state := c.Store.Projection.State()
	user, known := state.User(events.ActorOf(r.Tenant, r.Principal))
	if !known || !wire.LedgerUsage.Spec().Allows(user.Role) {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read the ledger's usage")
	}
	if _, refusal := wire.Decode[wire.EmptyRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	head := state.Head()
	u := wire.UsageReply{Limits: head.Limits, Items: sumHoldingsByPrincipal(state, r.Tenant), LogKept: ledger.Kept(state), Payloads: c.Payloads.Usage(ctx), Position: head.Last,
		Usage:    wire.Usage{EffectRecords: int64(state.EffectCount()), LiveBytes: head.LiveBytes, LogBytes: c.LogBytes(ctx)},
		LiveKept: state.Held() - head.LiveBytes}
	u.LogFree = max(0, min(c.LogCapacity().Free, u.Limits.LogBytes-u.Usage.LogBytes)-u.LogKept)
	var by []events.Instant
	for _, h := range usageHorizons {
		by = append(by, c.Ledger.Instant().Add(h))
	}
	for i, n := range state.CollectableAt(by...) {
		u.Collectable = append(u.Collectable, wire.Collectable{By: by[i], Records: n})
	}
	return u, nil
}

// sumHoldingsByPrincipal totals a tenant's records by principal and operation. The records of all
// other tenants are combined in one row.
func sumHoldingsByPrincipal(s *aggregate.State, tenant events.Tenant) []wire.Holding {
	type owner struct {
		principal events.Principal
		operation events.OperationName
	}
	sums := map[owner]*wire.Holding{}
	s.EachTotal(func(t *aggregate.Total) bool {
		key := owner{}
		if t.Tenant == tenant {
			key = owner{t.Principal, t.Operation}
		}
		h := sums[key]
		if h == nil {
			h = &wire.Holding{Principal: key.principal, Operation: key.operation}
			sums[key] = h
		}
		h.Records += t.Records()
		h.Bytes += t.Bytes
		h.Open += t.Open()
		h.Protected += t.Protected
		return true
	})
	out := make([]wire.Holding, 0, len(sums))
	for _, h := range sums {
		out = append(out, *h)
	}
	slices.SortFunc(out, func(a, b wire.Holding) int {
		return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Operation, b.Operation))
	})
	return out
}
