package execcall

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// start starts the program in a cgroup if possible, and otherwise under a supervisor. An error
// means that none of the program's code ran, because the final check or the system call failed.
//
// The program is killed when this process dies. The kernel ties that signal to the thread that
// started the program, so the caller must lock its OS thread.
func start(o runSpec) (run, error) {
	if g, err := newCgroup(o.owner); err == nil {
		if err := o.finalCheck(); err != nil {
			g.remove()
			return nil, err
		}
		if g.start(o.command()) == nil {
			return g, nil
		}
		// fall back to the supervisor, which fails too if the program itself is the cause
		g.remove()
	}
	return startSupervised(o)
}

// command returns a command that executes the verified file through file descriptor 3 in the child.
func (s runSpec) command() *exec.Cmd {
	cmd := &exec.Cmd{Path: "/proc/self/fd/3", Args: s.call.Argv, Env: s.call.Env, Dir: "/", ExtraFiles: []*os.File{s.program.File},
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}}
	s.io.connect(cmd)
	return cmd
}

// waitExited waits until a child has exited, without reaping it.
func waitExited(pid int) {
	for errors.Is(unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
	}
}

// Holder returns the mechanism that this process uses to contain the programs it runs, such as
// [HeldByCgroup].
func Holder() (string, error) {
	if g, err := newCgroup(""); err == nil {
		defer g.remove()
		if g.start(supervisorCommand("check")) == nil && g.cmd.Wait() == nil {
			return HeldByCgroup, nil
		}
	}
	return HeldBySubreaper, supervisorCommand("check").Run()
}
