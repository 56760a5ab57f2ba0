package execcall

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"
)

// The supervisor is a helper process that starts the program specified in the contract. It is
// another instance of the current binary (see supervisorMain), and does not require any privileges.
//
// The supervisor registers itself as a subreaper, so the program's orphaned descendants are
// reparented to it and it can tell when all of them have exited. If this process dies, the
// supervisor kills the program and all its descendants.

// supervisorName is the argv[0] that identifies the supervisor process.
const supervisorName = "effectd-keeper"

func newSupervisorCommand(args ...string) *exec.Cmd {
	return &exec.Cmd{Path: "/proc/self/exe", Args: append([]string{supervisorName}, args...), Dir: "/", Env: []string{},
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true}}
}

// File descriptors that the supervisor process inherits.
const (
	programFD = 3 + iota
	reportFD  // the supervisor writes a status line at each state change
	controlFD // writing a byte starts the program; EOF kills all processes
)

// A supervisorStatus is a status line from the supervisor process. The supervisor writes a line
// when it is ready, when the program has started or failed to start, and when the run ends.
type supervisorStatus struct {
	errno     syscall.Errno // why the program was not started
	status    syscall.WaitStatus
	killed    int
	allExited bool
}

func (s supervisorStatus) write(f *os.File) {
	// The write can fail only if the parent process has exited, so the error is ignored.
	_, _ = fmt.Fprintln(f, uint(s.errno), uint32(s.status), s.killed, s.allExited)
}

func readSupervisorStatus(f *os.File) (r supervisorStatus, err error) {
	var errno uint
	var status uint32
	_, err = fmt.Fscanln(f, &errno, &status, &r.killed, &r.allExited)
	r.errno, r.status = syscall.Errno(errno), syscall.WaitStatus(status)
	return r, err
}

// A supervisedRun is an execution of a program that is managed by a supervisor process.
type supervisedRun struct {
	cmd     *exec.Cmd
	reports *os.File
	control *os.File
	once    sync.Once
}

var (
	errSupervisorStart  = errors.New("cannot start the program's supervisor process")
	errSupervisorExited = errors.New("the supervisor process exited before the program did")
)

func startSupervised(o runSpec) (run, error) {
	reports, reporting, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	controlReader, controlWriter, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, reports.Close(), reporting.Close())
	}
	k := &supervisedRun{cmd: newSupervisorCommand(append([]string{"run"}, o.call.Argv...)...), reports: reports, control: controlWriter}
	k.cmd.Env, k.cmd.ExtraFiles = o.call.Env, []*os.File{o.program.File, reporting, controlReader}
	o.io.connect(k.cmd)
	err = k.cmd.Start()
	_, _ = reporting.Close(), controlReader.Close()
	if err != nil {
		k.close()
		return nil, err
	}
	if err := k.start(o.finalCheck); err != nil {
		k.close()
		_ = k.cmd.Wait() // the supervisor has exited or is about to
		return nil, err
	}
	return k, nil
}

// start tells the supervisor to start the program. Once start has returned nil, the caller must
// assume that the program may be running.
func (sr *supervisedRun) start(finalCheck func() error) error {
	if _, err := readSupervisorStatus(sr.reports); err != nil {
		return errSupervisorStart
	}
	if err := finalCheck(); err != nil {
		return err
	}
	if _, err := sr.control.Write([]byte{0}); err != nil {
		return errSupervisorStart
	}
	if r, err := readSupervisorStatus(sr.reports); err == nil && r.errno != 0 {
		return r.errno
	}
	return nil
}

func (sr *supervisedRun) kill() { sr.once.Do(func() { _ = sr.control.Close() }) }

func (sr *supervisedRun) close() {
	sr.kill()
	_ = sr.reports.Close()
}

func (sr *supervisedRun) wait() runResult {
	defer sr.close()
	r, err := readSupervisorStatus(sr.reports)
	out := runResult{containedBy: HeldBySubreaper, status: r.status, killed: r.killed, allExited: r.allExited}
	if err != nil {
		out.lostErr = errSupervisorExited
	}
	out.outputErr = sr.cmd.Wait()
	if !errors.Is(out.outputErr, exec.ErrWaitDelay) {
		out.outputErr = nil // ignore the supervisor's own exit status
	}
	return out
}
