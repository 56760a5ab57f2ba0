package execcall

import (
	"errors"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// init runs the supervisor if this process was started in supervisor mode, so any binary that
// imports this package can supervise its own programs.
func init() {
	if len(os.Args) > 1 && os.Args[0] == supervisorName {
		os.Exit(supervisorMain(os.Args[1] == "check", os.Args[2:]))
	}
}

// supervisorMain is the main function of the supervisor process. It returns the exit code.
func supervisorMain(check bool, argv []string) int {
	err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	if err != nil {
		return 1
	}
	if check {
		return 0
	}
	syscall.CloseOnExec(reportFD)
	syscall.CloseOnExec(controlFD)
	reports, control := os.NewFile(reportFD, "reports"), os.NewFile(controlFD, "leave")
	family := processTree{changed: make(chan os.Signal, 1), canceled: make(chan struct{})}
	signal.Notify(family.changed, syscall.SIGCHLD)
	supervisorStatus{}.write(reports)
	if _, err := control.Read(make([]byte, 1)); err != nil {
		return 0 // canceled before the program was started
	}
	child, err := os.StartProcess("/proc/self/fd/"+strconv.Itoa(programFD), argv, &os.ProcAttr{Dir: "/", Env: os.Environ(),
		Files: []*os.File{os.Stdin, os.Stdout, os.Stderr, os.NewFile(programFD, "program")},
		Sys:   &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}})
	if err != nil {
		refused := supervisorStatus{errno: syscall.EINVAL}
		errors.As(err, &refused.errno)
		refused.write(reports)
		return 0
	}
	supervisorStatus{}.write(reports)
	go func() {
		_, _ = control.Read(make([]byte, 1)) // returns when the parent cancels the run or dies
		close(family.canceled)
	}()
	family.supervise(child.Pid).write(reports)
	return 0
}

// A processTree tracks the running processes of the program.
type processTree struct {
	changed  chan os.Signal
	canceled chan struct{}
}

// supervise waits for the program to exit and then kills any remaining processes. It kills and
// reaps children in the same goroutine, so that it never signals a PID that has been reused. When a
// process is killed, its children are reparented to the supervisor, which kills them in the next
// iteration of the loop.
func (t *processTree) supervise(program int) (out supervisorStatus) {
	var killTick <-chan time.Time
	var timeout <-chan time.Time
	startKilling := func(pids []int) {
		if killTick == nil {
			discardUnsentOnExit(pids)
			killTick, timeout = time.Tick(2*time.Millisecond), time.After(killTimeout)
		}
	}
	for {
		ended, none := reap(program, &out.status)
		if ended {
			left := descendantPIDs()
			out.killed = len(left)
			startKilling(left)
		}
		if none {
			out.allExited = true
			return out
		}
		if killTick != nil {
			for _, pid := range findChildPIDs(os.Getpid(), readParentPIDs()) {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		select {
		case <-t.changed:
		case <-killTick:
		case <-t.canceled:
			t.canceled = nil
			startKilling(descendantPIDs())
		case <-timeout:
			return out
		}
	}
}

// reap collects the status of every child process that has exited. ended is true if the program was
// one of those children, and none is true if there are no children left.
func reap(program int, status *syscall.WaitStatus) (ended, none bool) {
	for {
		var s syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &s, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.ECHILD):
			return ended, true
		case err != nil || pid == 0:
			return ended, false
		case pid == program:
			*status, ended = s, true
		}
	}
}

// readParentPIDs maps the PID of each visible live process to the PID of its parent.
func readParentPIDs() map[int]int {
	out := map[int]int{}
	entries, _ := os.ReadDir("/proc")
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + e.Name() + "/stat")
		// The command name can contain any character, so start parsing after the last ')'.
		_, rest, _ := strings.Cut(string(stat[strings.LastIndexByte(string(stat), ')')+1:]), " ")
		if fields := strings.Fields(rest); len(fields) > 1 && fields[0] != "Z" {
			out[pid], _ = strconv.Atoi(fields[1])
		}
	}
	return out
}

func findChildPIDs(of int, parents map[int]int) (out []int) {
	for pid, parent := range parents {
		if parent == of {
			out = append(out, pid)
		}
	}
	return out
}

// descendantPIDs returns the PIDs of all descendants of this process.
func descendantPIDs() []int {
	known := readParentPIDs()
	out := findChildPIDs(os.Getpid(), known)
	for i := 0; i < len(out); i++ {
		out = append(out, findChildPIDs(out[i], known)...)
	}
	return out
}
