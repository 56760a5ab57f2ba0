package embedded

import (
	"context"
	"slices"

	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// handOverIfUnfit transfers leadership to a ready standby while this node cannot do all of a
// leader's work. It runs until it has done so, or ctx is canceled.
func (n *Node) handOverIfUnfit(ctx context.Context) {
	for ; ctx.Err() == nil; wait.For(ctx, wait.UntilTick(site.HealthInterval)) {
		reason := n.unfitReason()
		if reason == "" {
			continue
		}
		for _, standby := range n.peers.refreshReports(ctx) {
			// A successful handover makes this node step down, which cancels ctx. Ignore the
			// cancellation so that it is not mistaken for a failed handover.
			if standby.Ready && !standby.isRepairing() && n.member.HandOverTo(context.WithoutCancel(ctx), standby.Incarnation) {
				n.logger.Warn("transferred leadership to a standby, because "+reason, "leader", standby.Node)
				return
			}
		}
	}
}

// unfitReason returns why another node should lead, or "". Each reason also rules this node out
// as a successor, so leadership does not bounce between two nodes.
func (n *Node) unfitReason() string {
	switch {
	case n.keys.IsBlocked():
		return "this node lacks the ledger's current keys"
	case n.capacity.FullReason() != "" || n.capacity.ClaimsBlockedReason() != "":
		return "this node's disk is full or not writable"
	case n.store.Projection.Fault() != nil:
		return "this node is repairing its projection"
	}
	return ""
}

// isLastChoice reports whether a running node is known to lack one of the ledger's keys, or to be
// repairing its projection.
func (n *Node) isLastChoice(node events.Incarnation) bool {
	if node == n.self.Incarnation {
		return n.keys.LacksAny() || n.store.Projection.Fault() != nil
	}
	return slices.ContainsFunc(n.peers.knownReports(), func(r nodeReport) bool { return r.Incarnation == node && (r.LacksKeys || r.isRepairing()) })
}

func (r nodeReport) isRepairing() bool { return r.hasFinding(store.RepairCheck) }

func (r nodeReport) hasFinding(id string) bool {
	return slices.ContainsFunc(r.Findings, func(f wire.Finding) bool { return f.ID == id })
}
