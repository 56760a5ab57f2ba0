package spool

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// disableCopyOnWrite disables copy-on-write for an empty file, so that the file can later be
// overwritten even if the disk is full. File systems without copy-on-write reject the flag, and
// that error is ignored.
func disableCopyOnWrite(f vfs.File) {
	const noCopyOnWrite = 0x00800000 // FS_NOCOW_FL from linux/fs.h
	if f.Fd() == vfs.InvalidFd {
		return
	}
	if flags, err := unix.IoctlGetInt(int(f.Fd()), unix.FS_IOC_GETFLAGS); err == nil {
		_ = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, flags|noCopyOnWrite)
	}
}
