package offline

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
)

// An entrySource calls `use` for each entry in a copy of the log, in order.
type entrySource = func(ctx context.Context, use func(events.Stored) error) error

// readArchiveMark returns the archive's mark, and determines which archived entries may extend the
// log. The archive can continue with another history than the ledger's: that of the original of a
// restored ledger, or one whose loss was accepted. `head` is that of the projection.
func (rec *recovery) readArchiveMark(head aggregate.Head) marks.Mark {
	r, restored := trust.NewArchiveMarkReader(rec.node.dir), rec.node.dir.Config.RestoredEntry()
	rec.archive, _ = r.ReadEnd(head, 1)
	switch end := rec.archive; {
	case end.IsUnverified:
	case restored.Seq > 0 && !r.Withheld.IsOwn(end.Seq, end.Digest):
		rec.archiveLimit = min(end.Seq, restored.Seq-1)
		return marks.Mark{}
	case rec.from == forkSource: // later entries are the other copy's
		rec.archiveLimit = min(end.Seq, rec.anchor.Seq)
	case end.Time < head.Generation():
		rec.archiveLimit = min(end.Seq, head.Archived.Last)
	default:
		rec.archiveLimit = end.Seq
	}
	return rec.archive.Mark
}

// extendSourceWithArchive returns a source that yields the entries of a copy of the log, followed
// by any later entries in the archive. If the archive is unreadable or diverges from the copy, the
// source stops at that point without an error, and [recovery.validate] decides whether the result
// is complete.
func (rec *recovery) extendSourceWithArchive(source entrySource) entrySource {
	return func(ctx context.Context, use func(events.Stored) error) error {
		last, sha := uint64(0), events.ZeroDigest
		if err := source(ctx, func(s events.Stored) error { last, sha = s.Seq, s.SHA256; return use(s) }); err != nil {
			return err
		}
		return rec.readArchiveAfter(ctx, last, sha, use)
	}
}

// readArchiveAfter calls `use` for each archived entry after the entry with the given sequence
// number and digest. It stops without an error at an entry that is unreadable or that breaks the
// hash chain.
func (rec *recovery) readArchiveAfter(ctx context.Context, last uint64, sha events.Digest, use func(events.Stored) error) error {
	dir := rec.archive.Location
	for segments := archive.NewSegments(dir); last < rec.archiveLimit && ctx.Err() == nil; last++ {
		var s events.Stored
		bodies, err := segments.Bodies(rec.archive.Manifest.Event(dir), last+1, 1)
		if err == nil {
			s, err = events.Open(bodies[0])
		}
		if err != nil || s.Prev != sha {
			rec.node.dir.Options.Logger.Warn("cannot extend the recovered log from the archive: the next entry is unreadable or "+
				"breaks the hash chain", "entry", last+1, "error", err)
			break
		}
		if err := use(s); err != nil {
			return err
		}
		sha = s.SHA256
	}
	return ctx.Err()
}

// ErrOutdatedAnchor is returned, together with [ErrIncomplete], when a node whose anchor is behind
// the archive tries to restore the log on an external server.
var ErrOutdatedAnchor = errors.New("this node cannot check that the log is complete, because its anchor is older than the archive")

// isAnchorOutdated reports whether the node's anchor is behind the archive. Such an anchor was
// either rolled back or belongs to a node that has been down for a long time, so it cannot prove
// that a restored log is complete (invariant M12). The entries that have been read so far also show
// how far the archive extends, which matters if its directory is not mounted.
func (rec *recovery) isAnchorOutdated() bool {
	return rec.archivedAhead() > 0 || rec.anchor.Seq > 0 && rec.audit.State().Head().Archived.Last > rec.anchor.Seq
}

// archivedAhead returns the last archived entry if the archive is ahead of the anchor, and
// otherwise 0.
func (rec *recovery) archivedAhead() uint64 {
	for _, m := range rec.marks {
		if m.Kind == marks.Archive && m.Seq > rec.anchor.Seq && m.Time >= rec.audit.State().Head().Generation() {
			return m.Seq
		}
	}
	return 0
}

// checkAnchorIsCurrent returns [ErrOutdatedAnchor] if the anchor is outdated, unless the owner has
// accepted a loss.
func (rec *recovery) checkAnchorIsCurrent() error {
	if rec.isAnchorOutdated() && !rec.acceptLoss {
		return incompleteError{ErrOutdatedAnchor}
	}
	return nil
}

// appendRestoredEntry appends an entry to a log that is being restored on an external server.
func (rec *recovery) appendRestoredEntry(ctx context.Context, log *eventlog.Stream, s events.Stored) error {
	if err := log.Append(ctx, s); err != nil {
		return err
	}
	if segment, found := findArchived(&s); found {
		return rec.purgeArchived(ctx, log, segment)
	}
	return nil
}

// findArchived returns the last segment whose archiving an entry records.
func findArchived(s *events.Stored) (segment events.Archived, found bool) {
	for i := range s.Events {
		if d, isArchived := s.Events[i].Data.(events.Archived); isArchived {
			segment, found = d, true
		}
	}
	return segment, found
}

// purgeArchived purges a segment's entries from a stream that is being restored, so that it does not
// need more space than the original did. Once a segment fails verification, no more entries are purged.
func (rec *recovery) purgeArchived(ctx context.Context, log *eventlog.Stream, segment events.Archived) error {
	dir := rec.node.dir.Config.Archive.Dir
	if dir == "" || rec.keepsAll {
		return nil
	}
	status, err := log.Status(ctx)
	if err != nil || !status.Purgeable {
		return err
	}
	if err := archive.Verify(ctx, dir, segment, status.FirstSeq); err != nil {
		rec.node.dir.Options.Logger.Warn("cannot verify the archive; keeping the archived entries in the stream", "from", status.FirstSeq, "error", err)
		rec.keepsAll = true
		return ctx.Err()
	}
	return log.Purge(ctx, segment.Last)
}
