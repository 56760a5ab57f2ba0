package effects

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/view"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// RevokeCmd closes a step permanently, and cancels its attempt if that has not been claimed yet.
type RevokeCmd struct {
	cli.Target
	optionalEffectRef
	Reason    string `placeholder:"TEXT" help:"Reason for revoking the effect, recorded in the log."`
	Dropped   bool   `help:"Close every dropped step permanently. --operation, --task and --run-id narrow the selection."`
	Operation string `short:"o" placeholder:"NAME" help:"Revoke only the steps of this operation. Requires --dropped."`
	Task      string `short:"t" placeholder:"ID" help:"Revoke only the steps of this task, without its subtasks. Requires --dropped."`
	cli.YesFlag
}

// Validate checks that the user specified either a single effect or `--dropped`. It is called by kong.
func (c *RevokeCmd) Validate() error {
	switch {
	case !c.Dropped && c.Operation+c.Task != "":
		return clierr.Usage("--operation and --task require --dropped", "")
	case !c.Dropped:
		return c.EffectRef.Validate()
	case c.Effect+c.CausalID != "":
		return clierr.Usage("specify either one effect or --dropped, not both", "")
	}
	return nil
}

// Run implements the command.
func (c *RevokeCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleOperator, func(ctx context.Context, l *client.Client) error {
		if c.Dropped {
			return c.revokeDropped(ctx, e, l)
		}
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Revoke(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		if err != nil {
			return explainLateRevocation(cli.MarkOutcomeUnknown(err))
		}
		e.Show(x, func(p *cli.Page) { Print(p, &x, e.Now()) })
		printAlarmHints(e, &x)
		e.PrintRemedies(&x)
		e.Note("note: %s", closedPermanently)
		if x.BusinessKey != "" {
			e.Note("warning: %s", keyNotReserved)
		}
		return nil
	})
}

const closedPermanently = "the step is closed permanently, so nobody can retry, resubmit or replace it"

const keyNotReserved = "revoking does not reserve the business key, so a new step with the same key can still be sent, " +
	"even if the work was done by hand"

// explainLateRevocation adds a hint if a revocation came too late for the latest attempt, but has closed its step.
func explainLateRevocation(err error) error {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	if !isRefusal || refusal.Code != wire.TooLate || refusal.Effect == nil {
		return err
	}
	x := refusal.Effect
	if x.StepEnded == nil || x.StepEnded.Reason != events.ReasonRevoked {
		return err
	}
	return clierr.Hint(err, "%s; but this attempt cannot be recalled, so check its outcome before you do the work in another way: effectd get %s",
		closedPermanently, x.EffectID)
}

// A revokeSummary is the output of "revoke --dropped".
type revokeSummary struct {
	Revoked int `json:"revoked"`
	// Refused lists the steps that the ledger did not revoke, for example because they had been retried.
	Refused []refusedRevocation `json:"refused"`
}

type refusedRevocation struct {
	EffectID events.EffectID `json:"effect_id"`
	Error    *wire.Error     `json:"error"`
}

// maxConcurrentRevocations lets the ledger write many revocations in one entry.
const maxConcurrentRevocations = 64

// revokeDropped revokes the steps that are dropped now. After a connection error, it stops and prints
// the results so far.
func (c *RevokeCmd) revokeDropped(ctx context.Context, e *cli.Env, l *client.Client) error {
	steps, err := view.ListNotDone(ctx, l, wire.ListRequest{Operation: events.OperationName(c.Operation), TaskID: events.TaskID(c.Task),
		EffectFilter: wire.EffectFilter{Dropped: true, RunID: events.RunID(c.RunID)}})
	if err != nil {
		return ExplainUnknownFilter(err)
	}
	if len(steps) == 0 {
		e.NoteUnknownOperation(l, c.Operation)
	} else if err := c.Ask(e, "Revoke them?", func(p *cli.Page) {
		p.Field("gives up", view.DescribeEffects(p, steps, "dropped step", "dropped steps")+", which are closed permanently and can then never be retried")
		if slices.ContainsFunc(steps, func(x wire.Effect) bool { return x.BusinessKey != "" }) {
			p.Field("warning", keyNotReserved)
		}
	}); err != nil {
		return err
	}
	all, err := c.revokeEach(ctx, l, steps)
	e.Show(all, func(p *cli.Page) {
		for _, r := range all.Refused {
			p.Row(string(r.EffectID), string(r.Error.Code)+": "+r.Error.Message)
		}
		p.Line(fmt.Sprintf("%s revoked, %d refused", words.Count(all.Revoked, "dropped step", "dropped steps"), len(all.Refused)))
	})
	switch {
	case err != nil:
		return cli.MarkOutcomeUnknown(err)
	case len(all.Refused) > 0:
		return cli.ExitRefused
	}
	return nil
}

func (c *RevokeCmd) revokeEach(ctx context.Context, l *client.Client, steps []wire.Effect) (revokeSummary, error) {
	all := revokeSummary{Refused: []refusedRevocation{}}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentRevocations)
	for i := 0; i < len(steps) && ctx.Err() == nil; i++ {
		g.Go(func() error {
			_, err := l.Revoke(ctx, wire.EffectReasonRequest{EffectID: steps[i].EffectID, Reason: c.Reason})
			mu.Lock()
			defer mu.Unlock()
			var refusal *wire.Error
			switch {
			case err == nil:
				all.Revoked++
			case errors.As(err, &refusal) && refusal.Code == wire.TooLate:
				all.Refused = append(all.Refused, refusedRevocation{steps[i].EffectID, wire.NewError(refusal.Code, refusal.Message)})
			default:
				return err
			}
			return nil
		})
	}
	return all, g.Wait()
}
