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
	errDeadline = errors.New("the deadline was over before the start")
	errOutput   = errors.New("stdout is above its bound")
	errOpen     = errors.New("stdout was not closed: a process that the program did not start holds it")
	errLeft     = errors.New("a process that the program left behind could not be ended")
)

// Do runs the program once and says what is proven (X1 to X9). It returns soon
// after the deadline, or after ctx is cancelled, at the latest.
func Do(ctx context.Context, call Call, opts Options) Answer { return do(ctx, call, opts, start) }

// starter starts a program, held by something.
type starter func(order) (run, error)

func do(ctx context.Context, call Call, opts Options, start starter) Answer {
	if err := errors.Join(opts.Validate(), call.Validate()); err != nil {
		return notSent(err)
	}
	opts.MaxStdout = cmp.Or(opts.MaxStdout, DefaultMaxStdout)
	program, err := pinned(call)
	if err != nil {
		return notSent(err)
	}
	defer program.Close()
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	io := pipes{stdin: call.Stdin, stdout: &head{most: opts.MaxStdout}, stderr: &tail{most: MaxStderr}}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	run, err := start(order{program, call, io, opts.Owner, func() error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !opts.Now().Before(opts.Deadline) {
			return errDeadline
		}
		return nil
	}})
	if err != nil {
		return notSent(fmt.Errorf("start: %w", err))
	}
	defer context.AfterFunc(ctx, run.kill)()
	return answer(ctx, run.wait(), io, opts)
}

// answer says what the end of a run proves.
func answer(ctx context.Context, e end, io pipes, opts Options) (a Answer) {
	defer func() { a.Held, a.Over = e.by, e.over }()
	switch {
	case e.lost != nil:
		return unreadable(e.lost)
	case e.status.Signaled():
		return lost(ctx, fmt.Errorf("the program was ended by %s", unix.SignalName(e.status.Signal())), opts)
	case !e.over:
		return unreadable(errLeft)
	case errors.Is(e.output, exec.ErrWaitDelay):
		return unreadable(errOpen)
	case io.stdout.over:
		a = unreadable(errOutput)
		a.Partial = io.stdout.kept
		return a
	}
	return Answer{Sent: Answered, Code: e.status.ExitStatus(), Stdout: io.stdout.kept, Stderr: io.stderr.kept, Killed: e.killed}
}

func notSent(err error) Answer {
	return Answer{Sent: NotSent, Reason: events.ReasonNotSent, Detail: err.Error()}
}

func unreadable(err error) Answer {
	return Answer{Sent: Lost, Reason: events.ReasonAdapterError, Detail: err.Error()}
}

// lost says why the program did not exit by itself.
func lost(ctx context.Context, err error, opts Options) Answer {
	a := unreadable(err)
	switch cause := context.Cause(ctx); {
	case ctx.Err() == nil:
	case opts.Shutdown != nil && errors.Is(cause, opts.Shutdown):
		a.Reason, a.Detail = events.ReasonShutdown, "shut down before the program ended, which was killed"
	case errors.Is(ctx.Err(), context.Canceled):
		a.Detail = "cancelled before the program ended, which was killed"
	default:
		a.Reason, a.Detail = events.ReasonTimeout, "the program did not end by the deadline, and was killed"
	}
	return a
}
