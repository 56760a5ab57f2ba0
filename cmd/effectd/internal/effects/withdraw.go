package effects

import (
	"context"
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// WithdrawCmd cancels one of the caller's effects that has not been claimed yet.
type WithdrawCmd struct {
	cli.Target
	cli.EffectRef
	Reason string `placeholder:"TEXT" help:"Reason for withdrawing the effect, recorded in the log."`
}

// Run implements the command.
func (c *WithdrawCmd) Run(e *cli.Env) error {
	return c.Call(e, events.RoleProducer, func(ctx context.Context, l *client.Client) error {
		id, err := c.ResolveLatest(ctx, l)
		if err != nil {
			return err
		}
		x, err := l.Withdraw(ctx, wire.EffectReasonRequest{EffectID: id, Reason: c.Reason})
		return showEffect(e, &x, explainLateWithdrawal(e, cli.MarkOutcomeUnknown(err)), false)
	})
}

// explainLateWithdrawal adds a hint if a withdrawal came after its attempt had ended, but was recorded.
func explainLateWithdrawal(e *cli.Env, err error) error {
	refusal, isRefusal := errors.AsType[*wire.Error](err)
	if !isRefusal || refusal.Code != wire.TooLate || refusal.Effect == nil {
		return err
	}
	x := refusal.Effect
	isWithdrawn := x.StepEnded != nil && x.StepEnded.Reason == events.ReasonWithdrawn
	if !isWithdrawn || !x.State.Terminal() || x.LatestAttempt != "" {
		return err
	}
	return clierr.Hint(err, "the attempt had already ended, but the withdrawal is recorded, so no retry can send its request again\n  → %s", e.EffectHint(x))
}
