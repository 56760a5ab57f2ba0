package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/go-json-experiment/json"
	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tracecontext"
	"github.com/effectd/effectd/events/wire"
)

// Execute serves an operation whose adapter is nats, as one of its executors, until
// ctx ends and what has begun is done, or, with [ErrUnreachable], until the
// connection is closed for good. Each request is done in a goroutine of its
// own, with a context that ends at its deadline and belongs to the span of the send; one that comes after its deadline
// is dropped. The ledger asks once for each effect, but for a resubmission that the
// contract allows: do must then know the idempotency key again.
func (c *Client) Execute(ctx context.Context, o events.OperationName, do func(context.Context, wire.ExecRequest) wire.ExecReply) error {
	return c.execute(ctx, o, func(ctx context.Context, r wire.ExecRequest) any {
		reply := do(ctx, r)
		reply.EffectID = r.EffectID
		return reply
	})
}

// execute is [Client.Execute] for replies of any form, which must name the effect.
func (c *Client) execute(ctx context.Context, o events.OperationName, do func(context.Context, wire.ExecRequest) any) error {
	var begun sync.WaitGroup
	defer begun.Wait()
	life, closed := context.WithoutCancel(ctx), c.conn.StatusChanged(nats.CLOSED)
	defer c.conn.RemoveStatusListener(closed)
	subject := wire.ExecSubject(c.tenant, o)
	sub, err := c.conn.QueueSubscribe(subject, wire.ExecQueue, func(m *nats.Msg) {
		begun.Go(func() { executeOne(life, m, do) })
	})
	if err == nil {
		err = c.conn.FlushTimeout(Patience)
	}
	if err != nil {
		return fmt.Errorf("execute %s: %w", o, classOf(err))
	}
	// The last error may be an older one, about something else.
	if err := c.conn.LastError(); errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), `"`+subject+`"`) {
		_ = sub.Unsubscribe()
		return fmt.Errorf("%w: %s is no executor of %s", ErrDenied, events.ActorOf(c.tenant, c.principal), o)
	}
	select {
	case <-ctx.Done():
	case <-closed:
		return fmt.Errorf("execute %s: %w", o, ErrUnreachable)
	}
	over := make(chan struct{})
	sub.SetClosedHandler(func(string) { close(over) })
	leave := sub.Drain
	if !c.conn.IsConnected() {
		leave = sub.Unsubscribe // there is no server to agree with, and nothing can come any more
	}
	if err := leave(); err != nil {
		return fmt.Errorf("execute %s: %w", o, classOf(err))
	}
	<-over
	return nil
}

// Authority asks whether the authority of an effect that is being done still stands: task
// and run may have ended since, or the ledger waits no more. It undoes nothing, and costs
// little: ask before a step that cannot be taken back. [ErrDenied] on a server of your own
// says that its configuration is older than this: see effectd nats-config.
func (c *Client) Authority(ctx context.Context, r wire.ExecRequest) (wire.Authority, error) {
	a, err := callOn[wire.AuthorityRequest, wire.Authority](ctx, c, string(wire.ExecutorAuthority), wire.AuthoritySubject(r.Context.Tenant, r.Binding.Operation),
		wire.AuthorityRequest{EffectID: r.EffectID, Claim: r.Claim})
	if err == nil && r.Deadline < a.Deadline {
		a.Deadline = r.Deadline
	}
	return a, err
}

// executeOne does one request. What is no request, and what comes too late, is not
// begun.
func executeOne(ctx context.Context, m *nats.Msg, do func(context.Context, wire.ExecRequest) any) {
	var r wire.ExecRequest
	if err := json.Unmarshal(m.Data, &r); err != nil || r.V != events.Format {
		return
	}
	ctx, cancel := context.WithDeadline(tracecontext.Extract(ctx, m.Header), r.Deadline.Time())
	defer cancel()
	if ctx.Err() != nil {
		return
	}
	body, err := json.Marshal(do(ctx, r))
	if err != nil {
		return // its result is no JSON: the effect stays unknown
	}
	_ = m.Respond(body) // a reply that is lost leaves the effect unknown
}
