// Package once runs a program at most once for a key.
//
// # Invariants
//
//	O1  The command line never leaves this process. The ledger gets a digest of it.
//	O2  A started program is waited for, and its outcome is reported, even after a signal.
//	O3  A program did nothing only if it did not start, or if it exited with a listed code, left no
//	    child running, and no nested call has started a program or a function.
//	O4  After a signal, no exit code proves an outcome, because it may come from a signal handler.
//	O5  After a signal, or with a child still running, the program counts as abandoned, so that no check
//	    can rule out its action.
package once

import (
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/effectd/effectd/events/client"
)

// These exit codes follow the shell's conventions.
const (
	exitCannotStart = 126
	exitNotFound    = 127
	exitSignalBase  = 128
)

// digestRounds slows down the guessing of a command line. It is part of every stored payload, so a
// change would turn repeats into mismatches.
const digestRounds = 100_000

// A Call is a request to run a program.
type Call struct {
	Name, Key   string
	Command     []string
	NothingDone []int    // the exit codes with which the program reports that it did nothing
	Declined    []int    // the exit codes with which it reports that the service has declined
	Dir         string   // the working directory; if empty, that of this process
	Enclosing   string   // the value of [EnclosingVariable]
	Environ     []string // the program's environment
	// OwnsProcess is set if nothing else in this process starts programs, and the streams are files. Only
	// then can the program's children be detected.
	OwnsProcess bool

	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// An ExitError reports that the program did not succeed. It matches [client.ErrNothingDone] or
// [client.ErrDeclined] if the program provably did nothing. Its text is sent to the ledger, and so omits
// the command line.
type ExitError struct {
	Code int
	err  error
}

// An abandonedError describes a program whose work may go on (invariant O5). It matches
// [context.Canceled], from which [client.Once] concludes that.
type abandonedError string

func (e abandonedError) Error() string      { return string(e) }
func (abandonedError) Is(target error) bool { return target == context.Canceled }

func (e *ExitError) Error() string { return e.err.Error() }
func (e *ExitError) Unwrap() error { return e.err }

// ExitCode lets [client.Once] report the code, by which operators tell unknown calls apart.
func (e *ExitError) ExitCode() int { return e.Code }

// Run runs the program if the ledger grants the key, and reports whether it did so. The error is an
// [*ExitError], or as for [client.Once].
func (c *Call) Run(ctx context.Context, options ...client.OnceOption) (isGranted bool, err error) {
	enclosing, err := parseEnclosing(c.Enclosing)
	if err != nil {
		return false, err
	}
	if slices.ContainsFunc(enclosing, func(f frame) bool { return f.Name == c.Name && f.Key == c.Key }) {
		return false, &client.OnceError{Name: c.Name, Key: c.Key, Err: fmt.Errorf("%w: the program has called itself with its own key", client.ErrInProgress)}
	}
	digest, err := pbkdf2.Key(sha256.New, strings.Join(c.Command, "\x00")+"\x00.", []byte("effectd once command\x00"+c.Name+"\x00"+c.Key), digestRounds, sha256.Size)
	if err != nil {
		return false, fmt.Errorf("compute the digest of the command line: %w", err)
	}
	payload := map[string][]string{"command": {"pbkdf2:" + hex.EncodeToString(digest)}}

	// A signal cancels the call until the program starts, and is forwarded afterwards.
	caught := listCaughtSignals()
	signals := make(chan os.Signal, len(caught))
	signal.Notify(signals, caught...)
	defer signal.Stop(signals)
	ctx, stop := signal.NotifyContext(ctx, caught...)
	defer stop()
	_, err = client.Once(ctx, c.Name, c.Key, payload, func(ctx context.Context) (struct{}, error) {
		isGranted = true
		return struct{}{}, c.execute(client.IdempotencyKey(ctx), enclosing, signals)
	}, options...)
	return isGranted, err
}

// execute starts the program, and waits until it has ended.
func (c *Call) execute(idempotencyKey string, enclosing []frame, signals <-chan os.Signal) error {
	own := frame{Name: c.Name, Key: c.Key}
	if len(c.NothingDone)+len(c.Declined) > 0 {
		if err := own.createMarker(); err != nil {
			return newStartError(err)
		}
		defer func() { _ = own.removeMarker() }()
	}
	for _, f := range enclosing {
		if err := f.removeMarker(); err != nil {
			return newStartError(err)
		}
	}
	program := exec.Command(c.Command[0], c.Command[1:]...)
	program.Dir, program.Stdin, program.Stdout, program.Stderr = c.Dir, c.Stdin, c.Stdout, c.Stderr
	program.Env = append(slices.Clip(c.Environ), "EFFECTD_IDEMPOTENCY_KEY="+idempotencyKey, formatEnclosing(append(enclosing, own)))
	family, err := startFamily(program, c.OwnsProcess)
	if err != nil {
		if cause := errors.Unwrap(err); cause != nil { // without the program's name
			err = cause
		}
		return newStartError(err)
	}
	defer family.close()
	status, received, err := waitAndForward(family, signals)
	if err != nil {
		return &ExitError{1, abandonedError("wait for the program: " + err.Error())}
	}
	return c.classify(ending{status: status, received: received, hasChildren: family.hasChildren(), hasMarker: own.hasMarker()})
}

// An ending holds the evidence for the outcome of a program.
type ending struct {
	status                 syscall.WaitStatus
	received               syscall.Signal // the last signal that this process received, or 0
	hasChildren, hasMarker bool
}

func (c *Call) classify(end ending) error {
	code := end.status.ExitStatus()
	text := fmt.Sprintf("the program exited with code %d", code)
	switch {
	case end.status.Signaled():
		code, text = exitSignalBase+int(end.status.Signal()), fmt.Sprintf("the program was ended by a signal (%v)", end.status.Signal())
	case end.received != 0:
		code = cmp.Or(code, exitSignalBase+int(end.received))
		text += fmt.Sprintf(", which proves nothing after a signal (%v)", end.received)
	case code == 0:
		return nil
	case c.claimOf(code) == nil:
	case !end.hasMarker:
		text += ", but a nested call may have acted"
	case !end.hasChildren:
		return &ExitError{code, fmt.Errorf("%s: %w", text, c.claimOf(code))}
	}
	if end.hasChildren {
		text += "; some of its children are still running, and may yet act"
	}
	if end.hasChildren || end.status.Signaled() || end.received != 0 {
		return &ExitError{code, abandonedError(text)}
	}
	return &ExitError{code, errors.New(text)}
}

// claimOf returns the error for which a listed exit code stands, or nil.
func (c *Call) claimOf(code int) error {
	switch {
	case slices.Contains(c.Declined, code):
		return client.ErrDeclined
	case slices.Contains(c.NothingDone, code):
		return client.ErrNothingDone
	}
	return nil
}

func newStartError(cause error) error {
	code := exitCannotStart
	if errors.Is(cause, exec.ErrNotFound) || errors.Is(cause, os.ErrNotExist) {
		code = exitNotFound
	}
	// The cause is not wrapped, because one such as EAGAIN would pass for the timeout of a request.
	return &ExitError{code, fmt.Errorf("the program could not be started (%s): %w", cause.Error(), client.ErrNothingDone)}
}
