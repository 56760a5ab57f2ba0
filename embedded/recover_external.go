package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector/anchor"
)

// ErrPartlyRestored is returned when [Recover] fails after it has begun writing to an external
// server. Calling Recover again resumes the restore.
var ErrPartlyRestored = errors.New("the restore to the NATS server is incomplete")

// ErrAlreadyRestored is returned when the log on an external server is longer than the copy, as is
// the case after a completed restore.
var ErrAlreadyRestored = errors.New("recover: the NATS server already has this ledger's log, and that log is newer than the " +
	"copy being restored")

// hasAnchoredEntry reports whether the log on the server contains the entry that the anchor
// records.
func hasAnchoredEntry(ctx context.Context, js jetstream.JetStream, n *offlineNode, anchored anchor.Mark) bool {
	log, err := eventlog.Attach(ctx, js, withArchive(eventlog.Config{LedgerID: n.dir.home.LedgerID()}, n.dir.config))
	if err != nil || anchored.Seq == 0 {
		return false
	}
	entries, err := log.Read(ctx, anchored.Seq, 1)
	return err == nil && len(entries) > 0 && entries[0].SHA256 == anchored.SHA256
}

// ErrIncomplete is returned when a copy of the log is missing entries that the ledger has seen, or
// when the anchor cannot be read. Set [RecoverOptions.AcceptLoss] to recover anyway.
var ErrIncomplete = errors.New("cannot prove that the copy of the log is complete")

// incompleteError adds [ErrIncomplete] to an error's chain without changing its text.
type incompleteError struct{ error }

func (e incompleteError) Unwrap() []error { return []error{e.error, ErrIncomplete} }

// checkCopy audits a copy of the log without writing anything, and returns the sequence number of
// its last entry.
func (rec *recovery) checkCopy(ctx context.Context, o RecoverOptions) (last uint64, err error) {
	a, scratch := newRecoveryAudit()
	defer func() { err = errors.Join(err, scratch.Close()) }()
	trial := *rec
	trial.audit = a
	if err := o.Entries(ctx, func(s events.Stored) error { return trial.add(ctx, s) }); err != nil {
		return 0, err
	}
	if err := trial.checkAnchorIsCurrent(); err != nil {
		return 0, err
	}
	return trial.last, trial.validate(ctx)
}

// upload writes a copy of the log, up to the given sequence number, to an external server. It
// creates the stream if necessary. If the stream already contains a prefix of the same log, upload
// appends the remaining entries.
func (rec *recovery) upload(ctx context.Context, js jetstream.JetStream, o RecoverOptions, last uint64) (err error) {
	cfg := rec.node.dir.config
	log, err := createLog(ctx, js, withArchive(eventlog.Config{LedgerID: rec.node.dir.home.LedgerID(), Replicas: cfg.Replicas,
		MaxBytes: int64(cfg.Limits.LogBytes), Compression: storeCompression(cfg.Compression)}, cfg))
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
	return o.Entries(ctx, func(s events.Stored) error {
		switch {
		case s.Seq == min(stored, last):
			found, err := eventlog.Seen(ctx, log, s.Seq)
			if err == nil && found.SHA256 != s.SHA256 {
				err = newDistrustError(s.Seq, "the entry differs from the one in the "+rec.from)
			}
			if errors.Is(err, eventlog.ErrUntrusted) {
				return newStreamExistsError(err)
			}
			return err
		case s.Seq > stored:
			// No node may write to a log that is only partly refilled.
			if s.Seq == stored+1 && rec.from != migrationSource {
				if _, err := rec.noteRestore(ctx, js, log, markRefilled); err != nil {
					return err
				}
			}
			if err := rec.appendRestoredEntry(ctx, log, s); err != nil {
				return fmt.Errorf("%w: %w", ErrPartlyRestored, err)
			}
		}
		return nil
	})
}

// markPartlyRestored wraps an error that interrupted a restore in [ErrPartlyRestored]. It does not
// wrap a refusal of the log, which another attempt would only repeat.
func markPartlyRestored(err error) error {
	if err == nil || errors.Is(err, eventlog.ErrUntrusted) || errors.Is(err, ErrPartlyRestored) {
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
	if err != nil || rec.audit.State().Head().Fingerprint == status.Fingerprint(rec.node.dir.home.LedgerID()) {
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
