package effects

import (
	"context"
	"errors"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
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
		refusal, isRefusal := errors.AsType[*wire.Error](err)
		if isRefusal && refusal.Code == wire.TooLate && isWithdrawnAfterEnd(refusal.Effect) {
			x, err = *refusal.Effect, nil
		}
		if err != nil || !isWithdrawnAfterEnd(&x) {
			return showEffect(e, &x, cli.MarkOutcomeUnknown(err), false)
		}
		e.Show(&x, func(p *cli.Page) { Print(p, &x, e.Now()) })
		e.Note("  → the attempt had already ended, and the withdrawal is recorded, so no retry can send its request again")
		return nil
	})
}

// isWithdrawnAfterEnd reports whether a withdrawal has ended the step of x, whose action does not stand.
// x may be nil.
func isWithdrawnAfterEnd(x *wire.Effect) bool {
	if x == nil || x.StepEnded == nil || x.StepEnded.Reason != events.ReasonWithdrawn || x.LatestAttempt != "" {
		return false
	}
	return x.Fate == wire.FateStopped || x.Fate == wire.FateUndone
}
