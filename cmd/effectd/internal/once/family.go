package once

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// minPipeDescriptor is above the descriptors that scripts usually redirect.
const minPipeDescriptor = 50

// A family is a started program and its descendants.
type family struct {
	program *exec.Cmd
	pipe    *os.File // the read end of a pipe that the descendants inherit, or nil
	// isReaper is set if orphaned descendants become children of this process, which has no others. That
	// also reveals those that have closed the pipe.
	isReaper bool
}

func startFamily(program *exec.Cmd, ownsProcess bool) (*family, error) {
	f := &family{program: program}
	if !ownsProcess {
		return f, program.Start()
	}
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer w.Close()
	f.pipe, f.isReaper = r, !hasRunningChild() && adoptOrphans()
	// ExtraFiles would replace a descriptor 3 that the user passes to the program.
	inherited, err := unix.FcntlInt(w.Fd(), unix.F_DUPFD, minPipeDescriptor)
	if err == nil {
		err = program.Start()
		_ = unix.Close(inherited)
	}
	if err != nil {
		f.close()
	}
	return f, err
}

// wait waits for the program. It also reaps orphans, which the program may be waiting to see disappear.
func (f *family) wait() (status syscall.WaitStatus, err error) {
	for f.isReaper {
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if err != nil || pid == f.program.Process.Pid {
			return status, err
		}
	}
	if err := f.program.Wait(); f.program.ProcessState == nil {
		return 0, err
	}
	status, _ = f.program.ProcessState.Sys().(syscall.WaitStatus)
	return status, nil
}

// hasChildren reports whether a descendant has outlived the program.
func (f *family) hasChildren() bool {
	switch {
	case f.isReaper:
		return hasRunningChild()
	case f.pipe == nil:
		return false
	}
	fd := int(f.pipe.Fd())
	if unix.SetNonblock(fd, true) != nil {
		return true
	}
	n, err := unix.Read(fd, make([]byte, 1))
	return n != 0 || err != nil
}

func (f *family) close() {
	if f.pipe != nil {
		_ = f.pipe.Close()
	}
}

// hasRunningChild reaps the ended children of this process, and reports whether any other remains.
func hasRunningChild() bool {
	for {
		if pid, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil); pid <= 0 {
			return !errors.Is(err, syscall.ECHILD)
		}
	}
}
