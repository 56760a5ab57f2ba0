package execcall

import (
	"errors"
	"path/filepath"
	"time"

	"github.com/effectd/effectd/dispatcher/internal/sent"
	"github.com/effectd/effectd/events"
)

// A Call describes one execution of a program.
type Call struct {
	Argv   []string // literal arguments; the first is the absolute path of the program
	SHA256 events.Digest
	Stdin  []byte
	Env    []string // the complete environment, as NAME=value pairs
}

// Validate returns an error if the call is malformed.
func (c Call) Validate() error {
	if len(c.Argv) == 0 || !filepath.IsAbs(c.Argv[0]) {
		return errors.New("argv: the first element must be an absolute path")
	}
	return nil
}

// Sent records whether the program is known to have run. The zero value means that this is unknown.
type Sent = sent.Sent

// Values of [Sent].
const (
	Lost     = sent.Lost     // the program started, but there is no usable exit status or output
	NotSent  = sent.NotSent  // the program was not started
	Answered = sent.Answered // the program exited normally
)

// An Answer is the result of a call.
type Answer struct {
	Sent   Sent
	Code   int           // exit code; only if Answered
	Stdout []byte        // complete output; only if Answered
	Stderr []byte        // the last MaxStderr bytes; only if Answered
	Reason events.Reason // not_sent, or the reason for Lost; empty if Answered
	Detail string        // description of the error
	// Partial is the beginning of output that exceeded the size limit. It does not prove any
	// outcome.
	Partial []byte

	// These fields are set if the program started. Held is the mechanism that contained the
	// program's processes, such as [HeldByCgroup]. Over is true if all the processes are known to
	// have exited. Killed is the number of processes that outlived the program and were killed.
	Held   string
	Over   bool
	Killed int
}

// Options configure a call.
type Options struct {
	// Deadline is when the program is killed. It must be derived from Now, so that it has a
	// monotonic clock reading. The zero Deadline has already expired.
	Deadline time.Time
	// Now returns the current time. It is called immediately before the program is started.
	Now func() time.Time
	// Shutdown is the error that signals a shutdown. If the context is canceled with this cause, a
	// lost call is reported as unknown(shutdown).
	Shutdown error
	// Owner is included in each run's cgroup name, so that [EndLeft] can find the cgroup. Owner
	// must contain only letters and digits.
	Owner string
	// MaxStdout limits stdout, in bytes. Zero means 1 MiB.
	MaxStdout int
}

// Output limits, in bytes.
const (
	DefaultMaxStdout = 1 << 20
	MaxStderr        = 4 << 10 // the last bytes are kept
)

// Validate returns an error that lists every invalid option.
func (o Options) Validate() error {
	var faults []error
	if o.Now == nil {
		faults = append(faults, errors.New("now: a clock is required"))
	}
	if o.MaxStdout < 0 {
		faults = append(faults, errors.New("max_stdout: must not be negative"))
	}
	return errors.Join(faults...)
}
