package safeguard

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// backupFiles lists the files of a backup directory. The log is last, so that an interrupted
// [Backup.setAside] is repeated.
var backupFiles = []string{backupstore.RequestsFile, backupstore.PayloadsFile, backupstore.ExpiryFile, backupstore.LogFile}

func hasBackupFiles(dir string) bool {
	return slices.ContainsFunc(backupFiles, func(name string) bool { return site.PathExists(filepath.Join(dir, name)) })
}

// awaitNextWrite blocks until the next write is due. It returns false if ctx is canceled first.
func (b *Backup) awaitNextWrite(ctx context.Context) bool {
	select {
	case <-ctx.Done():
	case <-b.guard.backUpNow:
	case <-time.After(b.interval):
	}
	return ctx.Err() == nil
}

// UpdateSoon makes [Backup.Run] update the backup before its interval has passed.
func (b *Backup) UpdateSoon() { notifyOnce(b.guard.backUpNow) }

// CheckIfEmpty calls [Guard.Check] if the backup had no entry when it was last read, because it may
// have returned since.
func (b *Backup) CheckIfEmpty(ctx context.Context) error {
	if b.guard.backup.Load().Seq > 0 {
		return nil
	}
	return b.guard.Check(ctx)
}

// writeGuarded writes the backup if the log does not conflict with any mark.
func (b *Backup) writeGuarded(ctx context.Context) error {
	isSuperseded, err := b.guard.beforeBackup(ctx)
	if err == nil && isSuperseded && !objectstore.IsURL(b.dir) {
		err = b.guard.replaceBackup(b.setAside)
	}
	if err == nil {
		err = b.write(ctx)
	}
	if hasWrittenLog(err) {
		err = cmp.Or(b.guard.afterBackup(ctx), err)
	}
	if err == nil {
		b.written.Store(new(time.Now()))
	}
	return err
}

// setAside moves the files of an older generation into a subdirectory, where they remain a backup
// that can be restored or searched.
func (b *Backup) setAside() error {
	kept := filepath.Join(b.dir, backupstore.OlderPrefix+b.guard.ledger.State().Head().Generation().Time().UTC().Format("20060102T150405.000Z"))
	for site.PathExists(filepath.Join(kept, backupstore.LogFile)) {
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
		if name == backupstore.RequestsFile {
			if err := atomicfile.Write(filepath.Join(b.dir, name), nil, 0o600); err != nil {
				return err
			}
		}
	}
	return errors.Join(atomicfile.Sync(kept), atomicfile.Sync(b.dir))
}

// minBackupGrace is the least time by which a backup must miss its interval to count as late.
const minBackupGrace = 10 * time.Second

// DelayProblems returns a problem if the backup has missed its interval.
func (b *Backup) DelayProblems() []monitor.Problem {
	age := time.Since(*b.written.Load())
	if age <= b.interval+max(b.interval, minBackupGrace) {
		return nil
	}
	return []monitor.Problem{{Check: "backup", Message: "the backup in " + b.dir + " is late: it was last up to date at least " +
		age.Truncate(time.Second).String() + " ago; " + b.describeDelay()}}
}

// Failure returns how long the updates or the upkeep have been failing, and why. The error is nil if
// both have last succeeded.
func (b *Backup) Failure() (time.Duration, error) {
	if f := cmp.Or(b.failure.Load(), b.upkeepFailure.Load()); f != nil {
		return time.Since(f.since), f.err
	}
	return 0, nil
}

// describeDelay explains why the backup is late.
func (b *Backup) describeDelay() string {
	failure := b.failure.Load()
	if failure == nil {
		return "an update has not finished, so either that location or a NATS server is slow or does not respond"
	}
	return "the last update failed: " + describeFailure(failure.err)
}

// describeFailure adds the next step to an error. It blames the location only if that has failed.
func describeFailure(err error) string {
	var fileErr *fs.PathError
	cause := err.Error()
	switch {
	case errors.Is(err, backupstore.ErrUnreachable), errors.As(err, &fileErr):
		return cause + "; check that the backup is reachable and has free space"
	case errors.Is(err, eventlog.ErrUnavailable), errors.Is(err, errPayloadsUnread):
		return cause + "; check the NATS servers"
	}
	return cause
}
