package offline

import (
	"context"
	"slices"
	"sort"

	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/internal/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// findGapStart returns the time of the last entry that the recovered log shares with every history
// that it gives up. A log that has diverged went on after that entry, and the lost sends can be
// older than its end. An entry that cannot be read makes the result earlier.
func (rec *recovery) findGapStart(ctx context.Context) events.Instant {
	return min(rec.findPartingFromMarks(ctx), rec.findPartingFromAnchor())
}

// A loggedGap is a gap that the recovered log already has.
type loggedGap struct {
	recorded, since events.Instant
	store           events.Digest
}

// findPartingFromAnchor covers a log that comes from another copy of the ledger. That copy began with
// a gap, which this directory has never seen, and which can make its anchor look superseded.
func (rec *recovery) findPartingFromAnchor() events.Instant {
	parted := rec.time
	if rec.anchor.Seq == 0 || slices.Contains(rec.compared.Contained, rec.anchor) {
		return parted
	}
	for _, g := range rec.gaps {
		if g.recorded > rec.projected.Generation() || !rec.projected.Pinned(g.store) {
			parted = min(parted, g.since)
		}
	}
	return parted
}

func (rec *recovery) findPartingFromMarks(ctx context.Context) events.Instant {
	shared := rec.last
	for _, c := range rec.compared.Conflicts {
		shared = min(shared, c.Seq-1)
		if c.Time != 0 { // an entry that is later than the mark's does not precede it
			shared = rec.findLastEntry(ctx, shared, func(s *events.Stored) bool { return s.Time <= c.Time })
		}
		// A copy of the other history also shows a fork after which both histories were written.
		if digest := rec.digestsOf(ctx, c.Mark); digest != nil {
			shared = rec.findLastEntry(ctx, shared, func(s *events.Stored) bool { return digest(s.Seq) == s.SHA256 })
		}
	}
	if shared == rec.last {
		return rec.time
	}
	if s, err := eventlog.Seen(ctx, rec.log, max(shared, 1)); err == nil {
		return s.Time
	}
	return rec.firstTime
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
