package execcall

import (
	"bytes"
	"os/exec"
	"syscall"
	"time"
)

// Mechanisms that contain the processes of a run, so that none escapes unnoticed (X6).
const (
	HeldByCgroup    = "cgroup"    // a dedicated cgroup
	HeldBySubreaper = "subreaper" // a supervisor process that adopts orphans
)

// A run is a started program and all its descendants.
type run interface {
	// kill kills all processes of the run. It is idempotent and safe for concurrent use.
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
	// called just before the program starts; an error prevents it from starting
	finalCheck func() error
}

// A runResult describes how a run ended.
type runResult struct {
	status      syscall.WaitStatus // the program's exit status
	outputErr   error              // why the output is incomplete
	lostErr     error              // why the program's result is unknown; status is then invalid
	containedBy string             // the mechanism that contained the run
	killed      int                // number of processes that outlived the program
	allExited   bool               // all processes are known to have exited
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
