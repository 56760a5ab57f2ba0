package guard

import (
	"errors"
	"syscall"
	"testing"
)

func TestCountUnread(t *testing.T) {
	for _, unread := range []int{0, 1} {
		var pipe [2]int
		socket, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
		if err := errors.Join(err, syscall.Pipe(pipe[:])); err != nil {
			t.Fatal(err)
		}
		for name, ends := range map[string][2]int{"pipe": pipe, "socket": socket} {
			syscall.Write(ends[1], []byte("abc"))
			syscall.Read(ends[0], make([]byte, 3-unread))
			before := CountUnread(ends[1])
			syscall.Close(ends[0])
			if after := CountUnread(ends[1]); before != unread || after != unread {
				t.Errorf("CountUnread(%s) = %d, and %d after the reader's exit, want %d", name, before, after, unread)
			}
			syscall.Close(ends[1])
		}
	}
}
