package dispatcher

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher/natscall"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
)

// NATS is the adapter that sends a request to one of an operation's executors (see package
// natscall), and classifies the reply with the contract's rules.
type NATS struct {
	Now func() time.Time
	// Connect opens a NATS connection. Each send uses a separate connection.
	Connect func(context.Context, ...nats.Option) (*nats.Conn, error)
	// Listener receives the replies that arrive after their deadline. If it is nil, they are lost.
	Listener *natscall.Listener
}

// Render implements [Adapter].
func (n NATS) Render(s Send) (Shot, error) {
	request := wire.ExecRequest{V: events.Format, EffectID: s.EffectID, IdempotencyKey: s.IdempotencyKey, Payload: s.Payload.Raw(),
		Context: s.Context, Binding: s.Binding, Claim: s.Claim}
	if s.Claim == "" || s.Contract.ReadOnly {
		n.Listener = nil // only a claim can be reported late, and a read is settled at its deadline
	}
	if s.connectsAhead() {
		return n.waitingShot(s, request), nil
	}
	return exchangeShot{send: s, roundTrip: func(ctx context.Context, deadline time.Time) Exchange {
		if s.Contract.Guarded {
			return n.callGuard(ctx, request, deadline)
		}
		return n.roundTrip(ctx, wire.ExecSubject(s.Context.Tenant, s.Binding.Operation), request, deadline)
	}}, nil
}

func (n NATS) roundTrip(ctx context.Context, subject string, r wire.ExecRequest, deadline time.Time) Exchange {
	return n.toExchange(natscall.Do(ctx, newExecCall(ctx, subject, r, deadline), n.callOptions(deadline)))
}

func newExecCall(ctx context.Context, subject string, r wire.ExecRequest, deadline time.Time) natscall.Call {
	r.Deadline = events.InstantOf(deadline)
	return natscall.Call{Subject: subject, EffectID: r.EffectID, Header: tracecontext.Headers(ctx), Body: events.CanonicalOf(r)}
}

func (n NATS) callOptions(deadline time.Time) natscall.Options {
	return natscall.Options{Connect: n.Connect, Deadline: deadline, Now: n.Now, Shutdown: ErrShutdown, Listener: n.Listener}
}

func (n NATS) toExchange(a natscall.Answer) Exchange {
	evidence := events.Evidence{Source: "adapter", At: events.InstantOf(n.Now()), Status: a.Status, Detail: a.Detail}
	switch a.Sent {
	case natscall.NotSent:
		return unsentExchange(evidence)
	case natscall.Answered:
		return completedExchange(evidence, a.Status, a.Headers, a.Body)
	}
	x := unknownExchange(a.Reason, evidence)
	if a.Headers != nil {
		x.Partial, x.isWhole = &operation.Response{Headers: a.Headers, Body: a.Body}, true
	}
	if a.Late != nil {
		x.late = &lateReply{adapter: n, wait: a.Late}
	}
	return x
}
