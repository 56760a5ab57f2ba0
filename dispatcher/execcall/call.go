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

// Sent indicates whether the program is known to have run. The zero value, [Lost], means that the
// outcome is unknown.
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
	Code   int    // exit code; set only if Sent is Answered
	Stdout []byte // complete output; set only if Sent is Answered
	Stderr []byte // the last MaxStderr bytes; set only if Sent is Answered
	// StderrCut is true if the program wrote more than Stderr holds.
	StderrCut bool
	// Reason explains why Sent is NotSent or Lost. It is always `not_sent` for NotSent, and is
	// empty for Answered.
	Reason events.Reason
	Detail string // description of the error
	// Partial holds the beginning of the output if the output exceeded the size limit. It must not
	// be used as proof of an outcome.
	Partial []byte

	// The following fields are set only if the program was started.
	//
	// Held identifies the mechanism that was used to track and kill the program's processes, such
	// as [HeldByCgroup]. Over reports whether all of those processes are known to have exited.
	// Killed is the number of processes that outlived the program and had to be killed.
	Held   string
	Over   bool
	Killed int
}

// Options configure a call.
type Options struct {
	// Deadline is the time at which the program is killed. It must be derived from Now, so that it
	// has a monotonic clock reading. A zero Deadline is treated as already expired.
	Deadline time.Time
	// Now returns the current time. It is called immediately before the program is started.
	Now func() time.Time
	// Shutdown is the cancellation cause that indicates a shutdown. If a call is [Lost] because the
	// context was canceled with this cause, the reported reason is `shutdown`.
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
	MaxStderr        = 4 << 10 // only the end of stderr is kept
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
