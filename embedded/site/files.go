package site

import (
	"context"
	"fmt"
	"math"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events/objectstore"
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

func FreeDiskSpace(dir string) int64 {
	var disk unix.Statfs_t
	if err := unix.Statfs(dir, &disk); err != nil {
		return math.MaxInt64
	}
	return int64(disk.Bavail) * int64(disk.Bsize) //nolint:unconvert // Bsize has 32 bits on macOS
}

// RestoredRequestsFile returns the path of the file in which restored requests are stored until a
// node becomes the leader and submits them.
func RestoredRequestsFile(dir string) string { return filepath.Join(dir, "requests.restored") }

// NeedsBackupFile returns the file that exists from a restore until the node starts with a backup.
func NeedsBackupFile(h *home.Home) string { return filepath.Join(h.Dir(), "needs-backup") }

func PathExists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
