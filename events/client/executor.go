package client

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
)

// Execute runs an executor for an operation that uses the `nats` adapter. When ctx is done, Execute
// waits for the requests in progress to finish and their replies to leave, and then returns. It returns
// [ErrUnreachable] if the connection is closed permanently.
//
// Each request is handled in its own goroutine. The handler's context expires at the request's
// deadline, and carries the sender's trace context. A request that arrives after its deadline is
// dropped.
//
// The ledger sends each effect only once, unless the operation's contract allows resubmission. In
// that case, the handler must use the idempotency key to detect duplicates.
func (c *Client) Execute(ctx context.Context, o events.OperationName, do func(context.Context, wire.ExecRequest) wire.ExecReply) error {
	return c.execute(ctx, o, func(ctx context.Context, r wire.ExecRequest) any {
		reply := do(ctx, r)
		reply.EffectID = r.EffectID
		return reply
	})
}

// execute implements [Client.Execute] for any reply type. The reply must include the effect ID.
func (c *Client) execute(ctx context.Context, o events.OperationName, do func(context.Context, wire.ExecRequest) any) error {
	if c.conn == nil {
		return fmt.Errorf("execute %s: %w", o, ErrNeedsNATS)
	}
	var running sync.WaitGroup
	defer running.Wait()
	jobCtx, closed := context.WithoutCancel(ctx), c.conn.StatusChanged(nats.CLOSED)
	defer c.conn.RemoveStatusListener(closed)
	subject := wire.ExecSubject(c.tenant, o)
	sub, err := c.conn.QueueSubscribe(subject, wire.ExecQueue, func(m *nats.Msg) {
		running.Go(func() { handleExecRequest(jobCtx, m, do) })
	})
	if err == nil {
		err = c.conn.FlushTimeout(Patience)
	}
	if err != nil {
		return fmt.Errorf("execute %s: %w", o, classifyNATSError(err))
	}
	// LastError may be an older, unrelated error, so check that it mentions this subject.
	if err := c.conn.LastError(); errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), `"`+subject+`"`) {
		_ = sub.Unsubscribe()
		return fmt.Errorf("%w: user %s is not authorized to act as an executor for operation %s", ErrDenied, events.ActorOf(c.tenant, c.principal), o)
	}
	select {
	case <-ctx.Done():
	case <-closed:
		return fmt.Errorf("execute %s: %w", o, ErrUnreachable)
	}
	drained := make(chan struct{})
	sub.SetClosedHandler(func(string) { close(drained) })
	unsubscribe := sub.Drain
	if !c.conn.IsConnected() {
		// Do not drain, because draining needs a connection to the server, and no more requests can
		// arrive anyway.
		unsubscribe = sub.Unsubscribe
	}
	if err := unsubscribe(); err != nil {
		return fmt.Errorf("execute %s: %w", o, classifyNATSError(err))
	}
	<-drained
	running.Wait()
	if c.conn.IsConnected() {
		// The program may exit next. A reply that is lost all the same leaves its effect unknown.
		_ = c.conn.FlushTimeout(Patience)
	}
	return nil
}

// Authority checks whether an effect that is being executed is still authorized. Since the effect
// was sent, its task or run may have been closed, or the ledger may have stopped waiting for the
// result. The check is cheap, but it cannot undo work that has already been done, so call it before
// each irreversible step.
//
// If you use an external NATS server, [ErrDenied] means that the server's configuration is too old
// to permit this request. Regenerate the configuration with `effectd nats-config`.
func (c *Client) Authority(ctx context.Context, r wire.ExecRequest) (wire.Authority, error) {
	a, err := callSubject[wire.AuthorityRequest, wire.Authority](ctx, c, string(wire.ExecutorAuthority), wire.AuthoritySubject(r.Context.Tenant, r.Binding.Operation),
		wire.AuthorityRequest{EffectID: r.EffectID, Claim: r.Claim})
	if err == nil && r.Deadline < a.Deadline {
		a.Deadline = r.Deadline
	}
	return a, err
}

// handleExecRequest handles one request. It ignores malformed and expired requests.
func handleExecRequest(ctx context.Context, m *nats.Msg, do func(context.Context, wire.ExecRequest) any) {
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
	if err == nil {
		err = m.Respond(body)
	}
	if err != nil {
		// The effect is unknown, whether or not this explanation arrives.
		_ = m.Respond(events.CanonicalOf(newJobReply(r.EffectID, fmt.Errorf("cannot send the executor's reply: %w", err))))
	}
}
