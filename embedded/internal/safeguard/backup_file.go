package safeguard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/eventlog"
)

// A fileStamp records a backup file's identity, size and modification time as of this node's last
// write, so that later changes can be detected. The zero value does not match any file.
type fileStamp struct{ info os.FileInfo }

func newFileStamp(path string) fileStamp {
	// If Stat fails, the stamp matches nothing, so the file is checked again.
	info, _ := os.Stat(path)
	return fileStamp{info}
}

// matches reports whether the file at path has been neither replaced nor modified since the stamp
// was taken.
func (s fileStamp) matches(path string) bool {
	now := newFileStamp(path).info
	return s.info != nil && now != nil && os.SameFile(s.info, now) && s.info.Size() == now.Size() && s.info.ModTime().Equal(now.ModTime())
}

// A trackedFile is a backup file to which the node appends.
type trackedFile struct {
	stamp   fileStamp
	changes int // how often the file was not as the node had left it, including at first
}

func (f *trackedFile) noteChange() { f.stamp, f.changes = fileStamp{}, f.changes+1 }

// checkFiles is the upkeep of a directory. `update` must bring the backup's log up to date.
func (b *Backup) checkFiles(ctx context.Context, update func(context.Context) error) error {
	b.writing.Lock()
	log, payloads := b.logFile, b.payloadFile
	isCurrent := payloads.isUnchanged(filepath.Join(b.dir, backupstore.PayloadsFile))
	b.writing.Unlock()
	logErr := b.logCheck.run(log.changes, func() error { return b.checkLogFile(ctx) })
	requestErr := b.requestCheck.run(0, func() error { return b.checkRequestFile(ctx) })
	if logErr != nil || !isCurrent { // a damaged log does not show what is needed
		return cmp.Or(logErr, requestErr)
	}
	return cmp.Or(b.payloadCheck.run(payloads.changes, func() error { return b.checkPayloadFile(ctx, payloads, update) }), requestErr)
}

// checkLogEnd returns the last entry of the exported log at path, or an error if the live log does
// not contain it.
func (b *Backup) checkLogEnd(ctx context.Context, path string) (uint64, error) {
	file, err := archive.Append(path)
	if err != nil {
		return 0, fmt.Errorf("%w; move the file elsewhere, and the node will write a new one", err)
	}
	last := file.Last()
	if err := file.Close(); err != nil || last.Seq == 0 {
		return 0, err
	}
	found, err := eventlog.Seen(ctx, b.log, last.Seq)
	if errors.Is(err, eventlog.ErrUntrusted) || err == nil && found.SHA256 != last.SHA256 {
		return 0, b.foreignBackupError()
	}
	return last.Seq, err
}

// checkLogFile verifies the hash chain of the exported log, and rewrites a damaged file from the live
// log. Updates append to the damaged file until the new one has caught up.
func (b *Backup) checkLogFile(ctx context.Context) error {
	path := filepath.Join(b.dir, backupstore.LogFile)
	fresh := path + ".new"
	if err := os.RemoveAll(fresh); err != nil {
		return err
	}
	line, err := archive.FindBreak(ctx, path)
	if err != nil || line == 0 {
		return err
	}
	b.logger.Warn("rewriting a damaged backup file", "file", path, "line", line)
	old, err := os.Open(path)
	if err != nil {
		return err
	}
	defer old.Close()                       // its space is freed only then, without the lock
	defer func() { _ = os.Remove(fresh) }() // a finished file has been renamed
	for range 2 {                           // the second round leaves little to do under the lock
		last, err := b.readLogEnd(ctx, path)
		if err == nil {
			err = b.appendLog(ctx, fresh, last)
		}
		if err != nil {
			return err
		}
	}
	b.writing.Lock()
	defer b.writing.Unlock()
	last, err := b.checkOwnLogEnd(ctx, path)
	if err == nil {
		err = b.appendLog(ctx, fresh, last)
	}
	if err != nil {
		return err
	}
	if err := os.Rename(fresh, path); err != nil {
		return err
	}
	b.logFile.stamp = newFileStamp(path)
	return atomicfile.Sync(b.dir)
}

func (b *Backup) readLogEnd(ctx context.Context, path string) (uint64, error) {
	b.writing.Lock()
	defer b.writing.Unlock()
	return b.checkOwnLogEnd(ctx, path)
}

// checkOwnLogEnd is like [Backup.checkLogEnd], for a file that must be as the last update has left it.
func (b *Backup) checkOwnLogEnd(ctx context.Context, path string) (uint64, error) {
	if !b.logFile.stamp.matches(path) {
		return 0, fmt.Errorf("%s was changed while it was checked", path)
	}
	return b.checkLogEnd(ctx, path)
}

func (b *Backup) foreignBackupError() error {
	return fmt.Errorf("backup directory %s either belongs to a different log or contains entries that are missing from this "+
		"ledger's log", b.dir)
}
