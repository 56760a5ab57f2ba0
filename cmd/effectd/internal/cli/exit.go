package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// An ExitStatus is a process exit code (invariant M1). It implements error, so that a command that
// has already printed all of its output can return one to set the exit code without printing
// anything more.
type ExitStatus int

const (
	ExitDone ExitStatus = iota
	ExitRefused
	exitUsage
	ExitUnknown
	ExitUnreachable
)

func (x ExitStatus) Error() string { return fmt.Sprintf("exit code %d", int(x)) }

// ExitDescriptions documents each exit code for the manual page.
var ExitDescriptions = [...]string{
	ExitDone:        "done",
	ExitRefused:     "the command was refused or failed; the error message gives the reason",
	exitUsage:       "invalid command line",
	ExitUnknown:     "the outcome is unknown; retry the same command with the same IDs",
	ExitUnreachable: "the ledger is unreachable or not trusted; run effectd doctor",
}

// ReportError prints err and returns the corresponding exit code. If err is nil, it returns 0.
func (e *Env) ReportError(err error) int {
	var done ExitStatus
	var bad *clierr.UsageError
	switch {
	case err == nil:
		return int(ExitDone)
	case errors.As(err, &done):
		return int(done)
	case errors.As(err, &bad):
		if e.JSON {
			e.PrintJSON(wire.ErrorReply{Error: wire.NewError(codeUsage, bad.What)})
		}
		e.Note("effectd: %s\n  → %s", bad.What, cmp.Or(strings.TrimSpace(bad.Next+" "+e.Suggest(bad.Command)), e.helpCommand()))
		return int(exitUsage)
	}
	refusal, code := ClassifyError(err)
	if e.JSON {
		e.PrintJSON(wire.ErrorReply{Error: refusal})
	}
	e.PrintErrorWithHint(err, refusal)
	return int(code)
}

func (e *Env) helpCommand() string {
	if e.Command == nil {
		return "effectd --help"
	}
	return e.Command.FullPath() + " --help"
}

// ClassifyError converts err to a wire error and an exit code.
func ClassifyError(err error) (*wire.Error, ExitStatus) {
	var refusal *wire.Error
	switch {
	case errors.As(err, &refusal):
		return refusal, ExitCodeForRefusal(refusal)
	case errors.Is(err, events.ErrNewer):
		return eventlog.UnavailableRefusal(err), ExitUnreachable
	case errors.Is(err, eventlog.ErrUntrusted):
		return wire.NewError(wire.LedgerUntrusted, err.Error()), ExitUnreachable
	case errors.Is(err, client.ErrDenied):
		return wire.NewError(wire.Forbidden, err.Error()), ExitRefused
	case errors.Is(err, ErrOutcomeUnknown):
		return wire.NewError(wire.CommitUnknown, err.Error()), ExitUnknown
	case errors.Is(err, client.ErrUnreachable), errors.Is(err, connect.ErrNotRunning), errors.Is(err, eventlog.ErrUnavailable) && !errors.Is(err, context.Canceled):
		return eventlog.UnavailableRefusal(err), ExitUnreachable
	case errors.Is(err, context.Canceled):
		return wire.NewError(CodeFailed, "interrupted"), ExitRefused
	}
	return wire.NewError(CodeFailed, err.Error()), ExitRefused
}

// codeUsage is the error code for an invalid command line.
const codeUsage wire.Code = "usage"

// CodeFailed is the error code for a failure that occurred in the command itself, as opposed to an
// error returned by the ledger.
const CodeFailed wire.Code = "failed"

// ErrOutcomeUnknown is returned when a mutating request got no reply, so its outcome is unknown.
var ErrOutcomeUnknown = errors.New("no reply was received, but the request may have taken effect")

// ExitCodeForRefusal returns the exit code for an error that the ledger returned.
func ExitCodeForRefusal(refusal *wire.Error) ExitStatus {
	switch refusal.Code {
	case wire.CommitUnknown, wire.WaitTimeout, wire.TokenInvalidated:
		return ExitUnknown
	case wire.LedgerUnavailable, wire.LedgerUntrusted, wire.ClockUntrusted:
		return ExitUnreachable
	case wire.InvalidRequest, wire.InvalidPayload, wire.RecordTooLarge, wire.Forbidden, wire.ApprovalInvalid:
		return ExitRefused // a retry would also be refused, regardless of the effect's state
	}
	if refusal.Effect != nil && refusal.Effect.State == wire.StateUnknown {
		return ExitUnknown
	}
	return ExitRefused
}

// printError prints an error's code, field and message, followed by the effect's state and the
// suggested next step. An error that originated in this process is allowed to span several lines,
// but if the message came from the ledger, its line breaks are escaped.
func (e *Env) printError(refusal *wire.Error, isLocal bool, next string) {
	text := "effectd: "
	if refusal.Code != CodeFailed {
		text += string(refusal.Code) + ": "
	}
	if refusal.Field != "" && !strings.HasPrefix(refusal.Message, refusal.Field) {
		text += strings.Replace(refusal.Field, "causal_id", "step", 1) + ": "
	}
	lines := []string{e.RestateRefusal(refusal)}
	if isLocal || refusal.Code == CodeFailed {
		lines = strings.Split(refusal.Message, "\n")
	}
	for i := range lines {
		lines[i] = Sanitize(lines[i])
	}
	e.Note("%s", Sanitize(text)+strings.Join(lines, "\n  "))
	if x := refusal.Effect; x != nil && !e.JSON {
		e.Note("  effect %s: %s", x.EffectID, words.State(x))
	}
	if next != "" {
		e.Note("  → %s", next)
	}
	if hint := e.notReplacedHint(refusal); hint != "" {
		e.Note("  → %s", Sanitize(hint))
	}
}

// ReportErrors combines errs into a single error. If there is only one error, it is returned
// unchanged. If there are several, ReportErrors prints them all and returns an error that carries
// the highest of their exit codes.
func (e *Env) ReportErrors(errs []error) error {
	switch len(errs) {
	case 0:
		return nil
	case 1:
		return errs[0]
	}
	worst := 0
	for _, err := range errs {
		worst = max(worst, e.ReportError(err))
	}
	return ExitStatus(worst)
}
