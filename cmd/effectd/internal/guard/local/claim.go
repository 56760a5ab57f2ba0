package local

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/cmd/effectd/internal/guard"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

const (
	// claimPoll is how often a guard that waits for a claim checks whether the effect has ended.
	claimPoll = 250 * time.Millisecond
	// recordWait limits how long the agent's result waits for the ledger to record it.
	recordWait = 5 * time.Second
)

// A claim is a dispatcher's request. Its subscription shows the dispatcher that the guard is alive.
type claim struct {
	link
	subscription *nats.Subscription
	message      *nats.Msg
	request      wire.ExecRequest
}

// Admit implements guard.Ledger. It does not repeat the admission, because the agent's call may have
// ended in the meantime.
func (l *Ledger) Admit(ctx context.Context, x wire.Effect) (guard.Claim, error) {
	l.mu.Lock()
	c := &claim{link: l.link}
	l.mu.Unlock()
	if !c.isOpen() {
		return nil, nats.ErrConnectionClosed
	}
	var err error
	if c.subscription, err = c.executor.Conn().QueueSubscribeSync(wire.GuardSubject(x.Tenant, x.Operation, x.EffectID), wire.ExecQueue); err != nil {
		return nil, err
	}
	if err = c.executor.Conn().Flush(); err == nil {
		_, err = c.producer.Admit(context.WithoutCancel(ctx), wire.AdmitRequest{EffectID: x.EffectID, BindingDigest: x.BindingDigest,
			SealedContext: wire.SealedContext{RunID: &x.RunID, CausalID: &x.CausalID}})
	}
	if err == nil {
		err = l.receive(ctx, c, x)
	}
	if err == nil {
		return c, nil
	}
	_ = c.subscription.Unsubscribe() // the connection may be closed
	if isInterrupted(err) {
		err = errors.New(err.Error()) // it is not a refusal, because the effect may be admitted
	}
	return nil, err
}

// receive waits for the dispatcher's request. If ctx is done, it withdraws the effect, but still takes
// a request that is on its way, so that the guard can report that it sent nothing.
func (l *Ledger) receive(ctx context.Context, c *claim, x wire.Effect) (err error) {
	for {
		if c.message, err = c.subscription.NextMsg(claimPoll); err == nil {
			c.request = (wire.ExecRequest{})
			if json.Unmarshal(c.message.Data, &c.request) == nil && c.isFor(x) {
				return nil
			}
			continue
		}
		if !errors.Is(err, nats.ErrTimeout) {
			return err
		}
		if ctx.Err() != nil {
			if _, err := l.Withdraw(ctx, x, context.Cause(ctx).Error()); codeOf(err) != wire.TooLate {
				return context.Cause(ctx)
			}
		}
		current, err := c.producer.Get(context.WithoutCancel(ctx), wire.GetRequest{EffectID: x.EffectID})
		if err != nil {
			return err
		}
		if current.State != wire.StateAdmitted && current.State != wire.StateDispatched {
			return errors.New("the effect ended before it reached the guard")
		}
	}
}

// isFor reports whether the request is the effect's one send. A resubmission has no claim.
func (c *claim) isFor(x wire.Effect) bool {
	return c.request.Claim != "" && c.request.EffectID == x.EffectID && c.request.Binding.EffectID == x.EffectID
}

func (c *claim) Deadline() time.Time { return c.request.Deadline.Time() }

// Check also obeys a pause, which the ledger applies only before the claim.
func (c *claim) Check(ctx context.Context) error {
	a, err := c.executor.Authority(ctx, c.request)
	if err != nil {
		return err
	}
	if !a.Stands {
		return fmt.Errorf("the call is no longer authorized: %s", a.Reason)
	}
	status, err := c.producer.Status(ctx)
	b := &c.request.Binding
	for _, p := range status.Pauses {
		if cmp.Or(p.Operation, b.Operation) == b.Operation && cmp.Or(p.TaskID, b.TaskID) == b.TaskID && cmp.Or(p.Principal, producer) == producer {
			return errors.New("an operator has paused the guard's writes")
		}
	}
	return err
}

// Report waits for the record, so that the agent's next call does not find this one running.
func (c *claim) Report(ctx context.Context, s guard.Status) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), recordWait)
	defer cancel()
	if c.message.Respond(events.CanonicalOf(wire.ExecReply{EffectID: c.request.EffectID, Status: int64(s)})) == nil {
		_, _ = c.producer.Get(ctx, wire.GetRequest{EffectID: c.request.EffectID, Wait: "terminal", TimeoutMS: recordWait.Milliseconds()})
	}
	_ = c.subscription.Unsubscribe() // the connection may be closed
}
