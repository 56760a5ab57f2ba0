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

func (c *SubmitCmd) isReplacing() bool { return c.Replace || c.Replaces != "" }

// checkReplaceSupport refuses a replacement that the ledger would not make.
func (c *SubmitCmd) checkReplaceSupport(ctx context.Context, l *client.Client) error {
	if !c.isReplacing() {
		return nil
	}
	status, err := l.Status(ctx)
	if err != nil || status.Format >= 6 {
		return err
	}
	return clierr.Hint(wire.NewError(wire.Unsupported, "replacements require log format 6, so nothing was submitted"),
		"once every node is running version 0.6.0 or later, an operator can run: effectd ledger upgrade")
}

// buildSubmission adds to r the attempt that it retries or replaces.
func (c *SubmitCmd) buildSubmission(ctx context.Context, e *cli.Env, l *client.Client, r wire.PrepareRequest) (wire.SubmitRequest, error) {
	request := wire.SubmitRequest{PrepareRequest: r, Replaces: events.EffectID(c.Replaces)}
	if err := c.checkReplaceSupport(ctx, l); err != nil || c.Replaces != "" {
		return request, err
	}
	request.Retry, request.RetryOf = c.Retry && !c.Queue, events.EffectID(c.RetryOf)
	if !c.Replace {
		return request, nil
	}
	x, err := l.Get(ctx, wire.GetRequest{RunID: *r.RunID, CausalID: *r.CausalID})
	newest := x.Request
	if refusal, ok := errors.AsType[*wire.Error](err); ok && refusal.Code == wire.UnknownEffect {
		newest, err = refusal.Request, nil
	}
	if c.Queue && newest != nil && newest.State == wire.RequestQueued { // it would be decided first, and this request denied
		return request, clierr.Hint(errors.New("nothing was queued, because an earlier request for the step is still in the queue, and can be sent"),
			"repeat this command without --queue, or after that request has been decided: effectd get --as %s %s", e.Producer, cli.FormatStepFlags(c.RunID, c.CausalID))
	}
	if x.LatestAttempt != "" {
		x, err = l.Get(ctx, wire.GetRequest{EffectID: x.LatestAttempt})
	}
	if err != nil || x.EffectID == "" {
		return request, err
	}
	if x.Replaceable || !c.Retry {
		request.Retry, request.Replaces, request.NoRevert = false, x.EffectID, true
	}
	return request, nil
}
