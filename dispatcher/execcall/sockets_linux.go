package execcall

import (
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// discardUnsentOnExit prepares the sockets of processes that are about to be killed, so that the
// kernel does not go on delivering their requests (invariant X10). It skips a process whose
// descriptors it may not copy.
func discardUnsentOnExit(pids []int) {
	for _, pid := range pids {
		process, err := unix.PidfdOpen(pid, 0)
		if err != nil {
			continue
		}
		for _, fd := range listSockets(pid) {
			if socket, err := unix.PidfdGetfd(process, fd, 0); err == nil {
				_ = unix.SetsockoptLinger(socket, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
				_ = unix.Close(socket)
			}
		}
		_ = unix.Close(process)
	}
}

// listSockets returns the descriptors of a process that are sockets.
func listSockets(pid int) (sockets []int) {
	dir := "/proc/" + strconv.Itoa(pid) + "/fd/"
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		target, _ := os.Readlink(dir + e.Name())
		if fd, err := strconv.Atoi(e.Name()); err == nil && strings.HasPrefix(target, "socket:") {
			sockets = append(sockets, fd)
		}
	}
	return sockets
}
