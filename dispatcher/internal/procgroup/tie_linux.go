// Package procgroup ends a process group when this process dies. The parent-death signal reaches
// only the direct child, which is often a shell or a launcher such as npx.
package procgroup

import "golang.org/x/sys/unix"

// Tie makes the kernel kill the process group when this process dies, or when end is called. It does
// nothing if this process has no free descriptor.
//
// When one end of a pipe closes, the kernel signals the owner of the other end. This process holds
// both ends, and either may close first. The kernel remembers the group, not its reusable number.
func Tie(group int) (end func()) {
	var pipe [2]int
	if unix.Pipe2(pipe[:], unix.O_CLOEXEC) != nil {
		return func() {}
	}
	for _, fd := range pipe {
		for _, setting := range [][2]int{{unix.F_SETOWN, -group}, {unix.F_SETSIG, int(unix.SIGKILL)}, {unix.F_SETFL, unix.O_ASYNC}} {
			_, _ = unix.FcntlInt(uintptr(fd), setting[0], setting[1]) // fails if the group has ended
		}
	}
	return func() { _, _ = unix.Close(pipe[0]), unix.Close(pipe[1]) }
}
