package filewrite

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// networkFileSystems contains the statfs magic numbers of the file systems that several machines
// can mount.
var networkFileSystems = map[uint32]bool{
	0x6969:     true, // NFS
	0x517b:     true, // SMB 1
	0xff534d42: true, // CIFS
	0xfe534d42: true, // SMB 2 and 3
	0x01021997: true, // 9p
	0x65735546: true, // FUSE, which includes sshfs and GlusterFS
	0x00c36400: true, // Ceph
	0x5346414f: true, // AFS
	0x6b414653: true, // in-kernel AFS
	0x73757245: true, // Coda
	0x0bd00bd0: true, // Lustre
	0x47504653: true, // GPFS
	0x19830326: true, // BeeGFS
	0x20030528: true, // OrangeFS
	0x7461636f: true, // OCFS2
	0x01161970: true, // GFS2
	0x786f4256: true, // VirtualBox shared folders
}

// isOnNetworkFS reports whether a directory is on a file system that other machines can write to.
// It returns an error if that file system is mounted with options that hide other machines' locks
// or changes.
func isOnNetworkFS(dir *os.File) (bool, error) {
	var system unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &system); err != nil {
		return false, newIOError("stat the file system", err)
	}
	if !networkFileSystems[uint32(system.Type)] {
		return false, nil
	}
	var stat unix.Stat_t
	if err := unix.Fstat(int(dir.Fd()), &stat); err != nil {
		return false, newIOError("stat the directory", err)
	}
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return false, newIOError("read the mount table", err)
	}
	if option := findUnsafeMountOption(string(mounts), unix.Major(uint64(stat.Dev)), unix.Minor(uint64(stat.Dev))); option != "" { //nolint:unconvert // Dev has 32 bits on some machines
		return false, newNotWrittenError(FaultIO, "the directory is mounted with "+option+", so file locks cannot prevent other machines from writing at the same time; remount the directory without that option, or store the file elsewhere")
	}
	return true, nil
}

// findUnsafeMountOption returns a mount option of the given device that makes locking unsafe, or ""
// if there is none. An option is unsafe if it hides locks from other machines, or if it allows this
// machine to see stale directory entries while holding a lock.
func findUnsafeMountOption(mounts string, major, minor uint32) string {
	for line := range strings.Lines(mounts) {
		mount, system, _ := strings.Cut(line, " - ")
		fields, options := strings.Fields(mount), strings.Fields(system)
		if len(fields) < 3 || len(options) < 3 || fields[2] != fmt.Sprintf("%d:%d", major, minor) {
			continue
		}
		for option := range strings.SplitSeq(options[2], ",") {
			switch option {
			case "nolock", "local_lock=all", "local_lock=posix", "nobrl", "nocto":
				return option
			}
		}
	}
	return ""
}

// lockRange takes a byte-range write lock on the whole file. It uses an open file description (OFD)
// lock, which belongs to the open file rather than to the process.
func lockRange(file *os.File) error {
	return unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}
