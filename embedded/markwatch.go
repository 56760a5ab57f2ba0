package embedded

import (
	"context"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/embedded/internal/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/events/wire"
)

// markPollInterval is how often a node checks whether its marks need attention. It reads them only
// every streamCheckInterval, unless it is waiting or something has changed.
const markPollInterval = 250 * time.Millisecond

// serveMarks answers the other nodes' requests for this node's marks, and keeps comparing the log
// with the marks, until ctx is canceled.
func (n *Node) serveMarks(ctx context.Context) error {
	g, stop := n.marks, func() {}
	if g.peers != nil {
		var err error
		if stop, err = g.peers.Serve(n.describeAsPeer, g.onSignal); err != nil {
			return err
		}
	}
	n.spawn(ctx, n.yieldOnRequest, func(ctx context.Context) {
		n.watchMarks(ctx)
		<-ctx.Done()
		stop()
	})
	return nil
}

func (n *Node) describeAsPeer() marks.Peer {
	return marks.Peer{Node: n.self.Node, Trusted: n.ledger.Distrusted() == "", Marks: append(n.marks.knownOwnMarks(), *n.marks.unanchored.Load()...)}
}

// knownOwnMarks returns the node's anchor and backup without reading them.
func (g *markGuard) knownOwnMarks() []marks.Mark {
	all := []marks.Mark{g.store.anchorMark()}
	if backup := g.backup.Load(); backup != nil {
		all = append(all, *backup)
	}
	return all
}

func (g *markGuard) onSignal(s marks.Signal) {
	switch s {
	case marks.CompareNow:
		notifyOnce(g.compareNow)
	case marks.BackUpNow:
		notifyOnce(g.backUpNow)
	}
}

// watchMarks compares the log with the marks when another node asks for it, when the node has
// reconnected or lost its trust, and periodically. It restarts a node whose reason to wait has
// passed, and a node that must begin to wait.
func (n *Node) watchMarks(ctx context.Context) {
	type conditions struct {
		isTrusted  bool
		reconnects uint64
	}
	read := func() conditions {
		return conditions{n.ledger.Distrusted() == "", n.connections.Ledger.Stats().Reconnects}
	}
	g, gap := n.marks, n.store.projection.State().Head().Gap
	var archived uint64
	var compared time.Time // zero at first, because a signal may have been sent during the start
	for before, everything := read(), false; ; {
		select {
		case <-ctx.Done():
			return
		case <-g.compareNow:
			compared, everything = time.Time{}, true
		case <-time.After(wait.UntilTick(n.markCheckInterval())):
		}
		if now := read(); now != before {
			before, compared, everything = now, time.Time{}, true
		}
		if before.isTrusted && isNewGap(n.store.projection.State().Head().Gap, gap) {
			n.ledger.Fail(fmt.Errorf("another node has recorded that %s, so %w", trust.UnconfirmedGap, trust.ErrRestartNeeded))
			n.restart()
			return
		}
		if n.canResume(ctx) {
			n.restart()
			return
		}
		if before.isTrusted {
			n.followForgetRequests(ctx)
		}
		isDue := time.Since(compared) >= n.compareInterval()
		if head := n.store.projection.State().Head(); isDue || head.Archived.Last != archived {
			archived = head.Archived.Last
			if end, _ := g.sources.Archive.Read(head, 0); end.Location != "" { // the comparison reports an error
				g.archived.Store(&end.Mark)
			}
		}
		if !isDue {
			continue
		}
		e, _ := g.check(ctx, everything) // a failed comparison is repeated
		if compared = time.Now(); e != nil && e.StreamsErr == nil {
			everything = false
		}
	}
}

func isNewGap(gap, known *aggregate.Gap) bool {
	if gap == nil || gap.Confirmed {
		return false
	}
	return known == nil || gap.Position != known.Position
}

// compareInterval returns the longest time between two comparisons.
func (n *Node) compareInterval() time.Duration {
	if isWaitingForMarks(n.verdict()) {
		return time.Second
	}
	return streamCheckInterval
}

// markCheckInterval returns the time between two rounds of [Node.watchMarks]. A trusted node with an
// embedded server checks less often, because no other process writes to its log or replaces it.
func (n *Node) markCheckInterval() time.Duration {
	if n.ledger.Distrusted() != "" {
		return markPollInterval
	}
	if n.connections.IsShared() {
		return wait.IdleInterval / 2 // when the node wakes for its heartbeat anyway
	}
	return wait.IdleInterval
}

// canResume reports whether a node that has not written since its start should start again, because
// an operator has acted or its anchor has appeared.
func (n *Node) canResume(ctx context.Context) bool {
	v, facts := n.marks.verdicts.current()
	switch {
	case !site.CanYield(v.Cause):
		return false
	case facts.AnchorErr != nil:
		_, err := trust.ReadAnchor(n.dir)
		return err == nil && n.store.isAnchorMissing
	case !facts.IsShared:
		return false
	case facts.Fault != nil:
		return n.isStreamRestored(ctx)
	case v.Cause != wire.CauseGap:
		return false
	}
	// The log has an unconfirmed gap, and nothing but a leader that confirms it appends much more.
	entries, _ := n.store.log.Read(ctx, n.store.projection.State().Seq()+1, 0) // a failed read is repeated
	for i := range entries {
		for j := range entries[i].Events {
			if r, ok := entries[i].Events[j].Data.(events.LedgerRecovered); ok && r.Confirmed != nil {
				return true
			}
		}
	}
	return false
}

// isStreamRestored reports whether another node has restored the log to a new stream since this node
// started, and is waiting for this node's anchor or has recorded the recovery.
func (n *Node) isStreamRestored(ctx context.Context) bool {
	stream, err := n.js.Stream(ctx, wire.LogStream)
	if err != nil || stream.CachedInfo().Created.Equal(n.store.created) || stream.CachedInfo().State.Msgs == 0 {
		return false
	}
	notes, err := marks.ReadNotes(ctx, n.js)
	if err != nil {
		return false
	}
	return notes.Restore == nil || len(notes.Restore.Anchors) > 0
}

// restart stops the node with [ErrConfirmed], so that the caller of Start starts it again.
func (n *Node) restart() {
	n.group.Go(func() error { return ErrConfirmed })
	n.stopLeading()
	n.cancel()
}

// peerBackupTimeout is how long a purge waits for the other nodes' backups before it reports them.
const peerBackupTimeout = 10 * time.Second

// awaitPeerBackups blocks until the backup of every running node contains the given entry. It uses
// the nodes' health reports, because [marks.Peers.Ask] leaves out a node that replies late.
func (n *Node) awaitPeerBackups(ctx context.Context, seq uint64) error {
	for began := time.Now(); n.peers != nil; {
		var err error
		for _, m := range marksOfReports(n.peers.refreshReports(ctx)) {
			if m.Kind == marks.Backup && m.Seq < seq && !objectstore.IsURL(m.Location) {
				err = fmt.Errorf("the entries have not been copied to %s yet", m)
			}
		}
		if err == nil || time.Since(began) > peerBackupTimeout {
			return err
		}
		if n.marks.peers.Send(marks.BackUpNow); !wait.For(ctx, markPollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// markStatuses returns the marks of every running node and the marks that they share, if the caller
// is an operator or an auditor.
func (n *Node) markStatuses(ctx context.Context, caller aggregate.Caller) (all []wire.MarkStatus) {
	state := n.newestState()
	if u, ok := state.User(caller.Actor()); !ok || u.Role != events.RoleOperator && u.Role != events.RoleAuditor {
		return nil
	}
	found, _ := trust.MarksOfPeers([]marks.Peer{{Node: n.self.Node, Marks: n.marks.knownOwnMarks()}})
	found = append(found, marksOfReports(n.peerReports())...)
	if end := n.marks.archived.Load(); end != nil {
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
