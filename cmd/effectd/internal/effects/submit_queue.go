package effects

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// enqueue adds the request to the durable queue, where it stays until the ledger processes it.
func (c *SubmitCmd) enqueue(ctx context.Context, e *cli.Env, l *client.Client, r wire.SubmitRequest) error {
	q, err := c.queueWithBackPressure(ctx, l, r)
	c.hasSubmitted = err == nil || errors.Is(err, client.ErrNoAnswer)
	if errors.Is(err, client.ErrNoIntake) {
		return clierr.Hint(err, "submit without --queue, or diagnose the problem by running: %s", hint.New("doctor", ""))
	}
	if err != nil {
		return cli.MarkOutcomeUnknown(err)
	}
	e.Show(q, func(p *cli.Page) { p.Field("queued", "request "+strconv.FormatUint(q.Seq, 10)+" in stream "+q.Stream) })
	if e.JSON {
		return nil
	}
	// Only the producer is told about a request whose step has no effect.
	e.Note("the request is not checked yet; to wait for the result, run %s",
		hint.New("get", "--as %s --run-id %s --step %s --wait terminal", e.Producer, *r.RunID, *r.CausalID))
	return nil
}

// queueWithBackPressure publishes a request, and publishes it again while the queue is full and
// --timeout has not passed.
func (c *SubmitCmd) queueWithBackPressure(ctx context.Context, l *client.Client, r wire.SubmitRequest) (wire.Queued, error) {
	waiting, cancel := context.WithTimeout(ctx, wire.WaitFor(c.Timeout.Milliseconds()))
	defer cancel()
	for {
		q, err := QueueUntilAnswered(ctx, l.Queue, r)
		var full *wire.Error
		if !errors.As(err, &full) || full.RetryAfterMS == 0 {
			return q, err
		}
		if !wait.For(waiting, time.Duration(full.RetryAfterMS)*time.Millisecond) {
			return q, clierr.Hint(err, "repeat the command, with a longer --timeout to wait for space; if the queue does not "+
				"shrink, check for a pause or a full ledger: %s", hint.New("ledger status", ""))
		}
	}
}

// queueAckTimeout is how long one copy of a request waits for its acknowledgement.
const queueAckTimeout = 5 * time.Second

// QueueUntilAnswered publishes a request again if it gets no answer, because a stream without a leader drops
// requests silently. A later refusal does not prove that the first copy was dropped, so it is not returned.
func QueueUntilAnswered(ctx context.Context, queue func(context.Context, wire.SubmitRequest) (wire.Queued, error), r wire.SubmitRequest) (wire.Queued, error) {
	if r.Retry { // each copy could start an attempt
		return queue(ctx, r)
	}
	ctx, cancel := context.WithTimeout(ctx, client.Patience)
	defer cancel()
	publish := func() (wire.Queued, error) {
		ctx, cancel := context.WithTimeout(ctx, queueAckTimeout)
		defer cancel()
		return queue(ctx, r)
	}
	q, first := publish()
	for errors.Is(first, client.ErrNoAnswer) && wait.For(ctx, time.Second) {
		if q, err := publish(); err == nil {
			return q, nil
		}
	}
	return q, first
}
