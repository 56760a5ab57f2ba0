package execcall

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
)

var (
	errDeadline        = errors.New("the deadline passed before the program was started")
	errStdoutTooLarge  = errors.New("stdout exceeds the size limit")
	errStdoutStillOpen = errors.New("stdout was not closed, because an unrelated process still has it open")
	errProcessSurvived = errors.New("the program left behind a process that could not be killed")
)

// Do runs the program at most once, and reports only what is known for certain about the outcome
// (invariants X1 to X9). If the deadline passes or ctx is canceled, Do returns shortly afterward.
func Do(ctx context.Context, call Call, opts Options) Answer { return do(ctx, call, opts, start) }

// A startFunc starts a program inside a cgroup or under a supervisor process.
type startFunc func(runSpec) (run, error)

func do(ctx context.Context, call Call, opts Options, start startFunc) Answer {
	if err := errors.Join(opts.Validate(), call.Validate()); err != nil {
		return newNotSentAnswer(err)
	}
	opts.MaxStdout = cmp.Or(opts.MaxStdout, DefaultMaxStdout)
	program, err := openVerifiedProgram(call)
	if err != nil {
		return newNotSentAnswer(err)
	}
	defer program.Close()
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	io := pipes{stdin: call.Stdin, stdout: &headBuffer{limit: opts.MaxStdout}, stderr: &tailBuffer{limit: MaxStderr}}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	run, err := start(runSpec{program, call, io, opts.Owner, func() error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !opts.Now().Before(opts.Deadline) {
			return errDeadline
		}
		return nil
	}})
	if err != nil {
		return newNotSentAnswer(fmt.Errorf("start: %w", err))
	}
	defer context.AfterFunc(ctx, run.kill)()
	return newAnswerFromRun(ctx, run.wait(), io, opts)
}

// newAnswerFromRun converts the result of a finished run to an [Answer].
func newAnswerFromRun(ctx context.Context, e runResult, io pipes, opts Options) (a Answer) {
	defer func() { a.Held, a.Over = e.containedBy, e.allExited }()
	switch {
	case e.lostErr != nil:
		return newAdapterErrorAnswer(e.lostErr)
	case e.status.Signaled():
		return newLostAnswer(ctx, fmt.Errorf("the program was terminated by %s", unix.SignalName(e.status.Signal())), opts)
	case !e.allExited:
		return newAdapterErrorAnswer(errProcessSurvived)
	case errors.Is(e.outputErr, exec.ErrWaitDelay):
		return newAdapterErrorAnswer(errStdoutStillOpen)
	case io.stdout.overflowed:
		a = newAdapterErrorAnswer(errStdoutTooLarge)
		a.Partial = io.stdout.data
		return a
	}
	return Answer{Sent: Answered, Code: e.status.ExitStatus(), Stdout: io.stdout.data, Stderr: io.stderr.data, StderrCut: io.stderr.cut, Killed: e.killed}
}

func newNotSentAnswer(err error) Answer {
	return Answer{Sent: NotSent, Reason: events.ReasonNotSent, Detail: err.Error()}
}

func newAdapterErrorAnswer(err error) Answer {
	return Answer{Sent: Lost, Reason: events.ReasonAdapterError, Detail: err.Error()}
}

// newLostAnswer returns the result for a program that was terminated by a signal.
func newLostAnswer(ctx context.Context, err error, opts Options) Answer {
	a := newAdapterErrorAnswer(err)
	switch cause := context.Cause(ctx); {
	case ctx.Err() == nil:
	case opts.Shutdown != nil && errors.Is(cause, opts.Shutdown):
		a.Reason, a.Detail = events.ReasonShutdown, "the program was killed because the node shut down"
	case errors.Is(ctx.Err(), context.Canceled):
		a.Detail = "the program was killed because the call was canceled"
	default:
		a.Reason, a.Detail = events.ReasonTimeout, "the program was killed because it did not exit by the deadline"
	}
	return a
}
