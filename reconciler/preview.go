package reconciler

import (
	"cmp"
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/events"
)

// Preview fetches the preview that the contract defines from the service (invariant R6). If that
// fails, the `Failed` field of the result contains the reason.
func (r *Reconciler) Preview(ctx context.Context, c *operation.Contract, p aggregate.Prepare) aggregate.Reading {
	held := c.Hold(r.cfg.Secret)
	ctx, cancel := context.WithTimeout(ctx, c.Preview.Timeout)
	defer cancel()
	step := cmp.Or(p.Request.CausalID, new(events.CausalID))
	shown, sha, err := r.fetchPreview(ctx, c, *step, operation.Input{Payload: p.Payload, Precondition: p.Request.Precondition, Secret: held.Value})
	evidence := events.Evidence{Named: shown, SHA256: sha}
	if err != nil {
		evidence.Detail = err.Error()
	}
	evidence = aggregate.Result{Evidence: evidence}.Kept(c, p.Payload, held.Values()).Evidence
	at, _ := r.ledger.Now()
	return aggregate.Reading{By: c.Digest, At: at, Shown: evidence.Named, SHA256: evidence.SHA256, Failed: evidence.Detail}
}

func (r *Reconciler) fetchPreview(ctx context.Context, c *operation.Contract, step events.CausalID, in operation.Input) (shown events.Raw, sha events.Digest, err error) {
	if in.Resource, err = c.ResourceOfStep(in.Payload, step); err != nil {
		return nil, "", err
	}
	call, err := c.HTTPPreview(in)
	if err != nil {
		return nil, "", err
	}
	deadline := r.cfg.Now().Add(c.Preview.Timeout)
	waiting, _ := r.previews.LoadOrStore(c.Digest, make(chan struct{}, c.Concurrency))
	slots := waiting.(chan struct{})
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return nil, "", errors.New("timed out waiting for earlier preview requests to finish")
	}
	answer, err := r.cfg.Asker.Ask(ctx, call, deadline)
	if err != nil {
		return nil, "", err
	}
	shown, err = c.Show(answer, in)
	return c.Scrubber(in, answer.Tokens...).JSON(shown), events.DigestBytes(answer.Body), err
}
