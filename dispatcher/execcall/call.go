package execcall

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/events"
)

// Call is one start of a program.
type Call struct {
	Argv   []string // literal; the first is the absolute path of the program
	SHA256 events.Digest
	Stdin  []byte
	Env    []string // all of its environment, "NAME=value"
}

// Validate reports whether the call can be made at all.
func (c Call) Validate() error {
	if len(c.Argv) == 0 || !filepath.IsAbs(c.Argv[0]) {
		return errors.New("argv: an absolute path is required")
	}
	return nil
}

// Sent says what is proven about the program. The zero value proves nothing.
type Sent = sent.Sent

// What can be proven.
const (
	Lost     = sent.Lost     // it was started, and did not say how it ended
	NotSent  = sent.NotSent  // it was not started
	Answered = sent.Answered // it exited by itself
)

// Answer is how a call ended.
type Answer struct {
	Sent   Sent
	Code   int           // of the exit; Answered only
	Stdout []byte        // whole; Answered only
	Stderr []byte        // its end; Answered only
	Reason events.Reason // not_sent, or why it is lost; empty when answered
	Detail string        // the fault in words
	// Partial is the beginning of an output that exceeded its limit. It proves nothing.
	Partial []byte

	// Of a program that was started: what held its processes, such as [HeldByCgroup];
	// whether all have provably ended; and how many it had left, which were killed then.
	Held   string
	Over   bool
	Killed int
}

// Options bound a call.
type Options struct {
	// Deadline ends the program. It must come from Now, so that it carries a
	// monotonic reading. The zero Deadline is over.
	Deadline time.Time
	// Now is the clock that is read before the start.
	Now func() time.Time
	// Shutdown is the cause of cancellation (context.Cause) that makes a lost call
	// unknown(shutdown).
	Shutdown error
	// Owner names the control groups of the runs, for [EndLeft]; letters and digits.
	Owner string
	// MaxStdout bounds stdout, in bytes; 0 means 1 MiB.
	MaxStdout int
}

// Bounds of the output, in bytes.
const (
	DefaultMaxStdout = 1 << 20
	MaxStderr        = 4 << 10 // of which the end is kept
)

// Validate reports every fault of the options.
func (o Options) Validate() error {
	var faults []error
	if o.Now == nil {
		faults = append(faults, errors.New("now: a clock is required"))
	}
	if o.MaxStdout < 0 {
		faults = append(faults, errors.New("max_stdout: negative"))
	}
	return errors.Join(faults...)
}
