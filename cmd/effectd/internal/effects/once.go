package effects

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/effectd/effectd/cmd/effectd/internal/background"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/dev"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/cmd/effectd/internal/once"
	"github.com/effectd/effectd/cmd/effectd/internal/once/dial"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/duration"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// OnceCmd runs a program at most once for a key.
type OnceCmd struct {
	cli.Target
	Name        string        `arg:"" help:"Name of the operation, such as invoices."`
	Key         string        `arg:"" help:"Name of this piece of work, such as 2026-12."`
	Program     []string      `arg:"" name:"command" help:"The program and its arguments, after --."`
	NothingDone []int         `placeholder:"CODE" help:"Exit code with which the program reports that it did nothing, so that it may run again. Any other failure is unknown."`
	Declined    []int         `placeholder:"CODE" help:"Exit code with which the program reports a final refusal by the service. The next run gets a new idempotency key."`
	Task        string        `short:"t" env:"EFFECTD_TASK" default:"default" placeholder:"TASK" help:"Task to charge (default: ${default})."`
	Wait        time.Duration `default:"30s" placeholder:"DURATION" help:"How long to wait for an approval, or for a run elsewhere (default: ${default})."`
}

// BeforeReset requires that "--" separates NAME and KEY from the command. The parser ignores its position,
// so it would take the command's flags for its own, and the command's first word for a missing key. kong
// calls BeforeReset before it acts on -h, which would exit with 0.
func (*OnceCmd) BeforeReset(ctx *kong.Context) error {
	var before int // the words that precede "--"
	for _, p := range ctx.Path {
		switch {
		case p.Positional == nil:
		case p.Positional.Name == "command":
			before += ctx.Value(p).Len()
		default:
			before++
		}
	}
	var after []string
	if i := slices.Index(ctx.Args, "--"); i >= 0 {
		after = ctx.Args[i+1:]
	}
	before -= len(after)
	switch {
	case before > 2:
		return clierr.Usage("put -- before the command, to separate its flags from those of effectd", "")
	case before == 2, len(after) == 0:
		return nil
	case before == 1 && strings.HasPrefix(after[0], "-"): // such a key cannot precede "--", and no program has such a name
		return nil
	}
	return clierr.Usage("NAME and KEY must both precede --; if one comes from a variable, that may be unset", "")
}

// Validate refuses bad arguments before anything is claimed. It is called by the kong parser.
func (c *OnceCmd) Validate() error {
	switch {
	case len(c.Program) == 0: // the parser reports what is missing
		return nil
	case strings.TrimSpace(c.Name) == "":
		return newEmptyArgumentError("name")
	case strings.TrimSpace(c.Key) == "":
		return newEmptyArgumentError("key")
	case c.Program[0] == "":
		return newEmptyArgumentError("command")
	case c.Wait < 0:
		return clierr.Usage("--wait must not be negative", "")
	}
	for _, code := range c.Declined {
		if slices.Contains(c.NothingDone, code) {
			return clierr.Usage(fmt.Sprintf("--nothing-done and --declined both list %d; list it only once", code), "")
		}
	}
	return cmp.Or(checkExitCodes("--nothing-done", c.NothingDone), checkExitCodes("--declined", c.Declined))
}

func newEmptyArgumentError(name string) error {
	return clierr.Usage("the "+name+" is empty; if it comes from a variable, that may be unset", "")
}

func checkExitCodes(flag string, codes []int) error {
	for _, code := range codes {
		if code < 1 || code > 255 {
			return clierr.Usage(fmt.Sprintf("%s: %d is not the exit code of a failure; pass a code from 1 to 255", flag, code), "")
		}
	}
	return nil
}

// Run implements the command.
func (c *OnceCmd) Run(e *cli.Env) (err error) {
	if !e.HasDataFlag() && !c.Resolver().IsRemote() {
		c.Data, err = dev.Discover(c.Data)
		if err != nil {
			return err
		}
	}
	if e.Getenv(once.EnclosingVariable) != "" && !c.Resolver().IsRemote() {
		nameDataInHints(e)
	}
	// The call waits for a stopping node, so its last error may be from after the node's exit.
	wasStopping := !c.Resolver().IsRemote() && background.IsStopping(c.Data)
	l, err := c.awaitNode(e)
	if err != nil {
		return explainStop(err, wasStopping)
	}
	defer l.Close()
	e.Producer = l.User()
	call := once.Call{Name: c.Name, Key: c.Key, Command: c.Program, NothingDone: c.NothingDone, Declined: c.Declined, Dir: e.Dir,
		Enclosing: e.Getenv(once.EnclosingVariable), Environ: dial.Environ(c.Resolver()), Stdin: e.In, Stdout: e.Out, Stderr: e.Err}
	_, call.OwnsProcess = e.Process.(cli.OSProcess)
	if out, ok := e.Out.(*cli.ErrorRecordingWriter); ok {
		call.Stdout = out.W // the program inherits the file itself, which may be a terminal
	}
	var x wire.Effect
	isGranted, err := call.Run(e.Ctx, client.WithClient(l), client.WithTask(c.Task), client.WithWait(c.Wait), client.WithSnapshot(&x),
		once.WithWarnings(func(text string) { e.Note("warning: %s", cli.Sanitize(text)) }))
	if err != nil && !isGranted {
		return explainStop(c.explainNotRun(e, err, &x), wasStopping)
	}
	if e.JSON {
		e.PrintJSON(&x)
	}
	if failure, ok := errors.AsType[*once.ExitError](err); ok {
		c.noteFailure(e, failure, &x)
		return cli.ExitStatus(failure.Code)
	}
	if !isGranted {
		c.noteRepeat(e, &x)
	}
	return err
}

// nameDataInHints is for a nested command, which gets the enclosing one's --data in a variable that the reader's
// shell lacks.
func nameDataInHints(e *cli.Env) {
	for _, f := range e.Command.Flags {
		if f.Name == "data" && !slices.Contains(e.ConnectionFlags, f) {
			e.ConnectionFlags = append(e.ConnectionFlags, f)
		}
	}
}

// explainStop replaces the advice to start a node if the node was stopping.
func explainStop(err error, wasStopping bool) error {
	if !wasStopping || !errors.Is(err, client.ErrUnreachable) && !errors.Is(err, connect.ErrNotRunning) {
		return err
	}
	return clierr.Hint(err, "the node was stopping, so the program was not run; repeat the command after the node has restarted")
}

// awaitNode dials until a local node has started, for at most $EFFECTD_NODE_WAIT.
func (c *OnceCmd) awaitNode(e *cli.Env) (*client.Client, error) {
	wait, _ := duration.Parse(e.Getenv("EFFECTD_NODE_WAIT")) // the call refuses an invalid value
	for end := time.After(wait); ; {
		l, err := dial.Producer(c.Resolver())
		if !errors.Is(err, client.ErrUnreachable) && !errors.Is(err, connect.ErrNotRunning) {
			return l, err
		}
		select {
		case <-time.After(time.Second / 4):
		case <-end:
			return nil, err
		case <-e.Ctx.Done():
			return nil, err
		}
	}
}

func (c *OnceCmd) noteRepeat(e *cli.Env, x *wire.Effect) {
	when := ""
	if at := cmp.Or(x.SentAt, x.UpdatedAt); at != 0 {
		when = " at " + display.Time(at)
	}
	e.Note("%s %s already ran%s (effect %s), so it was not run again", c.Name, cli.Sanitize(c.Key), when, x.EffectID)
}

func (c *OnceCmd) noteFailure(e *cli.Env, failure error, x *wire.Effect) {
	e.Note("effectd: %s: %s", cli.Sanitize(c.Program[0]), cli.Sanitize(failure.Error()))
	switch {
	case x.Replaceable:
		e.Note("  → to try again, use the same key")
	case x.State == wire.StateUnknown:
		e.Note("  → the outcome is unknown, so do not use another key; %s", e.SettleCallHint(x))
	}
}

// describeSurvivor returns a clause that tells how to find the program of a run that has not reported its
// end, or "". The stated process is that of effectd, which the program outlives if it is killed.
func describeSurvivor(x *wire.Effect) string {
	running := x.DescribeRunning()
	if running == "" {
		return ""
	}
	if x.Process != nil {
		running += " (as stated by its producer)"
	}
	return "; an earlier run " + running + ", so nobody may settle it as not done before its process has ended" +
		"; the program can outlive that process, and its environment has EFFECTD_IDEMPOTENCY_KEY=" + string(x.IdempotencyKey)
}

// explainMismatch advises the earlier command line only if that would help.
func explainMismatch(err error, refusal *wire.Error) error {
	switch m := cmp.Or(refusal.Mismatch, &wire.Mismatch{}); {
	case !m.Replaceable && slices.Contains([]wire.Advice{wire.AdviceStop, wire.AdviceNewStep, wire.AdviceRetry}, m.Advice):
		return clierr.Hint(err, "the key is stopped whatever the command line; for the next step, run: %s", hint.New("get", "%s", m.LatestAttempt))
	case slices.Equal(m.Members, []string{"task_id"}):
		return clierr.Hint(err, "repeat the command with the same --task")
	}
	return clierr.Hint(err, "this key was used with another command line; repeat that one, and use another key only for other work")
}

// explainNotRun converts an error of [client.Once] to the command's output and exit code.
func (c *OnceCmd) explainNotRun(e *cli.Env, err error, x *wire.Effect) error {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	code, status, next := cli.CodeFailed, cli.ExitUnknown, ""
	switch {
	case isRefusal && errors.Is(err, client.ErrInvalid):
		return clierr.Usage(refusal.Field+": "+refusal.Message, "")
	case errors.Is(err, client.ErrMismatch):
		return explainMismatch(err, refusal)
	case errors.Is(err, client.ErrAlreadyDone) && isRefusal:
		return clierr.Hint(err, "the key counts as already done, so the program was not run")
	case errors.Is(err, client.ErrNeedsApproval):
		code, status = wire.PermitRequired, cli.ExitRefused
	case errors.Is(err, client.ErrInProgress):
		code, next = wire.WaitTimeout, e.CallDeadlineHint(x)
	case errors.Is(err, client.ErrOutcomeUnknown) && x.State == wire.StateUnknown:
		err = fmt.Errorf("%s %q: %w: the action may have happened, so do not use another key%s", c.Name, c.Key, client.ErrOutcomeUnknown, describeSurvivor(x))
		next = e.SettleCallHint(x)
	case errors.Is(err, client.ErrOutcomeUnknown): // the error has the next step
	case isRefusal && refusal.Code == wire.UnknownOperation && !e.JSON:
		for line := range strings.Lines("effectd: " + string(refusal.Code) + ": " + refusal.Message) { // includes the file to add
			e.Note("%s", cli.Sanitize(strings.TrimSuffix(line, "\n")))
		}
		return cli.ExitRefused
	case errors.Is(err, client.ErrNoAnswer):
		code = wire.CommitUnknown
	case isRefusal && refusal.Effect != nil && cli.EffectStateCodes[refusal.Code], isRefusal && cli.IsStoredRefusal(refusal):
		return clierr.Hint(err, "the program was not run; for details, run: %s", hint.New("history", "%s", refusal.Effect.EffectID))
	default:
		return c.Resolver().ExplainDenial(events.RoleProducer, err)
	}
	if e.JSON {
		reply := wire.NewError(code, err.Error())
		if x.EffectID != "" {
			reply.Effect = x
		}
		e.PrintJSON(wire.ErrorReply{Error: reply})
	}
	e.Note("effectd: %s", cli.Sanitize(err.Error()))
	if next != "" {
		e.Note("  → %s", cli.Sanitize(next))
	}
	return status
}
