package offline

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/workers"
)

// sourceBatchBytes is the size of the entries that are read ahead together.
const sourceBatchBytes = 256 << 10

var errNoLongerRead = errors.New("the entries are no longer needed")

// readAhead calls `use` for each entry of a source, in order, while other goroutines decode and
// prepare the next ones.
func readAhead[T any](ctx context.Context, source entrySource, prepare func(events.Stored) T, use func(T) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var readErr error // valid once the loop below has finished
	batches := func(yield func([]events.Stored) bool) {
		var batch []events.Stored
		size := 0
		readErr = source(ctx, func(s events.Stored) error {
			batch, size = append(batch, s), size+len(s.Body)
			if size < sourceBatchBytes {
				return nil
			}
			full := batch
			batch, size = nil, 0
			if !yield(full) {
				return errNoLongerRead
			}
			return nil
		})
		if len(batch) > 0 {
			yield(batch)
		}
	}
	prepareAll := func(batch []events.Stored) []T {
		prepared := make([]T, len(batch))
		for i, s := range batch {
			prepared[i] = prepare(s)
		}
		return prepared
	}
	for batch := range workers.InOrder(batches, prepareAll) {
		for _, entry := range batch {
			if err := use(entry); err != nil {
				cancel() // the loop's end waits for the source
				return err
			}
		}
	}
	return readErr
}

// A backupSource is a continuous backup from which a log is recovered.
type backupSource struct {
	store backupstore.Store // nil if the log is recovered from another kind of copy
	end   uint64
	// verified lists the archive's first segments, which are intact. Their entries stay out of a new stream.
	verified   []events.Archived
	archiveErr error // why the next segment is not
	// resumed is a spare's pass over the backup, and resumedAt is its last entry. Both may be zero.
	resumed   *logPass
	resumedAt uint64
}

func (b backupSource) lastVerified() events.Archived {
	if len(b.verified) == 0 {
		return events.Archived{}
	}
	return b.verified[len(b.verified)-1]
}

// firstNeeded returns the first entry to read. It is the last one that both the spare and the archive
// have, so that the hash chain connects the later entries with both.
func (b backupSource) firstNeeded() uint64 { return min(b.resumedAt, b.lastVerified().Last) }

// skipTo returns a source that begins at the given entry, or earlier. `whole` begins at entry 1.
func (b backupSource) skipTo(seq uint64, whole entrySource) entrySource {
	if b.store == nil {
		return whole
	}
	return newBackupEntrySource(b.store, min(seq, b.end))
}

func newBackupEntrySource(store backupstore.Store, first uint64) entrySource {
	return func(ctx context.Context, use func(events.Stored) error) error {
		return backupstore.EntriesAfter(ctx, store, max(first, 1)-1, use)
	}
}

// begin prepares the pass over the log, after the node's own marks have been read.
func (rec *recovery) begin(ctx context.Context, backupDir string, backup backupSource) {
	rec.backupDir, rec.backup = backupDir, backup
	switch {
	case backup.resumed != nil:
		rec.logPass = *backup.resumed
	case rec.acceptLoss || rec.projected.Seq == 0: // any other recovery keeps the node's projection
		rec.startDerived(ctx)
	}
}

// addAll calls [recovery.add] for each entry of a source that a spare has not audited.
func (rec *recovery) addAll(ctx context.Context, source entrySource) error {
	if rec.backup.store == nil {
		return readAhead(ctx, source, func(s events.Stored) events.Stored { return s }, func(s events.Stored) error { return rec.add(ctx, s) })
	}
	// A backup's reader has just hashed each entry, which another source may not have done.
	digest := func(s events.Stored) audit.Digested {
		if s.Seq <= rec.backup.resumedAt {
			return audit.Digested{Stored: s}
		}
		return audit.Digest(s)
	}
	return readAhead(ctx, source, digest, func(d audit.Digested) error {
		rec.reportProgress("recover", d.Seq)
		if d.Seq <= rec.backup.resumedAt {
			return rec.addAudited(ctx, d)
		}
		return rec.addWith(ctx, d.Stored, func() { rec.audit.Next(d) })
	})
}

// addAudited is [recovery.add] for an entry that a spare has audited. The audit checks only that the
// hash chain leads to the spare's last entry, and has a finding until it does.
func (rec *recovery) addAudited(ctx context.Context, d audit.Digested) error {
	rec.observe(&d.Stored)
	rec.audit.Next(d)
	if rec.dirs == nil {
		return nil
	}
	return rec.storeEntry(ctx, d.Stored)
}

// lookUpSkippedMarks finds the digests for the marks that precede the first entry that was read.
func (rec *recovery) lookUpSkippedMarks(ctx context.Context) error {
	for _, m := range rec.marks {
		if m.Seq == 0 || m.Seq >= rec.backup.firstNeeded() || rec.digests == nil {
			continue
		}
		digest, err := rec.backup.store.Digest(ctx, m.Seq)
		if err != nil {
			return err
		}
		rec.digests[m.Seq] = digest
	}
	return nil
}

// reportProgress reports that a step has reached an entry of the backup. The caller of [Recover]
// reports the progress of any other source.
func (rec *recovery) reportProgress(step string, seq uint64) {
	if first := rec.backup.firstNeeded(); seq >= first && seq <= rec.backup.end {
		rec.node.dir.Options.Progress(step, seq-first, rec.backup.end-first)
	}
}
