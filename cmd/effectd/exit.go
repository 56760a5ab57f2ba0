package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"

	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// exit is an exit code (M1). As an error it says that everything is printed.
type exit int

const (
	exitDone exit = iota
	exitRefused
	exitUsage
	exitUnknown
	exitUnreachable
)

func (x exit) Error() string { return fmt.Sprintf("exit code %d", int(x)) }

// exitWords say what each exit code means.
var exitWords = [...]string{
	exitDone:        "done",
	exitRefused:     "refused or failed; the message says why",
	exitUsage:       "the command line is wrong",
	exitUnknown:     "the outcome is not known: repeat the same command with the same ids",
	exitUnreachable: "the ledger cannot be reached, or is not trusted: effectd doctor",
}

// fail prints an error and returns the exit code; nil is done.
func (e *env) fail(err error) int {
	var done exit
	var bad *clierr.UsageError
	switch {
	case err == nil:
		return int(exitDone)
	case errors.As(err, &done):
		return int(done)
	case errors.As(err, &bad):
		if e.json {
			e.object(wire.ErrorReply{Error: wire.NewError(codeUsage, bad.What)})
		}
		e.note("effectd: %s\n  → %s", bad.What, bad.Next)
		return int(exitUsage)
	}
	refusal, code := classify(err)
	if e.json {
		e.object(wire.ErrorReply{Error: refusal})
	}
	e.refuse(err, refusal)
	return int(code)
}

// classify is the wire's form of an error and the exit code that it means.
func classify(err error) (*wire.Error, exit) {
	var refusal *wire.Error
	switch {
	case errors.As(err, &refusal):
		return refusal, codeOf(refusal)
	case errors.Is(err, events.ErrNewer):
		return wire.NewError(wire.LedgerUnavailable, err.Error()), exitUnreachable
	case errors.Is(err, eventlog.ErrUntrusted):
		return wire.NewError(wire.LedgerUntrusted, err.Error()), exitUnreachable
	case errors.Is(err, client.ErrDenied):
		return wire.NewError(wire.Forbidden, err.Error()), exitRefused
	case errors.Is(err, errMayBeDone):
		return wire.NewError(wire.CommitUnknown, err.Error()), exitUnknown
	case errors.Is(err, client.ErrUnreachable), errors.Is(err, connect.ErrNotRunning), errors.Is(err, eventlog.ErrUnavailable) && !errors.Is(err, context.Canceled):
		return wire.NewError(wire.LedgerUnavailable, err.Error()), exitUnreachable
	case errors.Is(err, context.Canceled):
		return wire.NewError(codeFailed, "interrupted"), exitRefused
	}
	return wire.NewError(codeFailed, err.Error()), exitRefused
}

// codeUsage is the code of a command that was typed wrong.
const codeUsage wire.Code = "usage"

// codeFailed is the code of what failed on this side of the wire.
const codeFailed wire.Code = "failed"

// errMayBeDone: a request that changes something got no answer.
var errMayBeDone = errors.New("no answer: it may have been done")

func codeOf(refusal *wire.Error) exit {
	switch refusal.Code {
	case wire.CommitUnknown, wire.WaitTimeout:
		return exitUnknown
	case wire.LedgerUnavailable, wire.LedgerUntrusted, wire.ClockUntrusted:
		return exitUnreachable
	case wire.InvalidRequest, wire.InvalidPayload, wire.RecordTooLarge, wire.Forbidden, wire.ApprovalInvalid:
		return exitRefused // whatever the effect is: the same command would be refused again
	}
	if refusal.Effect != nil && refusal.Effect.State == wire.StateUnknown {
		return exitUnknown
	}
	return exitRefused
}

// explain says what went wrong, for people: code, field, message, state, what next.
// A local error can have several lines. A message from the ledger has one, and a line break in it
// is escaped.
func (e *env) explain(refusal *wire.Error, isLocal bool, next string) {
	text := "effectd: "
	if refusal.Code != codeFailed {
		text += string(refusal.Code) + ": "
	}
	if refusal.Field != "" && !strings.HasPrefix(refusal.Message, refusal.Field) {
		text += refusal.Field + ": "
	}
	lines := []string{refusal.Message}
	if isLocal || refusal.Code == codeFailed {
		lines = strings.Split(refusal.Message, "\n")
	}
	for i := range lines {
		lines[i] = plain(lines[i])
	}
	e.note("%s", plain(text)+strings.Join(lines, "\n  "))
	if x := refusal.Effect; x != nil && !e.json {
		e.note("  effect %s: %s", x.EffectID, stateWords(x))
	}
	if next != "" {
		e.note("  → %s", next)
	}
}

// advice is what to do next, as far as the code alone tells.
var advice = map[wire.Code]string{
	wire.InvalidRequest:          "see what it takes: effectd COMMAND --help",
	wire.InvalidPayload:          "correct the JSON; in a shell put it between single quotes, or into a file: @FILE",
	wire.InputSchemaViolation:    "correct the payload: input in the operation's file says what it takes",
	wire.PreconditionRequired:    "look at what is to be changed, and state it: --precondition JSON",
	wire.PreconditionUnsupported: "ask without --precondition; see what operations support: effectd operation list",
	wire.ApprovalInvalid:         "sign what the ledger offers: effectd pending, effectd approve EFFECT",
	wire.PolicyDenied:            "see what decides: effectd policy show; try another policy: effectd policy test",
	wire.EffectContextMismatch:   "ask as it was prepared: the same user, run, step, service, session, process and host",
	wire.Forbidden:               "ask as a user whose role may do this: --as NAME; see who there is: effectd user list",
	wire.SelfApproval:            "another approver decides",
	wire.UnknownEffect:           "see which there are: effectd list; effects of others are not shown",
	wire.UnknownTask:             "an operator opens tasks and names their holders: effectd task open TASK --holder TENANT/NAME",
	wire.UnknownOperation:        "see which there are: effectd operation list; a new file in operations/ is loaded by effectd policy apply",
	wire.UnknownRun:              "a run is known to the producer that began it, from its first effect on: --as NAME",
	wire.BindingMismatch:         "see what they asked for first: effectd get --run-id RUN --causal-id ID; to repeat a step, submit its first request again",
	wire.PermitRequired:          "an approver decides: effectd pending, effectd approve EFFECT",
	wire.TooLate:                 "see what becomes of it: effectd get EFFECT --wait terminal",
	wire.IllegalTransition:       "see where it stands: effectd history EFFECT",
	wire.RunUnresolved:           "see what is not settled: effectd list",
	wire.RunFinished:             "see first what became of its effects: effectd run get RUN; what is new goes into another run",
	wire.OutcomeMismatch:         "see what became of its effects: effectd run get RUN; then finish it with an outcome that fits",
	wire.TaskExists:              "see it first: effectd task get TASK; to repeat the request, give the same again",
	wire.AttemptInProgress:       "wait for the running attempt to end: effectd get EFFECT",
	wire.Expired:                 "see first whether it was asked for already: effectd list; if the task has ended, an operator opens another for what is new",
	wire.TaskClosed:              "see first what became of its effects: effectd list; for what is new an operator opens another task",
	wire.Revoked:                 "it was never sent; if it is wanted after all, ask anew, under another --causal-id",
	wire.RunCancelled:            "see first what became of its effects: effectd run get RUN; what is new goes into another run",
	wire.OperationRetired:        "see which there are: effectd operation list",
	wire.RecordTooLarge:          "make the payload smaller, for example by naming a file instead of sending its content",
	wire.BudgetExceeded:          "see what is left: effectd task get TASK",
	wire.ExposureExceeded:        "effects of this task are unresolved: effectd list --state unknown",
	wire.CostUnbounded:           "the cost expression of the operation gives no valid amount for this payload: correct one of them",
	wire.CapacityExhausted:       "see what is full: effectd ledger status, effectd ledger usage",
	wire.QuotaExceeded:           "wait until some of what this user has asked for is over: effectd list",
	wire.CommitUnknown:           "repeat the same command with the same --run-id and --causal-id: it is never done twice",
	wire.LedgerUnavailable:       "is the node running? effectd serve, effectd doctor",
	wire.LedgerUntrusted:         "nothing is written or sent until that is mended: effectd doctor says how",
	wire.ClockUntrusted:          "check the clock, then: effectd ledger confirm-clock",
	wire.NotDispatching:          "see why: effectd ledger status",
	wire.NoResponse:              "a response is kept for response_keep if the outcome is not succeeded or the operation has return_response; see the recorded evidence: effectd get EFFECT",
	wire.WaitTimeout:             "it goes on: effectd get EFFECT --wait terminal",

	wire.IdempotencyWindowExpired:  "look at the service, and state what is proven: effectd settle EFFECT",
	wire.ReconciliationUnsupported: "state what is proven: effectd settle EFFECT; or accept the risk: effectd acknowledge EFFECT",
}

// ended are the codes that say that what an effect was allowed by has ended.
var ended = map[wire.Code]bool{
	wire.Expired: true, wire.TaskClosed: true, wire.Revoked: true, wire.RunCancelled: true, wire.RunFinished: true, wire.OperationRetired: true,
}

// adviceOn is advice about the effect at hand, if there is one.
func adviceOn(refusal *wire.Error) string {
	x := refusal.Effect
	if x == nil {
		return advice[refusal.Code]
	}
	code := refusal.Code
	if code == wire.WaitTimeout && x.Permit != nil && x.Permit.State == wire.PermitPendingState {
		code = wire.PermitRequired
	}
	next := advice[code]
	if ended[code] {
		next = afterEnd(x)
	}
	return next
}

func adviceFor(err error, refusal *wire.Error) string {
	var h *clierr.HintError
	if errors.As(err, &h) {
		return h.Next
	}
	if errors.Is(err, home.ErrNotLedger) {
		if strings.Contains(refusal.Message, "effectd init") { // who starts a node may have none yet
			return "if the ledger is elsewhere, " + clierr.NameDirectory
		}
		return clierr.NameDirectory
	}
	if errors.Is(err, home.ErrLocked) {
		return "stop that process first, or ask it: effectd ledger status"
	}
	var untrusted *tls.CertificateVerificationError
	if errors.As(err, &untrusted) {
		return "name what leads to the server's certificate: --tls-ca FILE; the URL must have a name that the certificate is for"
	}
	if errors.Is(err, client.ErrDenied) {
		return "the NATS server does not know this user so: effectd doctor; with --nkey, --as TENANT/NAME must name the user of the key"
	}
	if eventlog.SaysNewer(refusal.Message) {
		return clierr.StartNewer
	}
	return adviceOn(refusal)
}
