package socket

import (
	"time"

	"golang.org/x/sys/unix"
)

func setUserTimeout(int, time.Duration) {}

func countUnacknowledged(fd int) int {
	n, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_NWRITE)
	return n
}
