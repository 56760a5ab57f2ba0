package dispatcher

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// approvalGap is how long after the latest approval a write waits for an earlier, undecided one.
// Calls that are approved together reach the ledger one by one, in any order. An unlimited wait
// would let one forgotten call block its server.
const approvalGap = 2 * time.Second

// serverWrittenBy returns the wrapped server of which e calls a write, or "".
func serverWrittenBy(s *aggregate.State, e *aggregate.Effect) string {
	o := s.Operation(e.Prepared.Binding.Operation, e.Prepared.Binding.OperationVersion)
	if o == nil || o.Contract.Wrapped == nil || o.Contract.ReadOnly {
		return ""
	}
	return o.Contract.Wrapped.Server
}

// enqueueNextWrites queues the next write of each idle wrapped server (invariant D13), given all
// admitted writes by server. It reports whether a write may become due without a change of the
// state. Only the leader's scan calls it.
func (d *Dispatcher) enqueueNextWrites(s *aggregate.State, admitted map[string][]*aggregate.Effect) (needsRescan bool) {
	for server, writes := range admitted {
		isQueued := slices.ContainsFunc(writes, func(e *aggregate.Effect) bool { return d.scheduler.Has(e.ID) })
		writes = slices.DeleteFunc(writes, func(e *aggregate.Effect) bool { return !isClaimable(s, e) })
		claimable := len(writes)
		writes = slices.DeleteFunc(writes, func(e *aggregate.Effect) bool { return d.remainingDelay(s, e) > 0 })
		needsRescan = needsRescan || len(writes) < claimable
		if len(writes) == 0 || len(listWrites(s, server, wire.StateDispatched)) > 0 {
			continue
		}
		next := slices.MinFunc(writes, compareRequests)
		if isQueued || d.awaitsEarlierApproval(s, next, writes) {
			needsRescan = true
			continue
		}
		d.scheduler.Add(newTicket(s, next))
	}
	return needsRescan
}

func (d *Dispatcher) awaitsEarlierApproval(s *aggregate.State, next *aggregate.Effect, admitted []*aggregate.Effect) bool {
	now := d.ledgerTime(d.cfg.Now())
	isJustApproved := func(e *aggregate.Effect) bool {
		return e.Admission.Position.Seq > e.PreparedIn.Seq && now.Sub(e.UpdatedAt) < approvalGap
	}
	isEarlier := func(e *aggregate.Effect) bool { return compareRequests(e, next) < 0 }
	return slices.ContainsFunc(admitted, isJustApproved) &&
		slices.ContainsFunc(listWrites(s, serverWrittenBy(s, next), wire.StatePrepared), isEarlier)
}

func listWrites(s *aggregate.State, server string, in wire.State) (writes []*aggregate.Effect) {
	s.Longest(in, func(e *aggregate.Effect, _ events.Instant) bool {
		if serverWrittenBy(s, e) == server {
			writes = append(writes, e)
		}
		return true
	})
	return writes
}

func compareRequests(a, b *aggregate.Effect) int {
	return cmp.Or(cmp.Compare(a.PreparedIn.Seq, b.PreparedIn.Seq), cmp.Compare(a.PreparedIn.Index, b.PreparedIn.Index))
}
