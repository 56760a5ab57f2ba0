package site

import "golang.org/x/sys/unix"

// A Disk is the usage of a file system, in bytes.
type Disk struct {
	Device     uint64
	Used, Free int64
}

// MeasureDisk measures the file system that contains dir, and reports whether it could.
func MeasureDisk(dir string) (Disk, bool) {
	var file unix.Stat_t
	var disk unix.Statfs_t
	if unix.Stat(dir, &file) != nil || unix.Statfs(dir, &disk) != nil || disk.Blocks == 0 {
		return Disk{}, false
	}
	device, block := uint64(file.Dev), int64(disk.Bsize) //nolint:unconvert // both have 32 bits on macOS
	return Disk{Device: device, Used: int64(disk.Blocks-disk.Bfree) * block, Free: int64(disk.Bavail) * block}, true
}
