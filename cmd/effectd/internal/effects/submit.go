package effects

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// provenance holds the flags that describe where an effect came from, such as its run, step and
// session. Their values are recorded in the effect's sealed context.
type provenance struct {
	RunID       string  `name:"run-id" placeholder:"ID" help:"Run that the effect belongs to. Requires --step, except for a read."`
	CausalID    string  `name:"step" aliases:"causal-id" placeholder:"ID" help:"Step within the run. Requests with the same run and step refer to the same effect. Requires --run-id, except for a read. Without both, each command is a new effect with generated IDs."`
	Service     *string `group:"context" placeholder:"NAME" help:"Name of the calling service, recorded in the effect's context."`
	Session     *string `group:"context" placeholder:"ID" help:"Session ID, recorded in the effect's context."`
	Process     *string `group:"context" placeholder:"ID" help:"Process ID, recorded in the effect's context."`
	HostBinding *string `group:"context" name:"host-binding" placeholder:"DIGEST" help:"Opaque digest that identifies the host, recorded in the effect's context."`
	Subject     *string `group:"context" placeholder:"WHO" help:"Person or system on whose behalf you request the effect. The subject is recorded in the effect's context, and is visible to the policy and approvers."`
}

func (p *provenance) sealedContext() wire.SealedContext {
	run, causal := events.RunID(p.RunID), events.CausalID(p.CausalID)
	return wire.SealedContext{RunID: &run, CausalID: &causal, Service: p.Service, Session: p.Session, Process: p.Process, HostBinding: p.HostBinding, Subject: p.Subject}
}

// addOptionalFlags adds the flags that `admit` must repeat, because it cannot look them up.
func (p *provenance) addOptionalFlags(c hint.Command) hint.Command {
	for _, f := range []struct {
		name  string
		value *string
	}{{"service", p.Service}, {"session", p.Session}, {"process", p.Process}, {"host-binding", p.HostBinding}, {"subject", p.Subject}} {
		if f.value != nil {
			c = c.With("--%s=%s", f.name, *f.value)
		}
	}
	return c
}

// effectFlags holds the flags that are common to the `submit` and `prepare` commands.
type effectFlags struct {
	cli.Target
	Task      string `required:"" short:"t" placeholder:"ID" help:"Task whose budget pays for the effect."`
	Operation string `required:"" short:"o" placeholder:"NAME" help:"Name of a registered operation."`
	provenance
	Version      int64           `placeholder:"N" help:"Version of the operation (default: the newest)."`
	Precondition string          `placeholder:"JSON|@FILE" help:"Condition that must be true when the effect is sent, if the operation supports preconditions."`
	MaxCost      cli.AmountsFlag `name:"max-cost" sep:"none" placeholder:"UNIT=N" help:"Refuse the request if the operation's maximum cost exceeds this amount."`
	Expires      string          `placeholder:"TIME|10m" help:"Time or duration after which the effect expires if it has not been sent."`
	Require      []string        `placeholder:"GUARANTEE" help:"Refuse the request unless the operation provides this guarantee. Run \"effectd operation list\" to see each operation's guarantees."`
}

// buildRequest builds the request to prepare an effect.
func (f *effectFlags) buildRequest(e *cli.Env, payload string) (wire.PrepareRequest, error) {
	r, err := f.buildTerms(e)
	if err != nil {
		return r, err
	}
	if r.Payload, err = e.ReadJSON("payload", payload); err != nil {
		return r, err
	}
	if f.Precondition != "" {
		if r.Precondition, err = e.ReadJSON("precondition", f.Precondition); err != nil {
			return r, err
		}
	}
	err = f.nameStep(e, &r)
	return r, err
}

// buildTerms builds the part of a request that does not depend on the action.
func (f *effectFlags) buildTerms(e *cli.Env) (r wire.PrepareRequest, err error) {
	r = wire.PrepareRequest{TaskID: events.TaskID(f.Task), Operation: events.OperationName(f.Operation), Version: f.Version,
		Require: cli.ToGuarantees(f.Require), SealedContext: f.sealedContext()}
	if r.MaxCost, err = f.MaxCost.Resolve(e, "max-cost"); err != nil {
		return r, err
	}
	r.ExpiresAt, r.ExpiresInMS, err = cli.ParseExpiry(f.Expires, e.Now())
	return r, err
}

// SubmitCmd prepares and admits an effect, and then waits for the state selected by --wait.
type SubmitCmd struct {
	effectFlags
	Wait     string        `enum:"none,admitted,terminal" default:"admitted" placeholder:"none|admitted|terminal" help:"What to wait for: \"none\" returns immediately, \"admitted\" waits until the effect is admitted, and \"terminal\" waits until it has a result."`
	Timeout  time.Duration `placeholder:"4s" help:"How long to wait (default: 4s, or 20s with --wait terminal, and for a correction of an attempt in flight)."`
	Queue    bool          `help:"Add the request to the durable queue, and return without waiting for a decision. If the queue is full, wait for up to --timeout."`
	Retry    bool          `group:"attempts" help:"Request a new attempt if the step's latest attempt provably had no effect and may be repeated. Otherwise, this flag is ignored and the request is handled like any repeated request. Requires --run-id and --step, or --from."`
	RetryOf  string        `group:"attempts" name:"retry-of" placeholder:"EFFECT" help:"Like --retry, but only while this effect is the step's latest attempt, so that repeating the command starts nothing. With --queue, use it instead of --retry."`
	Replace  bool          `group:"attempts" help:"Correct the step in place: if its latest attempt was not done or is still unsent, make this request the next attempt. If it is too late for that, still stop the old request. Never goes back to a payload that was replaced or stopped. Requires --run-id and --step, or --from."`
	Replaces string        `group:"attempts" placeholder:"EFFECT" help:"Like --replace, but only if you have not replaced this attempt yet. It can also go back to an earlier payload."`
	rowFlags `group:"rows"`
	Payload  string `arg:"" optional:"" placeholder:"JSON|@FILE|-" help:"Payload for the operation: JSON, @FILE, or - for standard input. Required without --from."`

	hasSubmitted bool // a request may have reached the ledger
	isMisnamed   bool // see [SubmitCmd.checkStepName]
}

// Validate checks that a new attempt names its step, and that a queued retry names its attempt. It is
// called by the kong parser.
func (c *SubmitCmd) Validate() error {
	const needsStep = " requires --run-id and --step to identify the step; without them, the request would create a new step"
	hasStep := c.RunID != "" && c.CausalID != ""
	switch {
	case c.From != "":
		return c.validateFrom()
	case c.Revert:
		return clierr.Usage("--revert requires --from and --replace; to go back with one step, use --replaces with the ID of its latest attempt", "")
	case c.hasOptions():
		return clierr.Usage("--step-column, --column, --money, --decimal, --encoding, --dry-run, --yes and --out require --from", "")
	case c.Again && !c.continuesStep() && !batch.CanBeGarbled(c.CausalID):
		return clierr.Usage("--again requires --from, --replace, --replaces or --retry", "")
	case c.isReplacing() && c.RetryOf != "":
		return clierr.Usage("--retry-of cannot be used with --replace or --replaces", "")
	case c.isReplacing() && !hasStep:
		return clierr.Usage("a replacement"+needsStep, "")
	case c.Retry && c.Queue && c.RetryOf == "":
		return clierr.Usage("--retry cannot be used with --queue, because the queue can deliver a request twice; "+
			"use --retry-of with the effect ID of the step's latest attempt", "")
	case c.Retry && !hasStep:
		return clierr.Usage("--retry"+needsStep, "")
	case c.RetryOf != "" && !hasStep:
		return clierr.Usage("--retry-of"+needsStep, "")
	}
	return nil
}

// waitTimeoutMillis returns the timeout, in milliseconds, to use for the given `--wait` mode. A
// result of zero tells the ledger to use its default timeout.
func waitTimeoutMillis(wait string, timeout time.Duration) int64 {
	if timeout == 0 && wait == wire.WaitTerminal {
		timeout = cli.TerminalWaitTimeout
	}
	return timeout.Milliseconds()
}

// Run implements the command.
func (c *SubmitCmd) Run(e *cli.Env) error {
	err := c.submit(e)
	if err != nil && c.isReplacing() && !c.hasSubmitted && !c.isMisnamed && !c.DryRun {
		e.Note("warning: no correction has reached the ledger, so nothing was stopped; an earlier request that is waiting can still be sent, "+
			"unless you run: %s", hint.New("withdraw", "--run-id %s --step %s", c.RunID, cmp.Or(c.CausalID, "STEP")))
	}
	return err
}

func (c *SubmitCmd) submit(e *cli.Env) error {
	if c.From != "" {
		return c.submitFile(e)
	}
	if c.Payload == "" {
		return clierr.Usage(`expected "<payload>" or --from FILE`, "")
	}
	r, err := c.buildRequest(e, c.Payload)
	if err != nil {
		return err
	}
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		if err := c.checkGarbledStep(ctx, e, l, r); err != nil {
			return err
		}
		request, err := c.buildSubmission(ctx, e, l, r)
		if err != nil {
			return err
		}
		if c.Queue {
			return c.enqueue(ctx, e, l, request)
		}
		x, err := c.submitAndWait(ctx, e, l, request)
		err = batch.ExplainMissingTask(ctx, l, r, err)
		return showEffect(e, &x, cli.MarkOutcomeUnknown(err), true)
	})
}

// submitAndWait submits the effect and waits for the result. If the effect requires approval, a
// notice is printed before the wait begins.
func (c *SubmitCmd) submitAndWait(ctx context.Context, e *cli.Env, l *client.Client, r wire.SubmitRequest) (wire.Effect, error) {
	x, err := c.submitOnce(ctx, e, l, r)
	c.hasSubmitted = !isRefusedByStop(err)
	if err == nil {
		c.noteKeptVersion(ctx, e, l, &x)
	}
	if err != nil || wire.Awaited(c.Wait)(&x) {
		return x, err
	}
	if x.Permit != nil && x.Permit.State == wire.PermitPendingState {
		e.Note("the effect is waiting for approval; run \"%s\" to review it, then approve it with: %s", hint.New("pending", ""), hint.New("approve", "%s", x.EffectID))
	}
	id, repeat := x.EffectID, x.Repeat
	// The second request is sent only to wait for the result. It sets neither Retry nor Replaces,
	// because that could create another attempt.
	x, err = l.Submit(ctx, wire.SubmitRequest{PrepareRequest: r.PrepareRequest, Wait: c.Wait, TimeoutMS: waitTimeoutMillis(c.Wait, c.Timeout)})
	// Use the first reply's Repeat flag, because the second request is always a repeat.
	x.Repeat = repeat
	if c.isReplacing() && isRefusedByStop(err) {
		e.Note("the ledger has accepted the request as effect %s; only the wait for it was refused", id)
	}
	if refusal, ok := errors.AsType[*wire.Error](err); ok && cli.IsStoredRefusal(refusal) {
		refusal.Effect.Repeat = repeat
		return x, refusal.Effect.RefusalError()
	}
	return x, err
}

// isRefusedByStop reports whether a stopping node has refused a request, which then has changed nothing.
func isRefusedByStop(err error) bool {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	return isRefusal && refusal.DueTo == wire.CauseStopping
}

// showEffect prints the effect that the ledger returned in a reply. If awaited is true, it returns
// an error that sets the exit code according to the effect's outcome.
func showEffect(e *cli.Env, x *wire.Effect, err error, awaited bool) error {
	if err != nil {
		return explainDuplicate(e, err)
	}
	e.Show(x, func(p *cli.Page) { Print(p, x, e.Now()) })
	return concludeEffect(e, x, awaited)
}

// concludeEffect is the part of [showEffect] that follows the effect.
func concludeEffect(e *cli.Env, x *wire.Effect, awaited bool) error {
	printAlarmHints(e, x)
	e.PrintEffectHints(x)
	if awaited {
		return OutcomeExitCode(x)
	}
	return nil
}
