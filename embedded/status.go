package embedded

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
)

// Ready returns the node's serving status.
func (n *Node) Ready() Ready {
	reason := n.ledger.Distrusted()
	return Ready{Ready: true, Trusted: reason == "", Reason: reason, Newer: eventlog.SaysNewer(reason), Standby: !n.ledger.HasWriter(), NATSURL: n.connections.url,
		LedgerID: string(n.dir.home.LedgerID()), Data: n.dir.home.Dir(), ConsoleURL: n.announcer.consoleURL, APIURL: n.announcer.apiURL, MetricsURL: n.metricsURL()}
}

// Name returns the name that identifies this node in the log.
func (n *Node) Name() string { return n.self.Node }

// Writes reports whether this node is the leader.
func (n *Node) Writes() bool { return n.ledger.IsLeader() }

// Acknowledged returns the sequence number of the last entry that any node may have acknowledged to
// a caller. If the log does not respond, it returns the last sequence number that this node knows
// of. While the log is untrusted, it returns 0, because no new entries are acknowledged in that
// state.
func (n *Node) Acknowledged() uint64 {
	ledger := n.ledger
	if ledger.Distrusted() != "" {
		return 0
	}
	seq := ledger.State().Seq()
	if !n.connections.isShared() {
		return seq
	}
	for range 2 { // retry once, in case this process stalled and missed the reply
		if last, err := n.store.lastSeq(time.Second); err == nil {
			return max(seq, last)
		}
	}
	return seq
}

// Distrust marks the ledger as untrusted, which permanently stops this node from writing. Code that
// reads the log calls Distrust when it finds damage.
func (n *Node) Distrust(reason string) { n.ledger.Distrust(reason) }

// Standing returns the parts of the ledger's status that the projection cannot provide.
func (n *Node) Standing() projector.Standing {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	v := n.healthSnapshot()
	if v.Feed = n.feed.Status(ctx); v.Feed.Behind == 0 {
		v.FeedLate = 0
	}
	s := projector.Standing{Trusted: v.Distrusted == "", Reason: v.Distrusted, ClockTrusted: v.ClockTrusted, Standby: !n.ledger.HasWriter(), Dispatching: v.Dispatching,
		Node: n.self.Node, Program: Program, LogBytes: n.capacity.logBytes(ctx), Intake: n.queue.status(ctx), Heads: n.checkpoints.status(ctx, n.ledger.HasWriter()), Feed: v.Feed}
	s.Feed.Reason = v.FeedReason()
	var others []nodeReport
	if n.peers != nil {
		others = n.peers.refreshReports(context.Background())
	}
	troubles, warnings := formatFindings(&v, func(f monitor.Finding) bool { return !f.Dedicated && (!f.Local || len(others) == 0) })
	if len(others) > 0 {
		all := append(others, n.buildReportFromView(&v))
		slices.SortFunc(all, compareReports)
		troubles = append(prefixWithNodeNames(all, func(r nodeReport) []string { return r.Troubles }), troubles...)
		warnings = append(prefixWithNodeNames(all, func(r nodeReport) []string { return r.Warnings }), warnings...)
		s.ClockTrusted = !slices.ContainsFunc(all, func(r nodeReport) bool { return r.ClockStepped })
	}
	s.Troubles, s.Warnings = strings.Join(troubles, "\n"), strings.Join(warnings, "\n")
	return s
}

// formatFindings formats each finding that satisfies `include` as a single line. It returns the
// problems and the warnings separately.
func formatFindings(v *monitor.View, include func(monitor.Finding) bool) (troubles, warnings []string) {
	for _, f := range v.Findings() {
		switch line := strings.ReplaceAll(f.Message, "\n", " "); {
		case !include(f):
		case f.Warning:
			warnings = append(warnings, line)
		default:
			troubles = append(troubles, line)
		}
	}
	return troubles, warnings
}

func (n *Node) buildReport() nodeReport {
	v := n.healthSnapshot()
	return n.buildReportFromView(&v)
}

func (n *Node) buildReportFromView(v *monitor.View) nodeReport {
	r := nodeReport{Node: n.self.Node, Incarnation: n.self.Incarnation, Program: Program,
		Leader: v.Leads && v.Distrusted == "", Ready: v.Ready(), ClockStepped: !v.ClockTrusted}
	r.Troubles, r.Warnings = formatFindings(v, func(f monitor.Finding) bool { return f.Local })
	return r
}

// withNodeList is middleware that adds the node list to a status reply.
func (n *Node) withNodeList(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		if status, ok := reply.(*wire.Status); ok && n.peers != nil {
			status.Nodes = n.nodeStatuses()
		}
		return reply, refusal
	}
}

// nodeStatuses returns the status of every node that reports its health or is recorded in the log.
func (n *Node) nodeStatuses() (all []wire.NodeStatus) {
	reports := append(n.peers.knownReports(), n.buildReport())
	slices.SortFunc(reports, compareReports)
	for _, r := range reports {
		all = append(all, wire.NodeStatus{Node: r.Node, Reporting: true, Program: r.Program, Leader: r.Leader, Ready: r.Ready})
	}
	for name := range n.store.projection.State().Head().Nodes {
		if !slices.ContainsFunc(reports, func(r nodeReport) bool { return r.Node == name }) {
			all = append(all, wire.NodeStatus{Node: name})
		}
	}
	slices.SortStableFunc(all, func(a, b wire.NodeStatus) int { return strings.Compare(a.Node, b.Node) })
	return all
}
