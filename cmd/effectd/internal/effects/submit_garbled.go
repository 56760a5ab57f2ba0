package effects

import (
	"context"
	"fmt"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/batch"
	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// queuedLookupTimeout limits the lookups before a queued request, which must work without a node.
const queuedLookupTimeout = 5 * time.Second

// checkGarbledStep refuses a step that the run has under a name that was read in the wrong encoding.
func (c *SubmitCmd) checkGarbledStep(ctx context.Context, e *cli.Env, l *client.Client, r wire.PrepareRequest) error {
	if c.Again || !batch.CanBeGarbled(c.CausalID) {
		return nil
	}
	if c.Queue {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, queuedLookupTimeout)
		defer cancel()
	}
	other, err := batch.FindGarbledStep(ctx, l, r)
	if err != nil && c.Queue {
		e.Note("warning: cannot check whether the run has this step under a garbled name: %v", err)
		return nil
	}
	if other == nil {
		return err
	}
	c.isMisnamed = true
	message := fmt.Sprintf("nothing was submitted, because this seems to be the existing step %q in the run %q, which was read in the wrong "+
		"encoding, and %s", other.Step, other.Latest.RunID, other.Fate)
	return clierr.Hint(wire.NewError(wire.DuplicateEffect, message),
		"to continue that step, use its name; if the two are different work, repeat this command with --again")
}
