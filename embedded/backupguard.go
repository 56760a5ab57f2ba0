package embedded

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/site"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// backupFiles lists the files of a backup directory. The log is last, so that an interrupted
// [backup.setAside] is repeated.
var backupFiles = []string{site.BackupRequestsFile, site.BackupPayloadsFile, site.BackupLogFile}

func hasBackupFiles(dir string) bool {
	return slices.ContainsFunc(backupFiles, func(name string) bool { return site.PathExists(filepath.Join(dir, name)) })
}

// awaitNextWrite blocks until the next write is due. It returns false if ctx is canceled first.
func (b *backup) awaitNextWrite(ctx context.Context) bool {
	timer := time.NewTimer(b.interval)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-b.due:
	case <-timer.C:
	}
	return ctx.Err() == nil
}

// writeGuarded writes the backup if the log does not conflict with any mark.
func (b *backup) writeGuarded(ctx context.Context) error {
	isSuperseded, err := b.guard.beforeBackup(ctx)
	if err == nil && isSuperseded && !objectstore.IsURL(b.dir) {
		err = b.guard.replaceBackup(b.setAside)
	}
	if err == nil {
		err = b.write(ctx)
	}
	if err == nil {
		err = b.guard.afterBackup(ctx)
	}
	if err == nil {
		b.markWritten()
	}
	return err
}

// setAside moves the files of an older generation into a subdirectory, where they remain a backup
// that can be restored or searched.
func (b *backup) setAside() error {
	kept := filepath.Join(b.dir, "before-"+b.guard.store.ledger.State().Head().Generation().Time().UTC().Format("20060102T150405.000Z"))
	for site.PathExists(filepath.Join(kept, site.BackupLogFile)) {
		kept += "+"
	}
	b.logger.Warn("starting a new backup, because the previous one contains entries whose loss an operator has accepted", "previous", kept)
	if err := os.MkdirAll(kept, 0o700); err != nil {
		return err
	}
	for _, name := range backupFiles {
		if err := os.Rename(filepath.Join(b.dir, name), filepath.Join(kept, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		// An empty queue takes the place of the old one at once, so that the directory never looks
		// like an unused mount point.
		if name == site.BackupRequestsFile {
			if err := atomicfile.Write(filepath.Join(b.dir, name), nil, 0o600); err != nil {
				return err
			}
		}
	}
	return errors.Join(atomicfile.Sync(kept), atomicfile.Sync(b.dir))
}

func (b *backup) markWritten() {
	now := time.Now()
	b.written.Store(&now)
}

// minBackupGrace is the least time by which a backup must miss its interval to count as late.
const minBackupGrace = 10 * time.Second

// lateBy returns the time since the backup was last up to date if it is late, and otherwise 0.
func (b *backup) lateBy() time.Duration {
	if age := time.Since(*b.written.Load()); age > b.interval+max(b.interval, minBackupGrace) {
		return age
	}
	return 0
}

// describeDelay explains why the backup is late. It blames the location only if that has failed.
func (b *backup) describeDelay() string {
	failure := b.failure.Load()
	if failure == nil {
		return "an update has not finished, so either that location or a NATS server is slow or does not respond"
	}
	var fileErr *fs.PathError
	cause := "the last update failed: " + failure.err.Error()
	switch err := failure.err; {
	case errors.Is(err, backupstore.ErrUnreachable), errors.As(err, &fileErr):
		return cause + "; check that the backup is reachable and has free space"
	case errors.Is(err, eventlog.ErrUnavailable), errors.Is(err, errPayloadsUnread):
		return cause + "; check the NATS servers"
	}
	return cause
}
