package embedded

import (
	"context"
	"strings"
	"time"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
)

// Ready says how the node serves.
func (n *Node) Ready() Ready {
	reason := n.ledger.Distrusted()
	return Ready{Ready: true, Trusted: reason == "", Reason: reason, Newer: eventlog.SaysNewer(reason), Standby: !n.ledger.HasWriter(), NATSURL: n.connections.url,
		LedgerID: string(n.dir.home.LedgerID()), Data: n.dir.home.Dir(), ConsoleURL: n.announcer.consoleURL, MetricsURL: n.metricsURL()}
}

// Name is what the log calls the node.
func (n *Node) Name() string { return n.self.Node }

// Writes reports whether this node leads, and so writes; else it is a standby.
func (n *Node) Writes() bool { return n.ledger.IsLeader() }

// Acknowledged is the last entry that callers were told of, by this node or another;
// none while the log is not trusted, since nothing new is. A log that does not answer
// has told nobody more than this node knows, as far as it can know.
func (n *Node) Acknowledged() uint64 {
	ledger := n.ledger
	if ledger.Distrusted() != "" {
		return 0
	}
	seq := ledger.State().Seq()
	if !n.connections.isShared() {
		return seq
	}
	for range 2 { // this process may have stood still when the answer came
		if last, err := n.store.lastWithin(time.Second); err == nil {
			return max(seq, last)
		}
	}
	return seq
}

// Distrust ends all writing: a reader found the log unfit.
func (n *Node) Distrust(reason string) { n.ledger.Distrust(reason) }

// Standing is what the projection cannot know of its node.
func (n *Node) Standing() projector.Standing {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	v := n.view()
	if v.Feed = n.feed.Status(ctx); v.Feed.Behind == 0 {
		v.FeedLate = 0
	}
	s := projector.Standing{Trusted: v.Distrusted == "", Reason: v.Distrusted, ClockTrusted: v.ClockTrusted, Standby: !n.ledger.HasWriter(), Dispatching: v.Dispatching,
		Node: n.self.Node, Program: Program, LogBytes: n.capacity.logBytes(ctx), Intake: n.queue.status(ctx), Heads: n.checkpoints.status(ctx, n.ledger.HasWriter()), Feed: v.Feed}
	s.Feed.Reason = v.FeedReason()
	var troubles, warnings []string
	for _, f := range v.Findings() {
		switch {
		case f.Apart: // said above
		case f.Warning:
			warnings = append(warnings, strings.ReplaceAll(f.Says, "\n", " "))
		default:
			troubles = append(troubles, strings.ReplaceAll(f.Says, "\n", " "))
		}
	}
	s.Troubles, s.Warnings = strings.Join(troubles, "\n"), strings.Join(warnings, "\n")
	return s
}
