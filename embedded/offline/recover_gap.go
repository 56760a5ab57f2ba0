package offline

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/tree"
)

// findGapStart returns the time of the last entry that the recovered log shares with every history
// that it gives up. A log that has diverged went on after that entry, and the lost sends can be
// older than its end. An entry that cannot be read makes the result earlier.
//
// A backup or an archive that the node can read shows the shared entry, as does its Merkle tree.
// For any other mark, it is the last entry that precedes the mark in both position and time. If a
// node's own mark is dated in the future, the gap also starts before the first change of leader
// since that node last opened the log.
func (rec *recovery) findGapStart(ctx context.Context) events.Instant {
	return min(rec.findPartingFromMarks(ctx), rec.findPartingFromAnchor())
}

// findPartingFromAnchor covers a log that comes from another copy of the ledger. That copy began with
// a gap, which this directory has never seen, and which can make its anchor look superseded.
func (rec *recovery) findPartingFromAnchor() events.Instant {
	parted := rec.Time
	if rec.anchor.Seq == 0 || slices.Contains(rec.compared.Contained, rec.anchor) {
		return parted
	}
	for _, g := range rec.Gaps {
		if g.Recorded > rec.projected.Generation() || !rec.projected.Pinned(g.Store) {
			parted = min(parted, g.Since)
		}
	}
	return parted
}

func (rec *recovery) findPartingFromMarks(ctx context.Context) events.Instant {
	shared := rec.Last
	for _, c := range rec.compared.Conflicts {
		shared = min(shared, c.Seq-1)
		if c.Time != 0 { // an entry that is later than the mark's does not precede it
			shared = rec.findLastEntry(ctx, shared, func(s *events.Stored) bool { return s.Time <= c.Time })
		}
		if c.Time > ledgerTime(rec.audit.State().Head()) { // its clock was ahead, so its time proves nothing
			shared = min(shared, rec.lastEntrySeenBy(c.Mark))
		}
		// A copy of the other history also shows a fork after which both histories were written.
		if digest := rec.digestsOf(ctx, c.Mark); digest != nil {
			shared = rec.findLastEntry(ctx, shared, func(s *events.Stored) bool { return digest(s.Seq) == s.SHA256 })
		}
	}
	if len(rec.compared.Conflicts) > 0 {
		shared = rec.findPartingFromTree(ctx, shared)
	}
	if shared == rec.Last {
		return rec.Time
	}
	if s, err := eventlog.Seen(ctx, rec.log, max(shared, 1)); err == nil {
		return s.Time
	}
	return rec.FirstTime
}

// lastEntrySeenBy returns the last entry that precedes a node's own mark, whatever any clock says. A
// node does not open a log that conflicts with its marks, and only a new leader continues a log that
// was rolled back.
func (rec *recovery) lastEntrySeenBy(m marks.Mark) uint64 {
	if !slices.Contains([]marks.Kind{marks.Anchor, marks.Projection, marks.Directory, marks.Outside}, m.Kind) {
		return rec.Last
	}
	node, seen := nodeID(cmp.Or(m.Node, rec.node.dir.Name())), rec.Last
	for _, o := range slices.Backward(rec.Openings) {
		if o.Node == node {
			return seen
		}
		if !o.IsStandby {
			seen = o.Seq - 1
		}
	}
	return seen
}

// findPartingFromTree returns the entry before the first that differs in this node's Merkle tree, or
// `end` if the tree shows no difference up to there.
func (rec *recovery) findPartingFromTree(ctx context.Context, end uint64) uint64 {
	d := rec.node.dir
	t, err := tree.Open(d.Home.TreeDir(), projector.Options{Logger: d.Options.Logger})
	if err != nil {
		return end
	}
	defer t.Close() //nolint:errcheck // the tree was only read
	compared := min(end, t.Tip())
	shared := rec.findLastEntry(ctx, compared, func(s *events.Stored) bool {
		leaf, err := t.Leaf(events.Position{Seq: s.Seq})
		if err != nil {
			return false
		}
		hashes, err := t.ReadHashes([]int64{tlog.StoredHashIndex(0, leaf)})
		return err == nil && hashes[0] == tlog.RecordHash(checkpoint.Bodies(s)[0])
	})
	if shared == compared {
		return end
	}
	return shared
}

// findLastEntry returns the last entry up to `end` that matches, or 0. Every entry before a matching
// one must match too.
func (rec *recovery) findLastEntry(ctx context.Context, end uint64, matches func(*events.Stored) bool) uint64 {
	differs := func(i int) bool {
		s, err := eventlog.Seen(ctx, rec.log, uint64(i)+1)
		return err != nil || !matches(&s)
	}
	if end == 0 || !differs(int(end-1)) {
		return end
	}
	return uint64(sort.Search(int(end-1), differs))
}

// digestsOf returns a function that looks up the entries before a mark, or nil if this node cannot
// read that mark's history. The function returns "" for an entry that it cannot read.
func (rec *recovery) digestsOf(ctx context.Context, m marks.Mark) func(seq uint64) events.Digest {
	var digest func(uint64) (events.Digest, error)
	switch {
	case m.Kind == marks.Backup:
		digest = func(seq uint64) (events.Digest, error) { return trust.ReadBackupDigest(ctx, m.Location, seq) }
	case m.Kind == marks.Archive && rec.archive.Manifest != nil:
		digest = rec.archive.Digest
	default:
		return nil
	}
	if sha, _ := digest(m.Seq); sha != m.SHA256 {
		return nil
	}
	return func(seq uint64) events.Digest {
		sha, _ := digest(seq)
		return sha
	}
}
