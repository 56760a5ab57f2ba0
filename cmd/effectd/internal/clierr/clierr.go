// Package clierr defines command-line errors that include a suggested next step.
package clierr

import (
	"fmt"

	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events/base/hint"
)

// These hints are shared by several commands.
const (
	// StartNewer is the hint to show when data was written by a newer version of effectd.
	StartNewer = "upgrade to that version of effectd or later; you are running version " + site.Version
	// SpecifyDirectory is the hint for a directory that contains no ledger, which usually means
	// that the path is mistyped.
	SpecifyDirectory = "specify the ledger's directory with --data DIR or EFFECTD_DATA"
)

// A UsageError is a mistake in the command line.
type UsageError struct {
	What string
	Next string
	// Command, if set, follows Next.
	Command hint.Command
}

func (u *UsageError) Error() string { return u.What }

// Usage returns a [UsageError].
func Usage(what, next string) error { return &UsageError{What: what, Next: next} }

// UsageWithCommand returns a [UsageError] whose hint ends with a command.
func UsageWithCommand(what, next string, c hint.Command) error {
	return &UsageError{What: what, Next: next, Command: c}
}

// A HintError wraps an error with a hint that tells the user what to do next.
type HintError struct {
	Err  error
	Next string // without the caller's flags

	format string
	args   []any
}

func (h *HintError) Error() string { return h.Err.Error() }
func (h *HintError) Unwrap() error { return h.Err }

// FormatNext returns the hint as formatted by sprintf, which can add the caller's flags to its commands.
func (h *HintError) FormatNext(sprintf func(format string, args ...any) string) string {
	if len(h.args) == 0 {
		return h.Next
	}
	return sprintf(h.format, h.args...)
}

// Hint wraps err in a [HintError]. The hint is formatted with [fmt.Sprintf]. Pass a suggested command
// as a hint.Command.
func Hint(err error, format string, args ...any) error {
	return &HintError{Err: err, Next: fmt.Sprintf(format, args...), format: format, args: args}
}
