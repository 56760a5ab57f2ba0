package guard

import "golang.org/x/sys/unix"

// CountUnread returns a lower bound on the bytes that were written to a pipe or socket and not read.
func CountUnread(fd int) int {
	var stat unix.Stat_t
	if unix.Fstat(fd, &stat) != nil {
		return 0
	}
	switch stat.Mode & unix.S_IFMT {
	case unix.S_IFIFO:
		n, _ := unix.IoctlGetUint32(fd, unix.TIOCINQ) // 0 after an error, as below
		return int(n)
	case unix.S_IFSOCK:
		// The queue's size includes overhead. A peer that closes with unread data resets the connection.
		queued, _ := unix.IoctlGetUint32(fd, unix.SIOCOUTQ)
		failure, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ERROR)
		if queued > 0 || failure == int(unix.ECONNRESET) {
			return 1
		}
	}
	return 0
}
