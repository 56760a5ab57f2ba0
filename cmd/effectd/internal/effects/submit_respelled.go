package effects

import (
	"context"
	"fmt"

	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// continuesStep reports whether the command may make another attempt, and reads the ledger before it does.
// A queued retry must work without a node.
func (c *SubmitCmd) continuesStep() bool {
	if c.isReplacing() {
		return true
	}
	isRetry := c.Retry || c.RetryOf != ""
	return isRetry && !c.Queue
}

// checkRespelledSuccessor refuses to continue an ended step, if another step may have done its work since.
func (c *SubmitCmd) checkRespelledSuccessor(ctx context.Context, e *cli.Env, l *client.Client, r wire.PrepareRequest) error {
	if c.Again || !c.continuesStep() || r.RunID == nil || r.CausalID == nil {
		return nil
	}
	if hasEnded, err := hasEndedWithoutAction(ctx, l, r); !hasEnded {
		return err
	}
	other, err := batch.FindRespelling(ctx, l, r)
	if other == nil || other.Respelling == "" { // equal business keys are left to the ledger
		return err
	}
	message := fmt.Sprintf("nothing was submitted, because %s the step %q in the run %q", other.Respelling, other.Step, other.Latest.RunID)
	if len(other.Latest.MaxCost) > 0 {
		message += ", for " + e.Units().FormatCost(other.Latest.MaxCost) + ","
	}
	return clierr.Hint(wire.NewError(wire.DuplicateEffect, message+" "+other.Fate), "if the two are different work, repeat this command with --again")
}

// hasEndedWithoutAction is false for a step that does not exist, or was refused as a duplicate.
func hasEndedWithoutAction(ctx context.Context, l *client.Client, r wire.PrepareRequest) (bool, error) {
	x, err := batch.FindLatestAttempt(ctx, l, *r.RunID, *r.CausalID)
	if err != nil || x == nil || !x.State.Terminal() || x.Reason == events.ReasonDuplicate {
		return false, err
	}
	return x.Replaceable || x.AdviceOrFallback() == wire.AdviceRetry, nil
}
