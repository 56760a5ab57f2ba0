package filewrite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/effectd/effectd/events"
)

// A notWrittenError is an error that occurred before the target file was modified, so the write is
// known not to have happened.
type notWrittenError struct {
	fault   Fault
	message string
	err     error // may be nil
}

func (e *notWrittenError) Error() string {
	if e.err == nil {
		return e.message
	}
	return e.message + ": " + e.err.Error()
}

func (e *notWrittenError) Unwrap() error { return e.err }

func newNotWrittenError(fault Fault, message string) error {
	return &notWrittenError{fault: fault, message: message}
}

// newIOError wraps a file system error that occurred before the target file changed.
func newIOError(op string, err error) error {
	return &notWrittenError{fault: FaultIO, message: op, err: stripPathFromError(err)}
}

// stripPathFromError strips the path from an error, because the path may contain payload values.
func stripPathFromError(err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		return path.Err
	}
	if link, ok := errors.AsType[*os.LinkError](err); ok {
		return link.Err
	}
	return err
}

// Do performs the write, and reports only what is known for certain about the outcome (invariants
// W1 to W8). It does not modify the target file once the deadline has passed or ctx has been
// canceled.
func Do(ctx context.Context, w Write, opts Options) Answer {
	return do(ctx, w, opts, (*target).sync)
}

// do implements [Do]. The function that fsyncs the directory is a parameter so that tests can
// inject failures.
func do(ctx context.Context, w Write, opts Options, sync func(*target) error) Answer {
	if err := w.Validate(); err != nil {
		return newAnswerFromError(newNotWrittenError(FaultInvalid, err.Error()), "")
	}
	if opts.Now == nil {
		return newAnswerFromError(newNotWrittenError(FaultInvalid, "now: a clock is required"), "")
	}
	if !filepath.IsLocal(w.Path) {
		return newAnswerFromError(newNotWrittenError(FaultEscape, "path: must not point outside the root directory"), "")
	}
	ctx, cancel := context.WithDeadline(ctx, opts.Deadline)
	defer cancel()
	p, err := openTarget(w)
	if err != nil {
		return newAnswerFromError(err, "")
	}
	defer p.close()
	if opts.network != nil {
		p.network = opts.network
	}
	return newAnswerFromError(p.write(ctx, w, opts, sync), events.DigestBytes(w.Content))
}

func (t *target) write(ctx context.Context, w Write, opts Options, sync func(*target) error) error {
	if w.Expect == "" {
		if err := t.checkAbsent(); err != nil {
			return err
		}
	} else {
		old, err := t.checkContent(ctx, w.Expect)
		if err != nil {
			return err
		}
		if w.Mode == 0 {
			w.Mode = old.Mode().Perm()
		}
	}
	if err := t.writeTempFile(w); err != nil {
		return err
	}
	defer t.removeTempFile()
	if w.Expect == "" {
		if err := checkDeadline(ctx, opts); err != nil {
			return err
		}
		return t.finish(t.parent.Link(t.temp, t.name), sync)
	}
	unlock, err := t.lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	if _, err := t.checkContent(ctx, w.Expect); err != nil {
		return err
	}
	if err := checkDeadline(ctx, opts); err != nil {
		return err
	}
	return t.finish(t.parent.Rename(t.temp, t.name), sync)
}

// checkDeadline returns an error if ctx is canceled or the deadline has passed. It is the last
// check before the file is linked or renamed into place (invariant W5).
func checkDeadline(ctx context.Context, opts Options) error {
	if err := context.Cause(ctx); err != nil {
		return &notWrittenError{fault: FaultDeadline, message: "canceled before the file was written", err: err}
	}
	if !opts.Now().Before(opts.Deadline) {
		return newNotWrittenError(FaultDeadline, "the deadline passed before the file was written")
	}
	return nil
}

// finish determines the outcome of the link or rename that moves the file into place (invariant
// W6). An error from that call does not prove that it failed, because a network file system may
// have performed the operation and then lost the reply.
func (t *target) finish(moveErr error, sync func(*target) error) error {
	if moveErr != nil {
		if inPlace, err := t.isStagedFile(); err != nil || !inPlace && isAmbiguous(moveErr) {
			return errors.Join(fmt.Errorf("move the file into place: %w", stripPathFromError(moveErr)), err)
		} else if !inPlace && errors.Is(moveErr, fs.ErrExist) {
			return newNotWrittenError(FaultExists, "the file already exists")
		} else if !inPlace {
			return newIOError("move the file into place", moveErr)
		}
	}
	// do this before the fsync, so that the removal of the temporary file is also durable
	t.removeTempFile()
	return sync(t)
}

// isAmbiguous reports whether a link or rename that failed with this error may still take effect.
func isAmbiguous(moveErr error) bool {
	for _, errno := range []unix.Errno{unix.EIO, unix.EINTR, unix.ESTALE, unix.ETIMEDOUT} {
		if errors.Is(moveErr, errno) {
			return true
		}
	}
	return false
}

func newAnswerFromError(err error, sum events.Digest) Answer {
	var notWritten *notWrittenError
	switch {
	case err == nil:
		return Answer{Proof: Written, SHA256: sum}
	case errors.As(err, &notWritten):
		return Answer{Proof: NotWritten, Fault: notWritten.fault, Reason: events.ReasonNotSent, Detail: notWritten.Error()}
	default:
		return Answer{Proof: Lost, Reason: events.ReasonAdapterError, Detail: err.Error()}
	}
}
