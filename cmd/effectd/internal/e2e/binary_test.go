package e2e

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/events/testkit"
)

// runBinary runs the effectd binary as a child process and waits for it to exit.
func runBinary(t *testing.T, args ...string) cmdResult {
	t.Helper()
	return runChildProgram(t, testkit.Effectd(t), args...)
}

func runChildProgram(t *testing.T, program string, args ...string) cmdResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	var out, errs bytes.Buffer
	c := exec.CommandContext(ctx, program, args...)
	c.Stdout, c.Stderr = &out, &errs
	err := c.Run()
	var exited *exec.ExitError
	if err != nil && !errors.As(err, &exited) || ctx.Err() != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, &errs)
	}
	return cmdResult{c.ProcessState.ExitCode(), out.String(), errs.String()}
}

// serveInChildProcess is like [serve], but the node is a child process, so a test can kill it.
func serveInChildProcess(t *testing.T, dir string, args ...string) *backgroundCmd {
	t.Helper()
	return startChildProcess(t, exec.Command(testkit.Effectd(t), serveArgs(dir, args)...)).wantReady(t)
}

// startChildProcess starts a process and waits for its first line on standard output.
func startChildProcess(t *testing.T, cmd *exec.Cmd) *backgroundCmd {
	t.Helper()
	return startAndWaitForOutput(t, cmd, "")
}

// startAndWaitForOutput starts a process and waits until the process prints a line containing the
// given text.
func startAndWaitForOutput(t *testing.T, cmd *exec.Cmd, words string) *backgroundCmd {
	t.Helper()
	return startWithLauncher(t, cmd, words, (*exec.Cmd).Start)
}

// startWithLauncher is like [startAndWaitForOutput], but uses the `begin` function to start the
// process. If cmd.Stdout is set, it gets a copy of the output.
func startWithLauncher(t *testing.T, cmd *exec.Cmd, words string, begin func(*exec.Cmd) error) *backgroundCmd {
	t.Helper()
	s := &backgroundCmd{cmd: cmd, errs: &syncBuffer{}, done: make(chan struct{})}
	if cmd.Stderr == nil {
		cmd.Stderr = s.errs
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	outputCopy := cmp.Or(cmd.Stdout, io.Discard)
	cmd.Stdout = nil
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := begin(cmd); err != nil {
		t.Fatal(err)
	}
	line := watchForLine(io.TeeReader(out, outputCopy), words, func() {
		_ = cmd.Wait()
		s.code = cmd.ProcessState.ExitCode()
		close(s.done)
	})
	// Stop the process first, so that it cannot write to its directory while that is being removed.
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-s.done
	})
	s.awaitLine(t, line)
	return s
}
