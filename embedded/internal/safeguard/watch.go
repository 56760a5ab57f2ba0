package safeguard

import (
	"context"
	"fmt"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// markPollInterval is how often a node checks whether its marks need attention. It reads them only
// at the interval of [Guard.Watch], unless it is waiting or something has changed.
const markPollInterval = 250 * time.Millisecond

// Serve answers the other nodes' requests for this node's marks, until `stop` is called.
func (g *Guard) Serve() (stop func(), err error) {
	if g.peers == nil {
		return func() {}, nil
	}
	return g.peers.Serve(g.describeAsPeer, g.onSignal)
}

// RequestPeerBackups asks the other nodes to update their backups. The server must be external.
func (g *Guard) RequestPeerBackups() { g.peers.Send(marks.BackUpNow) }

// ArchiveEnd returns the end of the archive when it was last read, or nil if there is none.
func (g *Guard) ArchiveEnd() *marks.Mark { return g.archived.Load() }

func (g *Guard) describeAsPeer() marks.Peer {
	return marks.Peer{Node: g.node, Trusted: g.ledger.Distrusted() == "", Marks: append(g.OwnMarks(), *g.unanchored.Load()...)}
}

// OwnMarks returns the node's anchor and backup without reading them.
func (g *Guard) OwnMarks() []marks.Mark {
	all := []marks.Mark{g.store.Anchor()}
	if backup := g.backup.Load(); backup != nil {
		all = append(all, *backup)
	}
	return all
}

func (g *Guard) onSignal(s marks.Signal) {
	switch s {
	case marks.CompareNow:
		notifyOnce(g.compareNow)
	case marks.BackUpNow:
		notifyOnce(g.backUpNow)
	}
}

// Watch compares the log with the marks when another node asks for it, when the node has
// reconnected or lost its trust, and at each interval. It restarts a node whose reason to wait has
// passed, and a node that must begin to wait.
func (g *Guard) Watch(ctx context.Context, interval time.Duration, restart func()) {
	type conditions struct {
		isTrusted  bool
		reconnects uint64
	}
	read := func() conditions {
		return conditions{g.ledger.Distrusted() == "", g.connections.Ledger.Stats().Reconnects}
	}
	gap := g.store.Projection.State().Head().Gap
	var archived uint64
	var compared time.Time // zero at first, because a signal may have been sent during the start
	for before, everything := read(), false; ; {
		select {
		case <-ctx.Done():
			return
		case <-g.compareNow:
			compared, everything = time.Time{}, true
		case <-time.After(wait.UntilTick(g.markCheckInterval())):
		}
		if now := read(); now != before {
			before, compared, everything = now, time.Time{}, true
		}
		if before.isTrusted && isNewGap(g.store.Projection.State().Head().Gap, gap) {
			g.ledger.Fail(fmt.Errorf("another node has recorded that %s, so %w", trust.UnconfirmedGap, trust.ErrRestartNeeded))
			restart()
			return
		}
		if g.canResume(ctx) {
			restart()
			return
		}
		if before.isTrusted {
			g.followForgetRequests(ctx)
		}
		isDue := time.Since(compared) >= g.compareInterval(interval)
		if head := g.store.Projection.State().Head(); isDue || head.Archived.Last != archived {
			archived = head.Archived.Last
			if end, _ := g.sources.Archive.Read(head, 0); end.Location != "" { // the comparison reports an error
				g.archived.Store(&end.Mark)
			}
		}
		if !isDue {
			continue
		}
		e, _ := g.check(ctx, everything) // a failed comparison is repeated
		compared = time.Now()
		if e != nil && e.StreamsErr == nil {
			everything = false
		}
	}
}

// YieldOnRequest restarts a node that is not writing when a command requests its directory, or when
// its verdict is outdated. The start then waits until the command has finished. This is apart from
// [Guard.Watch], which an unreachable backup can block.
func (g *Guard) YieldOnRequest(ctx context.Context, restart func()) {
	for wait.For(ctx, wait.UntilTick(g.markCheckInterval())) {
		v := g.Verdict()
		isRequested := site.CanYield(v.Cause) && site.IsRequested(g.dir.Home.Dir())
		isMarkForgotten := isWaitingForMarks(v) && len(trust.ForgetRequests(g.dir)) > 0
		if isRequested || isMarkForgotten || g.verdicts.isOutdated.Load() {
			restart()
			return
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
func (g *Guard) compareInterval(usual time.Duration) time.Duration {
	if v := g.Verdict(); isWaitingForMarks(v) || v.Cause == wire.CauseOlder {
		return time.Second
	}
	return usual
}

// markCheckInterval returns the time between two rounds of [Guard.Watch]. A trusted node with an
// embedded server checks less often, because no other process writes to its log or replaces it.
func (g *Guard) markCheckInterval() time.Duration {
	if g.ledger.Distrusted() != "" {
		return markPollInterval
	}
	if g.connections.IsShared() {
		return wait.IdleInterval / 2 // when the node wakes for its heartbeat anyway
	}
	return wait.IdleInterval
}

// canResume reports whether a node that has not written since its start should start again, because
// an operator has acted or its anchor has appeared.
func (g *Guard) canResume(ctx context.Context) bool {
	v, facts := g.verdicts.current()
	switch {
	case !site.CanYield(v.Cause):
		return false
	case facts.AnchorErr != nil:
		_, err := trust.ReadAnchor(g.dir)
		return err == nil && g.store.IsAnchorMissing
	case !facts.IsShared:
		return false
	case facts.Fault != nil:
		return g.isStreamRestored(ctx)
	case v.Cause != wire.CauseGap:
		return false
	}
	// The log has an unconfirmed gap, and nothing but a leader that confirms it appends much more.
	entries, _ := g.store.Log.Read(ctx, g.store.Projection.State().Seq()+1, 0) // a failed read is repeated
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
func (g *Guard) isStreamRestored(ctx context.Context) bool {
	stream, err := g.js.Stream(ctx, wire.LogStream)
	if err != nil || stream.CachedInfo().Created.Equal(g.store.Created) || stream.CachedInfo().State.Msgs == 0 {
		return false
	}
	notes, err := marks.ReadNotes(ctx, g.js)
	if err != nil {
		return false
	}
	return notes.Restore == nil || len(notes.Restore.Anchors) > 0
}
