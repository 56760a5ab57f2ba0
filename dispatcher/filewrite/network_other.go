//go:build !linux && !darwin

package filewrite

import (
	"os"

	"golang.org/x/sys/unix"
)

// isOnNetworkFS always returns false on this system, so locks apply only to this machine.
func isOnNetworkFS(*os.File) (bool, error) { return false, nil }

func lockRange(file *os.File) error {
	return unix.FcntlFlock(file.Fd(), unix.F_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
}
