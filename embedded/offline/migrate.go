package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/projector/anchor"
)

// Migration describes the result of [EnableArchive].
type Migration struct {
	LedgerID string `json:"ledger_id"`
	Dir      string `json:"dir"` // the archive's directory
	// Repeat is true if the stream already allowed purges, so no migration was needed.
	Repeat         bool          `json:"repeat"`
	OldFingerprint events.Digest `json:"old_fingerprint,omitzero"` // empty if Repeat is set
	NewFingerprint events.Digest `json:"new_fingerprint"`
	// Former is the path of the previous store, if an interruption prevented its removal.
	Former string `json:"former,omitzero"`
}

// EnableArchive creates the archive directory, replaces the log's stream with a copy that allows
// purges, and records the fingerprints of the old and new streams in the log. If the stream already
// allows purges, EnableArchive only creates the directory. The configuration directory defaults to
// the one that the node last loaded.
//
// All nodes must be stopped. If EnableArchive is interrupted, call it again to finish the migration
// (invariant M13).
func EnableArchive(ctx context.Context, opts site.Options) (m Migration, err error) {
	if h, err := home.Open(opts.Data, opts.Config); err == nil && opts.Config == "" {
		opts.Config = h.LoadedConfigDir()
	}
	n, err := openOffline(opts)
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, n.dir.Release(ctx)) }()
	d := n.dir
	m = Migration{LedgerID: string(d.Home.LedgerID()), Dir: d.Config.Archive.Dir}
	if m.Dir == "" {
		return m, fmt.Errorf("no archive is configured in %s; add \"archive: {dir: PATH, keep: 30d}\" to that file", d.Home.ConfigFile())
	}
	if err = trust.CheckLocation(d); err == nil {
		err = n.requireConfirmedPlace()
	}
	if err != nil {
		return m, err
	}
	f, mark, err := n.newRecovery(ctx, trust.MigrationSource, false)
	if err != nil {
		return m, err
	}
	if d.Options.NATSURL == "" {
		m.Former, err = f.migrateStore(ctx, mark)
	} else {
		err = f.migrateStream(ctx, mark)
	}
	if err != nil {
		return m, err
	}
	m.NewFingerprint = n.anchor.Load().Fingerprint
	m.Repeat = m.NewFingerprint == mark.Fingerprint
	if !m.Repeat {
		m.OldFingerprint = mark.Fingerprint
	}
	return m, nil
}

// makeArchiveDir creates the archive directory, but only if nothing has been archived yet. Once
// segments exist, a missing directory means that the disk is not mounted.
func makeArchiveDir(dir string, stream eventlog.Status) error {
	if dir == "" || stream.FirstSeq > 1 {
		return nil
	}
	if objectstore.IsURL(dir) {
		return site.CheckBucket(dir)
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("create the archive directory: %w", err)
	}
	return nil
}

// migrateStore builds a new store for the embedded server, using the same procedure as a recovery
// (invariant M10), and then deletes the old store. If the old store is not deleted, migrateStore
// returns its path.
func (rec *recovery) migrateStore(ctx context.Context, mark anchor.Mark) (former string, err error) {
	n, step := rec.node, rec.node.dir.Options.Private.Step
	dirs := &storeDirs{current: n.dir.Home.NATSDir(), next: n.dir.Home.NATSDir() + ".new"}
	// If the directory swap was interrupted between its two renames, complete it now.
	if !site.PathExists(dirs.current) && site.PathExists(filepath.Join(dirs.next, recoveryMarker)) {
		if err := os.Rename(dirs.next, dirs.current); err != nil {
			return "", err
		}
	}
	if err := n.checkStoreMigrationFits(dirs); err != nil {
		return "", err
	}
	old, err := n.openLog(ctx)
	if err != nil {
		return "", err
	}
	status, err := n.checkMigrated(ctx, old, mark)
	switch {
	case err != nil:
		return "", err
	case status.Purgeable && !site.PathExists(filepath.Join(dirs.current, recoveryMarker)):
		return "", nil
	case status.Purgeable: // keep the old store, because a recovery may have saved it as evidence
		err := dirs.finish()
		return dirs.archived, err
	}
	rec.dirs, err = prepareStoreDirs(n.dir.Home, mark.Fingerprint)
	if err := step.CallAfter("prepared", err); err != nil {
		return "", fmt.Errorf("prepare the new store: %w", err)
	}
	rec.migrated = &status
	end, err := rec.run(ctx, n.newLogEntrySource(old, status.LastSeq))
	if err != nil {
		return "", errors.Join(err, rec.dirs.abandon())
	}
	if err := step.CallAfter("filled", nil); err != nil {
		return "", err
	}
	if err := step.CallAfter("swapped", rec.dirs.swap()); err != nil {
		return "", err
	}
	if err := step.CallAfter("anchored", n.resetAnchor(ctx, end)); err != nil {
		return "", err
	}
	if err := os.RemoveAll(rec.dirs.next); err != nil {
		return "", err
	}
	if err := rec.dirs.finish(); err != nil {
		return "", err
	}
	return rec.dirs.archived, nil
}

// checkMigrated verifies the log against the anchor, after first updating the anchor if the log
// records a migration. It then creates the archive directory and returns the stream's status.
//
// An anchor that still has the old fingerprint accepts the new stream as long as the stream
// contains both the migration's event and the entry that the anchor records.
func (n *offlineNode) checkMigrated(ctx context.Context, log eventlog.Log, mark anchor.Mark) (status eventlog.Status, err error) {
	if mark, err = trust.FollowMigration(ctx, log, n.anchor, mark); err != nil {
		return status, err
	}
	if status, err = trust.CheckAnchor(ctx, log, mark); err != nil {
		return status, err
	}
	return status, makeArchiveDir(n.dir.Config.Archive.Dir, status)
}

// newLogEntrySource returns a source that yields the entries of a log up to sequence `last`.
func (n *offlineNode) newLogEntrySource(log eventlog.Log, last uint64) entrySource {
	return func(ctx context.Context, use func(events.Stored) error) error {
		return site.ForEachEntry(ctx, log, 1, last, func(s events.Stored) (bool, error) {
			n.dir.Options.Progress("copy", s.Seq, last)
			return true, use(s)
		})
	}
}
