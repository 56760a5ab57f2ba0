package embedded

import (
	"context"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

func (n *Node) newMarkGuard() (*safeguard.Guard, error) {
	s := n.store
	return safeguard.NewGuard(safeguard.Config{Dir: n.dir, Node: n.self.Node, Connections: n.connections, JetStream: n.js,
		Ledger: n.ledger, Problems: &n.monitor.Problems, Publish: n.announcer.publishVerdict,
		Store: safeguard.Store{Log: s.log, Created: s.created, Projection: s.projection, Fault: s.fault, AnchorErr: s.anchorErr,
			IsAnchorMissing: s.isAnchorMissing, Anchor: s.anchorMark, Mark: s.Mark}})
}

// serveMarks answers the other nodes' requests for this node's marks, and keeps comparing the log
// with the marks, until ctx is canceled.
func (n *Node) serveMarks(ctx context.Context) error {
	stop, err := n.marks.Serve()
	if err != nil {
		return err
	}
	n.spawn(ctx, func(ctx context.Context) { n.marks.YieldOnRequest(ctx, n.restart) }, func(ctx context.Context) {
		n.marks.Watch(ctx, streamCheckInterval, n.restart)
		<-ctx.Done()
		stop()
	})
	return nil
}

// markStatuses returns the marks of every running node and the marks that they share, if the caller
// is an operator or an auditor.
func (n *Node) markStatuses(ctx context.Context, caller aggregate.Caller) (all []wire.MarkStatus) {
	state := n.newestState()
	if u, ok := state.User(caller.Actor()); !ok || u.Role != events.RoleOperator && u.Role != events.RoleAuditor {
		return nil
	}
	found, _ := trust.MarksOfPeers([]marks.Peer{{Node: n.self.Node, Marks: n.marks.OwnMarks()}})
	found = append(found, marksOfReports(n.peerReports())...)
	if end := n.marks.ArchiveEnd(); end != nil {
		found = append(found, *end)
	}
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	published, _ := trust.ReadStreamMarks(ctx, n.js, n.dir.Home.LedgerID())
	for _, m := range append(found, published...) {
		s := wire.MarkStatus{Name: string(m.Kind), Node: m.Node, Location: m.Location, Seq: m.Seq}
		if m.Seq > 0 {
			s.AgeMS = max(0, n.ledger.Instant().Sub(m.Time).Milliseconds())
		}
		all = append(all, s)
	}
	return all
}

// marksOfReports returns the marks in the health reports of other nodes.
func marksOfReports(reports []nodeReport) (all []marks.Mark) {
	for _, r := range reports {
		for _, m := range r.Marks {
			m.Node = r.Node
			all = append(all, m)
		}
	}
	return all
}
