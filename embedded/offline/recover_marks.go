package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
)

// ErrLeaderRunning is returned when a recovery would write to a log that a running node trusts.
var ErrLeaderRunning = errors.New("recover: another node is running and trusts the log, so it is or can become the leader")

// evidence is what a recovery has learned about the log from its marks. The marks are read before
// the first entry is.
type evidence struct {
	marks     []marks.Mark
	anchor    marks.Mark // this node's anchor; empty if it is lost
	anchorErr error      // why the anchor cannot be read
	// ownStore is the fingerprint of the store that this node has used last, or empty if it is unknown.
	ownStore events.Digest
	// disputed lists the marks that have made a node distrust the log.
	disputed []marks.Mark
	digests  map[uint64]events.Digest // of the entries at which there is a mark
	compared marks.Result             // set by [recovery.validate]
	memory   marks.Memory
	// archive is the end of the archive, whose entries up to archiveLimit may extend the log.
	archive      trust.ArchiveMark
	archiveLimit uint64
	// hasRestoredEntry is set if the log contains [home.Config.RestoredEntry].
	hasRestoredEntry bool
	// claimed lists the effects that this node claimed after the entry in its anchor.
	claimed map[events.EffectID]bool
	// isAnchorRolledBack is set if the node has done something that its anchor would have recorded.
	isAnchorRolledBack bool
	projected          aggregate.Head // of this node's projection; empty if that is lost
}

// addMarks adds marks. A recovery is the check that the disputed ones were waiting for, so it compares
// them like any other.
func (e *evidence) addMarks(all []marks.Mark) {
	for _, m := range all {
		if m.Disputed {
			e.disputed = append(e.disputed, m)
		}
		m.Disputed = false
		e.marks = append(e.marks, m)
	}
}

// readOwnMarks adds the marks that the node can read without a NATS server, other than its anchor.
// It skips those that are unreadable, because the node's next start waits for them.
func (rec *recovery) readOwnMarks(ctx context.Context) error {
	d := rec.node.dir
	memory, err := marks.LoadMemory(d.Home.Dir())
	if err != nil && !rec.acceptLoss {
		return incompleteError{err}
	}
	var head aggregate.Head
	if p, err := projector.Open(d.Home.ProjectionDir(), projector.Options{}); err == nil {
		if p.State().Head().LedgerID == d.Home.LedgerID() {
			head = p.State().Head()
		}
		_ = p.Close()
	}
	rec.memory, rec.projected, rec.ownStore = memory, head, cmp.Or(rec.ownStore, head.Fingerprint)
	s := trust.SourcesOf(d, memory)
	s.Anchor, s.Known, s.Archive = rec.anchor, []marks.Mark{trust.ProjectionMark(head)}, nil
	e, err := trust.Gather(ctx, s)
	if err != nil {
		return err
	}
	rec.addMarks(append(e.Marks, rec.readArchiveMark(head)))
	if m := trust.ReadDirectoryMark(d); m.SHA256 != rec.anchor.SHA256 {
		rec.marks = append(rec.marks, m)
	}
	return nil
}

// readServerMarks adds the marks on an external server and those of the running nodes. It reports
// whether a node is running that may write.
func (rec *recovery) readServerMarks(ctx context.Context, js jetstream.JetStream) (isLive bool, err error) {
	// Use a timeout, because a cluster does not reply at all during a leader election.
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	conn, id := rec.node.connections.Ledger, rec.node.dir.Home.LedgerID()
	e, err := trust.Gather(ctx, trust.Sources{Facts: trust.Facts{IsShared: true}, Ledger: id, JS: js})
	if err == nil && !rec.acceptLoss {
		err = e.StreamsErr
	}
	if err != nil {
		return false, err
	}
	rec.addMarks(e.Marks)
	// A leader that has stalled, or runs an older version, is still subscribed to probes.
	probe, stop := context.WithTimeout(ctx, 2*time.Second)
	defer stop()
	_, err = conn.RequestWithContext(probe, wire.NodeSubject(id, wire.NodeAlive), []byte("{}"))
	return e.HasTrustedPeer || !errors.Is(err, nats.ErrNoResponders), nil
}

// observe records what an entry of the recovered log shows about the marks.
func (rec *recovery) observe(s *events.Stored) {
	if rec.digests == nil {
		rec.digests, rec.claimed = map[uint64]events.Digest{}, map[events.EffectID]bool{}
	}
	rec.hasRestoredEntry = rec.hasRestoredEntry || s.SHA256 == rec.node.dir.Config.RestoredEntry().SHA256
	if slices.ContainsFunc(rec.marks, func(m marks.Mark) bool { return m.Seq == s.Seq }) {
		rec.digests[s.Seq] = s.SHA256
	}
	for i := range s.Events {
		switch d := s.Events[i].Data.(type) {
		case events.LedgerRecovered:
			if d.HistoryMissing {
				rec.isAnchorRolledBack = false
			}
		case events.Dispatched:
			if s.Seq > rec.anchor.Seq && rec.anchor.Seq > 0 && nodeID(d.Dispatcher.Node) == nodeID(rec.node.dir.Name()) {
				rec.claimed[s.Events[i].EffectID] = true
			}
		case events.Settled: // the claim was anchored before the send (invariant M4)
			if rec.claimed[s.Events[i].EffectID] && d.Outcome != events.OutcomeNoEffect {
				rec.isAnchorRolledBack = true
				clear(rec.claimed)
			}
		default:
		}
	}
}

// compareMarks compares the entries that have been read with the marks.
func (rec *recovery) compareMarks(ctx context.Context) (err error) {
	if err := rec.lookUpSkippedMarks(ctx); err != nil {
		return err
	}
	rec.compared, err = marks.Compare(ctx, marks.Copy{Head: rec.audit.State().Head(), Digests: rec.digests}, rec.marks...)
	switch {
	case err != nil || len(rec.compared.Conflicts) == 0 || rec.acceptLoss:
		return err
	case rec.from == trust.MigrationSource:
		return incompleteError{fmt.Errorf("%w; effectd serve reports the next step", trust.NewConflictError("log", rec.compared.Conflicts))}
	}
	return incompleteError{trust.NewConflictError(rec.from, rec.compared.Conflicts)}
}

// isDisputed reports whether a node has distrusted the log since its last gap.
func (rec *recovery) isDisputed() bool {
	generation := rec.audit.State().Head().Generation()
	return slices.ContainsFunc(rec.disputed, func(m marks.Mark) bool { return m.Time >= generation })
}

// contribute adds this node's anchor and marks to a restore. An anchor proves that the log is
// complete only if it has not been rolled back itself, which any mark that is ahead of it suggests.
func (rec *recovery) contribute(r *marks.Restore) {
	head, name := rec.audit.State().Head(), rec.node.dir.Name()
	if r.Anchors == nil {
		r.Anchors = map[string]uint64{}
	}
	for node := range head.Nodes {
		if _, isCompared := r.Anchors[node]; !isCompared && rec.memory.Replaced.Has(node, head) {
			r.Anchors[node] = 0 // this node's anchor began where that one ended, or later
		}
	}
	r.Anchors[name] = 0
	if slices.Contains(rec.compared.Contained, rec.anchor) {
		r.Anchors[name] = rec.anchor.Seq
	}
	r.Reached = max(r.Reached, head.Archived.Last)
	r.Gap = r.Gap || rec.historyMissing || rec.isAnchorRolledBack
	for _, m := range rec.compared.Contained {
		followsAnchor := m.Kind == marks.Directory || m.Kind == marks.Outside
		if m.Kind != marks.Projection && !followsAnchor {
			r.Reached = max(r.Reached, m.Seq)
		}
		isOwn := m.Node == "" && (m.Kind == marks.Anchor || m.Kind == marks.Backup && !objectstore.IsURL(m.Location))
		r.Gap = r.Gap || isOwn && m.Seq > r.Anchors[name] || m.Node == "" && followsAnchor && m.Seq > rec.anchor.Seq
	}
}

// conclude returns the nodes that a restore still waits for. If there are none, it decides whether
// the log gets a gap.
//
// An anchor was rolled back, and the log gets a gap, if a node's own backup, outside mark or reached-N
// is ahead of its anchor, if a shared mark is ahead of every anchor, or if the log has the outcome of a
// send that the sender's anchor does not cover.
func (rec *recovery) conclude(r *marks.Restore) (awaited []string) {
	awaited = awaitedNodes(rec.audit.State().Head(), rec.GapAt, r.Anchors)
	if len(awaited) > 0 && !rec.acceptLoss {
		return awaited
	}
	rec.historyMissing = r.Gap || r.Reached > r.Anchored()
	return nil
}

// concludeAlone decides whether a log that is recovered into an embedded store gets a gap.
//
// It does if the last writer to an embedded server was another node.
func (rec *recovery) concludeAlone() error {
	if rec.migrated != nil {
		rec.historyMissing = rec.historyMissing || rec.isAnchorOutdated()
		return nil
	}
	var r marks.Restore
	rec.contribute(&r)
	// An embedded store has one node. If the log names another, this directory was rolled back to
	// before confirm-place renamed it, or it is a copy.
	if head := rec.audit.State().Head(); head.Store.Kind == events.StoreEmbedded && len(awaitedNodes(head, rec.GapAt, r.Anchors)) > 0 {
		r.Gap = true
	}
	if awaited := rec.conclude(&r); len(awaited) > 0 && !r.Gap {
		return incompleteError{fmt.Errorf("the %s cannot be compared with the anchors of the ledger's other nodes: %s", rec.from, strings.Join(awaited, ", "))}
	}
	rec.historyMissing = rec.historyMissing || r.Gap
	return nil
}

// newestConflict returns the time of the newest mark that the recovery gives up, or 0.
func (rec *recovery) newestConflict() (at events.Instant) {
	for _, c := range rec.compared.Conflicts {
		at = max(at, c.Time)
	}
	return at
}

// addVerdict completes the result of a recovery with what the node will wait for.
func (rec *recovery) addVerdict(ctx context.Context, r *Recovered) error {
	s := trust.SourcesOf(rec.node.dir, rec.memory)
	s.Head = rec.audit.State().Head()
	e, err := trust.Gather(ctx, s)
	if err != nil {
		return err
	}
	var unread []string
	for _, u := range e.Unread {
		unread = append(unread, e.MarkUnreadable(u).Reason)
	}
	e.IsRestoring = r.Awaits != ""
	if r.Unconfirmed {
		e.Place.Gap = trust.UnconfirmedGap
	}
	r.Unread, r.Verdict = strings.Join(unread, "; "), trust.Judge(e)
	return nil
}

// forgetDisputes records that the recovery has checked the marks that this node distrusted the log
// for.
func (n *offlineNode) forgetDisputes() error {
	memory, err := marks.LoadMemory(n.dir.Home.Dir())
	if err == nil && len(memory.Disputed) == 0 {
		return nil
	}
	memory.Disputed = nil // a damaged file is replaced
	return memory.Save(n.dir.Home.Dir())
}

// awaitedNodes returns the nodes that the log lists, and whose anchors a restore has not compared
// with it. A node that was last recorded before gapAt belongs to an older generation, and an
// embedded server has only the node that wrote last.
func awaitedNodes(head aggregate.Head, gapAt events.Instant, compared map[string]uint64) (awaited []string) {
	var ids []string
	for name := range compared {
		ids = append(ids, nodeID(name))
	}
	for _, name := range slices.Sorted(maps.Keys(head.Nodes)) {
		life := head.Nodes[name]
		isCurrent := life == head.Writer() || head.Store.Kind != events.StoreEmbedded && life.Since >= gapAt
		if isCurrent && !slices.Contains(ids, nodeID(name)) {
			awaited = append(awaited, name)
		}
	}
	return awaited
}

// nodeID returns the part of a node's name that identifies its data directory. The rest is a
// setting, and by default the host name.
func nodeID(name string) string { return name[strings.LastIndexByte(name, '-')+1:] }
