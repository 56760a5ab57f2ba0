package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/marks"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// ErrPartlyRestored is returned when [Recover] fails after it has begun writing to an external
// server. Calling Recover again resumes the restore.
var ErrPartlyRestored = errors.New("the restore to the NATS server is incomplete")

// ErrAlreadyRestored is returned when the log on an external server is longer than the copy, as is
// the case after a completed restore.
var ErrAlreadyRestored = errors.New("recover: the NATS server already has this ledger's log, and that log is newer than the " +
	"copy being restored")

// ErrConflictRecorded is added to the error of a recovery that has found the log on an external server
// to conflict with a mark. No node writes to that log until a recovery succeeds.
var ErrConflictRecorded = errors.New("the log on the NATS server has gone backwards, so every node stops writing to it")

// compareServerLog compares the marks with the log that is on the server, and returns the fingerprint
// of its store. That is empty if the server has no readable log of this ledger.
func (rec *recovery) compareServerLog(ctx context.Context, js jetstream.JetStream) (conflicts []marks.Conflict, store events.Digest) {
	d := rec.node.dir
	log, err := eventlog.Attach(ctx, js, site.WithArchive(eventlog.Config{LedgerID: d.Home.LedgerID()}, d.Config))
	if err != nil {
		return nil, ""
	}
	status, err := log.Status(ctx)
	if err != nil || status.LastSeq == 0 {
		return nil, ""
	}
	if end, err := eventlog.Seen(ctx, log, status.LastSeq); err != nil || end.LedgerID != d.Home.LedgerID() {
		return nil, ""
	}
	r, err := marks.Compare(ctx, marks.Stream{Log: log}, rec.marks...)
	if err != nil {
		return nil, ""
	}
	return r.Conflicts, status.Fingerprint(d.Home.LedgerID())
}

// recordServerConflicts follows a recovery that has failed. If the log on the server conflicts with a
// mark, it stops every node, as the start of this node would. It returns the error to report.
func (rec *recovery) recordServerConflicts(ctx context.Context, js jetstream.JetStream, failure error) error {
	conflicts, store := rec.compareServerLog(ctx, js)
	// A drill, or a directory that was recovered to the wrong server, has continued in another store.
	// Its entries there do not show that this one has lost any.
	hasLeft := rec.ownStore != "" && rec.ownStore != store &&
		(rec.anchor.Seq == 0 || slices.ContainsFunc(conflicts, func(c marks.Conflict) bool { return c.Mark == rec.anchor }))
	if len(conflicts) == 0 || hasLeft {
		return failure
	}
	conn := rec.node.connections.Ledger
	err := trust.PublishConflicts(ctx, js, marks.Peers{Conn: conn, Ledger: rec.node.dir.Home.LedgerID()}, conflicts, rec.node.dir.Name())
	if err != nil {
		return fmt.Errorf("%w; the log has gone backwards and the other nodes could not be told, so stop them now: %w", failure, err)
	}
	_ = conn.Flush() // a lost signal only delays the nodes
	return fmt.Errorf("%w; %w", failure, ErrConflictRecorded)
}

// ErrIncomplete is returned when a copy of the log is missing entries that the ledger has seen, or
// when the anchor cannot be read. Set [RecoverOptions.AcceptLoss] to recover anyway.
var ErrIncomplete = errors.New("cannot prove that the copy of the log is complete")

// incompleteError adds [ErrIncomplete] to an error's chain without changing its text.
type incompleteError struct{ error }

func (e incompleteError) Unwrap() []error { return []error{e.error, ErrIncomplete} }

// checkCopy audits a copy of the log without writing anything, and returns the sequence number of
// its last entry.
func (rec *recovery) checkCopy(ctx context.Context, source entrySource) (last uint64, err error) {
	trial := *rec
	trial.logPass, trial.digests = newLogPass(home.ScratchStore()), nil
	defer func() { err = errors.Join(err, trial.close()) }()
	err = trial.auditCopy(ctx, source)
	return trial.Last, err
}

// auditCopy is like [recovery.checkCopy], but the recovery then continues after the copy's last entry.
func (rec *recovery) auditCopy(ctx context.Context, source entrySource) error {
	if err := rec.addAll(ctx, source); err != nil {
		return err
	}
	if err := rec.checkAnchorIsCurrent(); err != nil {
		return err
	}
	return rec.validate(ctx)
}

// checkCopyFits returns an error if an audited copy is known to exceed the size limits, while the server
// has nothing of it yet.
func (rec *recovery) checkCopyFits(ctx context.Context, js jetstream.JetStream) error {
	if _, err := js.Stream(ctx, wire.LogStream); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil // the upload reports any other error
	}
	if room := rec.logRoom(); !room.mayPurge() {
		if err := room.check(rec.LogBytes + recoveryEntryBytes); err != nil {
			return err
		}
	}
	if rec.backupDir == "" {
		return nil
	}
	store, err := backupstore.Open(rec.backupDir)
	if err != nil {
		return err
	}
	choice, err := rec.choosePayloads(ctx, store)
	if err != nil {
		return err
	}
	return rec.checkPayloadsFit(choice.bytes(), rec.payloadLimit())
}

// recoveryEntryBytes is more than the size of the entries that record a recovery.
const recoveryEntryBytes = 8 << 10

// uploadLimit returns the size limit of the log's stream on an external server. If effectd.yaml names
// none, it is no larger than the copy needs, because the log's own limit may stem from another disk.
func (rec *recovery) uploadLimit() int64 {
	return max(int64(rec.node.dir.Config.Limits.LogBytes), min(rec.logRoom().limit(), withHeadroom(rec.LogBytes)))
}

// explainFullLog returns the error for a log that has refused an entry for lack of space.
func (rec *recovery) explainFullLog(ctx context.Context, log *eventlog.Stream, entriesFrom func(uint64) entrySource, failure error) error {
	status, err := log.Status(ctx)
	if err != nil || rec.Last == 0 { // a migration has not audited the copy
		return failure
	}
	needed := int64(status.Bytes) + recoveryEntryBytes
	err = entriesFrom(status.LastSeq)(ctx, func(s events.Stored) error {
		if s.Seq > status.LastSeq {
			needed += storedEntrySize(s.Seq, s.Body)
		}
		return nil
	})
	if err != nil {
		return failure
	}
	if err := rec.logRoom().check(needed); err != nil {
		return err
	}
	return fmt.Errorf("%w; the log needs up to %s, which limits.log_bytes allows, so raise the storage limits of the NATS servers "+
		"and of the ledger's account", failure, formatSize(needed))
}

// upload writes a copy of the log, up to the given sequence number, to an external server. It
// creates the stream if necessary. If the stream already contains a prefix of the same log, upload
// appends the remaining entries. entriesFrom returns a source that begins at an entry, or earlier.
func (rec *recovery) upload(ctx context.Context, js jetstream.JetStream, entriesFrom func(uint64) entrySource, last uint64) (err error) {
	cfg := rec.node.dir.Config
	config := newLogConfig(rec.node.dir.Home.LedgerID(), cfg.Replicas, cfg)
	config.MaxBytes = rec.uploadLimit()
	if config.Omitted, err = rec.chooseOmitted(ctx, js); err != nil {
		return err
	}
	log, err := createLog(ctx, js, config)
	if errors.Is(err, eventlog.ErrUntrusted) {
		return newStreamExistsError(err)
	}
	if err != nil {
		return err
	}
	defer func() { err = markPartlyRestored(err) }()
	stored, err := log.Last(ctx)
	if err != nil {
		return err
	}
	// The owner may have raised the limit since an earlier attempt created the stream.
	if err := log.Grow(ctx, config.MaxBytes); err != nil {
		rec.node.dir.Options.Logger.Warn("cannot raise the log's size limit", "error", err)
	}
	return readAhead(ctx, entriesFrom(min(stored, last)), func(s events.Stored) events.Stored { return s }, func(s events.Stored) error {
		rec.reportProgress("upload", s.Seq)
		switch {
		case s.Seq == min(stored, last):
			found, err := eventlog.Seen(ctx, log, s.Seq)
			if err == nil && found.SHA256 != s.SHA256 {
				if rec.isIntactToAnchor(ctx, log) {
					return ErrForked
				}
				err = trust.NewDistrustError(s.Seq, "the entry differs from the one in the "+rec.from)
			}
			if errors.Is(err, eventlog.ErrUntrusted) {
				return newStreamExistsError(err)
			}
			return err
		case s.Seq > stored:
			// No node may write to a log that is only partly refilled.
			if s.Seq == stored+1 && rec.from != trust.MigrationSource {
				if _, err := rec.noteRestore(ctx, js, log, markRefilled); err != nil {
					return err
				}
			}
			err := rec.appendRestoredEntry(ctx, log, s)
			if errors.Is(err, eventlog.ErrFull) {
				err = rec.explainFullLog(ctx, log, entriesFrom, err)
			}
			if err != nil {
				return fmt.Errorf("%w: %w", ErrPartlyRestored, err)
			}
		}
		return nil
	})
}

// chooseOmitted returns the last segment whose entries stay out of the stream on an external server. An
// interrupted upload has already made that choice.
func (rec *recovery) chooseOmitted(ctx context.Context, js jetstream.JetStream) (events.Archived, error) {
	stream, err := js.Stream(ctx, wire.LogStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return rec.backup.lastVerified(), nil
	}
	if err != nil {
		return events.Archived{}, fmt.Errorf("look for %s: %w: %w", wire.LogStream, eventlog.ErrUnavailable, err)
	}
	first := stream.CachedInfo().State.FirstSeq
	for _, segment := range rec.backup.verified {
		if segment.Last+1 == first {
			return segment, nil
		}
	}
	if rec.backup.archiveErr != nil && first > rec.backup.lastVerified().Last+1 {
		return events.Archived{}, fmt.Errorf("the log on the server leaves the entries before %d to the archive, which cannot be read: %w; make the "+
			"archive available, or restore to servers whose stores are empty", first, rec.backup.archiveErr)
	}
	return events.Archived{}, nil
}

// beginsAfterArchive reports whether a restore has left the archived entries out of the log's stream,
// and nothing has been purged since. Such a log fails its checks until the upload is complete.
func beginsAfterArchive(ctx context.Context, js jetstream.JetStream) bool {
	stream, err := js.Stream(ctx, wire.LogStream)
	if err != nil {
		return false
	}
	info := stream.CachedInfo()
	return info.Config.FirstSeq > 1 && info.Config.FirstSeq == info.State.FirstSeq
}

// markPartlyRestored wraps an error that interrupted a restore in [ErrPartlyRestored]. It does not
// wrap a refusal of the log, which another attempt would only repeat.
func markPartlyRestored(err error) error {
	if err == nil || errors.Is(err, eventlog.ErrUntrusted) || errors.Is(err, ErrForked) || errors.Is(err, ErrPartlyRestored) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrPartlyRestored, err)
}

func newStreamExistsError(cause error) error {
	return fmt.Errorf("the server already has a stream named %s, which cannot be reused: %w; restore to servers whose stores "+
		"are empty, but do not delete the old stores",
		wire.LogStream, cause)
}

// markStreamsFromInterruptedRestore marks the auxiliary streams that were created by an interrupted
// restore, so that this restore fills them from the backup again.
func (rec *recovery) markStreamsFromInterruptedRestore(ctx context.Context, js jetstream.JetStream) error {
	status, err := rec.log.Status(ctx)
	if err != nil || rec.audit.State().Head().Fingerprint == status.Fingerprint(rec.node.dir.Home.LedgerID()) {
		return err
	}
	for _, name := range []string{wire.PayloadStream, wire.RequestStream} {
		stream, err := js.Stream(ctx, name)
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		if err == nil && stream.CachedInfo().Created.After(status.Created) && !slices.Contains(rec.recreated, name) {
			rec.recreated = append(rec.recreated, name)
		}
	}
	return nil
}
