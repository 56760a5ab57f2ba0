package offline

import (
	"errors"

	"golang.org/x/sys/unix"
)

// swapDirs atomically swaps two directories. It returns [errors.ErrUnsupported] if the file system
// does not support atomic swaps.
func swapDirs(a, b string) error {
	err := unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.EINVAL) {
		return errors.ErrUnsupported
	}
	return err
}
