package effects

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// checkQueuedReturn refuses to queue a correction back to a superseded payload. The ledger would deny it
// after the command has succeeded, and send the other values.
func (c *SubmitCmd) checkQueuedReturn(ctx context.Context, e *cli.Env, l *client.Client, r wire.PrepareRequest, latest *wire.Effect) error {
	if !c.Queue || latest.Verdict == nil {
		return nil
	}
	refusal, _ := batch.Compare(ctx, l, r) // after a failure, the correction must still stop the old request
	if refusal == nil || !refusal.Mismatch.Superseded {
		return nil
	}
	// The queue is the way to repeat a correction that a return has taken back. The step is stopped meanwhile.
	if refusal.Mismatch.Withdrawn {
		e.Note("warning: a correction with these values was withdrawn, so the ledger may deny this one")
		return nil
	}
	c.hasSubmitted = true // the hint has the fate of the step's request
	return clierr.Hint(refusal, "nothing was queued: %s", c.describeReturn(e, r, latest, refusal))
}
