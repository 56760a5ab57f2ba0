package filewrite

import (
	"os"

	"golang.org/x/sys/unix"
)

// isOnNetworkFS refuses a directory that other machines can write to, because macOS does not tell
// whether the mount passes locks on to the file server.
func isOnNetworkFS(dir *os.File) (bool, error) {
	var system unix.Statfs_t
	if err := unix.Fstatfs(int(dir.Fd()), &system); err != nil {
		return false, newIOError("stat the file system", err)
	}
	if system.Flags&unix.MNT_LOCAL == 0 {
		return false, newNotWrittenError(FaultIO, "the directory is on a network file system, on which effectd cannot lock files from macOS; "+
			"store the file on a local disk, or run the node on Linux")
	}
	return false, nil
}

func lockRange(*os.File) error { return unix.ENOTSUP }
