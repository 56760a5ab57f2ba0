package effects

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// GetCmd shows one effect. With --wait, the exit code reflects the effect's outcome.
type GetCmd struct {
	cli.EffectRef
	Wait        string        `enum:"none,admitted,terminal" default:"none" placeholder:"none|admitted|terminal" help:"Wait until the effect is admitted, or until it has a result (terminal)."`
	Timeout     time.Duration `placeholder:"4s" help:"How long to wait (default: 4s, or 20s with --wait terminal)."`
	MinPosition string        `name:"min-position" placeholder:"SEQ.N" help:"Require the result to reflect the log up to at least this position."`
	cli.PastFlags
	cli.FromLogFlag
}

// Run implements the command.
func (c *GetCmd) Run(e *cli.Env) error {
	if err := c.CheckSource(e); err != nil {
		return err
	}
	if c.IsCopy() && c.Wait != wire.WaitNone {
		return cli.NeedsNode("--wait")
	}
	if c.ReadsLog() {
		return c.runFromLog(e)
	}
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		r := c.BuildGetRequest()
		r.Wait, r.TimeoutMS, r.MinPosition = c.Wait, waitTimeoutMillis(c.Wait, c.Timeout), c.MinPosition
		x, err := cli.GetUnambiguous(ctx, l, r)
		if err == nil && c.showsLatest(e, &x) {
			first := x
			x, err = l.Get(ctx, wire.GetRequest{EffectID: first.LatestAttempt, Wait: r.Wait, TimeoutMS: r.TimeoutMS})
			x.Request = first.Request
			if err == nil {
				defer printFirstAttempt(e, &first)
			}
		}
		if refusal, ok := errors.AsType[*wire.Error](err); ok && c.Wait != wire.WaitNone && refusal.Request != nil && refusal.Request.State == wire.RequestQueued {
			e.ReportError(err)
			return cli.ExitUnknown // as for any other wait that times out
		}
		if err == nil && x.Request != nil {
			return c.showEarlierEffect(e, &x)
		}
		// Without --wait, a successful read exits with 0 unless the outcome is unknown.
		isAwaited := c.Wait != wire.WaitNone || x.State == wire.StateUnknown
		if err == nil && x.ByCaller {
			showCall(e, l, &x)
			defer printWayPastGap(e, l, &x)
			return concludeEffect(e, &x, isAwaited)
		}
		err = showEffect(e, &x, err, isAwaited)
		printWayPastGap(e, l, &x)
		if slices.ContainsFunc(cli.Remedies(&x), func(r wire.Remedy) bool { return r.Retry }) { // the ledger does not record whether a request came from the queue
			e.Note("  → with --queue, use --retry-of %s instead of --retry", cli.Sanitize(hint.Quote(string(x.EffectID))))
		}
		return err
	})
}

// showsLatest reports whether the output describes the step's latest attempt rather than x. JSON always
// has the ledger's reply.
func (c *GetCmd) showsLatest(e *cli.Env, x *wire.Effect) bool {
	return !e.JSON && c.NamesLaterAttempts(x)
}

func printFirstAttempt(e *cli.Env, x *wire.Effect) {
	e.PrintPage(func(p *cli.Page) {
		p.Line("")
		p.Field("first attempt", string(x.EffectID)+", "+words.State(x))
	})
	printAlarmHints(e, x)
	printAllAttemptsHint(e, x)
}

func printAllAttemptsHint(e *cli.Env, x *wire.Effect) {
	e.Note("  → to see all attempts, run: %s", hint.New("history", "--run-id %s --step %s", x.RunID, display.OriginalCausalID(x)))
}

// showEarlierEffect shows the effect of a step whose newest queued request is undecided or was denied.
// The hint and the exit code describe that request.
func (c *GetCmd) showEarlierEffect(e *cli.Env, x *wire.Effect) error {
	e.Show(x, func(p *cli.Page) { Print(p, x, e.Now()) })
	e.Note("  → the step's newest request %s; %s", cli.Sanitize(describeNewestRequest(x)), e.AdviceForNewestRequest(x))
	printAlarmHints(e, x)
	if x.Verdict != nil && x.Verdict.Attention != "" { // otherwise they would continue a request that the producer has given up
		e.PrintRemedies(x)
	}
	switch waits := c.Wait != wire.WaitNone; {
	case waits && x.Request.State == wire.RequestDenied:
		return cli.ExitRefused
	case waits, x.State == wire.StateUnknown:
		return cli.ExitUnknown
	}
	return nil
}

// describeNewestRequest returns a predicate for the queued request beside an effect, or "" if it has none.
func describeNewestRequest(x *wire.Effect) string {
	if denial := x.RequestError(); denial != nil {
		return "was denied (" + denial.Error() + ")"
	}
	if x.Request != nil {
		return "is still in the queue"
	}
	return ""
}

// runFromLog shows the effect as of a log position or time, or at the end of a copy.
func (c *GetCmd) runFromLog(e *cli.Env) error {
	past, err := c.LoadState(e, c.FromLogFlag, nil)
	if err != nil {
		return err
	}
	var x *wire.Effect
	var notFound error
	if err := past.Ask(func() { x, notFound = c.findInPast(e, past.Then()) }); err != nil {
		return err
	}
	if notFound != nil {
		return cmp.Or(e.ReportDamage(past.Damage), notFound)
	}
	e.Show(x, func(p *cli.Page) { Print(p, x, past.Then().Time.Time()) })
	return e.ReportDamage(past.Damage)
}

func (c *GetCmd) findInPast(e *cli.Env, then replay.Moment) (*wire.Effect, error) {
	if rival, ok := cli.RivalKeyRequest(c.BuildGetRequest()); ok {
		if x, refusal := then.Find(c.Tenant(), rival); refusal == nil && x.ByCaller {
			return nil, cli.NewAmbiguousStepError(c.BuildGetRequest(), x.EffectID)
		}
	}
	x, refusal := then.Find(c.Tenant(), c.BuildGetRequest())
	if refusal == nil && c.showsLatest(e, x) {
		x, refusal = then.Find(c.Tenant(), wire.GetRequest{EffectID: x.LatestAttempt})
	}
	if refusal != nil {
		return nil, cli.SuggestEscapedStepAt(then, c.Tenant(), c.BuildGetRequest(), c.explainMissingInPast(refusal, then.Position()))
	}
	return x, nil
}

// explainMissingInPast keeps a past state's refusal from reading as if the effect had never existed.
func (c *GetCmd) explainMissingInPast(refusal *wire.Error, at events.Position) error {
	r := c.BuildGetRequest()
	isIndirect := r.IntentSHA256 != "" || r.IdempotencyKey != ""
	switch {
	case c.IsCopy() && isIndirect:
		return clierr.Hint(refusal, "the state as of position %s lacks later effects, and the keys and digests of collected ones; "+
			"to search the whole copy, run: %s", at, hint.New("history", "%s", c.Effect))
	case c.IsCopy():
		return clierr.Hint(refusal, "the state as of position %s lacks later effects", at)
	case isIndirect:
		return clierr.Hint(refusal, "the state as of position %s lacks later effects, and the keys and digests of collected ones; "+
			"omit --as-of, or use the effect's ID", at)
	}
	return clierr.Hint(refusal, "the state as of position %s lacks later effects; to search the present, omit --as-of", at)
}
