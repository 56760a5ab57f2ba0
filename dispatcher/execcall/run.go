package execcall

import (
	"bytes"
	"os/exec"
	"syscall"
	"time"
)

// These constants identify the mechanisms that keep track of a program and its descendants, so that
// no process can escape unnoticed (invariant X6).
const (
	HeldByCgroup    = "cgroup"    // a dedicated cgroup
	HeldBySubreaper = "subreaper" // a supervisor process that adopts orphans
)

// A run represents a program that has been started, together with all its descendant processes.
type run interface {
	// kill kills the program and all its descendants. It is idempotent and safe for concurrent use.
	kill()
	// wait blocks until the program has exited and its output has been read. It kills any remaining
	// processes.
	wait() runResult
}

// A runSpec describes a program to start.
type runSpec struct {
	program program
	call    Call
	io      pipes
	owner   string
	// finalCheck is called just before the program starts. If it returns an error, the program is
	// not started.
	finalCheck func() error
}

// A runResult describes how a run ended.
type runResult struct {
	status    syscall.WaitStatus // the program's exit status
	outputErr error              // non-nil if the output is incomplete
	// non-nil if the program's result is unknown, in which case status is invalid
	lostErr error
	// the mechanism that tracked the processes: HeldByCgroup or HeldBySubreaper
	containedBy string
	killed      int  // number of processes that outlived the program
	allExited   bool // all processes are known to have exited
}

// killTimeout is how long to wait for killed processes to exit.
const killTimeout = 2 * time.Second

// pipes holds a program's standard input and output streams.
type pipes struct {
	stdin  []byte
	stdout *headBuffer
	stderr *tailBuffer
}

func (p pipes) connect(cmd *exec.Cmd) {
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = bytes.NewReader(p.stdin), p.stdout, p.stderr, killTimeout
}
