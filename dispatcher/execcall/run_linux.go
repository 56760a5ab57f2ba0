package execcall

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// start starts the program in a cgroup if possible, and otherwise under a supervisor. If it returns
// an error, either `finalCheck` or a system call has failed, and none of the program's code has
// run.
//
// The kernel kills the program when this process dies. Because the kernel ties this parent-death
// signal to the thread that started the program, the caller must lock its goroutine to the OS
// thread.
func start(o runSpec) (run, error) {
	if g, err := newCgroup(o.owner); err == nil {
		if err := o.finalCheck(); err != nil {
			g.remove()
			return nil, err
		}
		if g.start(o.command()) == nil {
			return g, nil
		}
		// Fall back to the supervisor. If the problem is with the program itself, the supervisor
		// will fail too.
		g.remove()
	}
	return startSupervised(o)
}

// command returns a command that executes the verified file. The child process inherits the open
// file as descriptor 3 and executes it from there, so the path is not resolved again.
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

// Holder returns the name of the mechanism that this process uses to track and kill the programs it
// runs, such as [HeldByCgroup].
func Holder() (string, error) {
	if g, err := newCgroup(""); err == nil {
		defer g.remove()
		if g.start(newSupervisorCommand("check")) == nil && g.cmd.Wait() == nil {
			return HeldByCgroup, nil
		}
	}
	return HeldBySubreaper, newSupervisorCommand("check").Run()
}
