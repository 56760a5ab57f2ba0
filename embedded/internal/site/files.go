package site

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/backupstore"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/objectstore"
	"github.com/effectd/effectd/projector"
)

// CheckBucket returns an error unless the objects at an s3:// URL can be listed.
func CheckBucket(url string) error {
	b, err := objectstore.Open(url)
	if err == nil {
		_, err = b.List(context.Background(), "", "", 1)
	}
	if err != nil {
		return fmt.Errorf("the archive is unavailable: %w", err)
	}
	return nil
}

// Names of the files in a backup directory.
const (
	BackupLogFile      = backupstore.LogFile
	BackupPayloadsFile = backupstore.PayloadsFile
	BackupRequestsFile = backupstore.RequestsFile
)

func FreeDiskSpace(dir string) int64 {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return math.MaxInt64
	}
	return int64(disk.Bavail) * int64(disk.Bsize) //nolint:unconvert // Bsize has 32 bits on macOS
}

// AbsoluteLocation returns the location of a backup in a form that does not depend on the working
// directory.
func AbsoluteLocation(location string) string {
	if abs, err := filepath.Abs(location); err == nil && !objectstore.IsURL(location) {
		return abs
	}
	return location
}

// RestoredRequestsFile returns the path of the file in which restored requests are stored until a
// node becomes the leader and submits them.
func RestoredRequestsFile(dir string) string { return filepath.Join(dir, "requests.restored") }

// NeedsBackupFile returns the file that exists from a restore until the node starts with a backup.
func NeedsBackupFile(h *home.Home) string { return filepath.Join(h.Dir(), "needs-backup") }

// OpenProjection opens a ledger's projection. If the projection is damaged, has a different format
// or belongs to another ledger, it is reset so that it is rebuilt from the log.
func OpenProjection(dir string, of events.LedgerID, opts projector.Options) (*projector.Projection, error) {
	p, err := projector.Open(dir, opts)
	if err == nil {
		if head := p.State().Head(); head.Seq > 0 && head.LedgerID != of {
			err = errors.Join(projector.ErrRebuild, errors.New("the projection belongs to another ledger"), p.Close())
		}
	}
	if !errors.Is(err, projector.ErrRebuild) {
		return p, err
	}
	opts.Logger.Warn("rebuilding the projection", "reason", err)
	if err := projector.Reset(dir, opts); err != nil {
		return nil, err
	}
	return projector.Open(dir, opts)
}

func PathExists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
