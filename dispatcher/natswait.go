package dispatcher

import (
	"context"
	"time"

	"github.com/effectd/effectd/dispatcher/natscall"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

// executorCheckInterval is how often a claimed effect looks for the next executor.
const executorCheckInterval = 250 * time.Millisecond

// waitingShot returns the shot for `on_unreachable: wait`, which looks for an executor before the claim.
func (n NATS) waitingShot(s Send, r wire.ExecRequest) exchangeShot {
	subject := wire.ExecSubject(s.Context.Tenant, s.Binding.Operation)
	var conn *natscall.Conn
	return exchangeShot{send: s,
		prepare: func(ctx context.Context, deadline time.Time) (err error) {
			conn, err = natscall.Connect(ctx, subject, n.callOptions(deadline))
			return err
		},
		close: func() { conn.Close() },
		roundTrip: func(ctx context.Context, deadline time.Time) Exchange {
			call := newExecCall(ctx, subject, r, deadline)
			a := conn.Do(ctx, call, n.callOptions(deadline))
			if conn != nil && !s.Contract.KeepTrying {
				a = n.awaitNextExecutor(ctx, call, a, deadline)
			}
			return n.toExchange(a)
		}}
}

// awaitNextExecutor covers the last executor leaving between the check and the send, where nothing would
// retry the effect. The server has proven that it dropped the request, so the request is still delivered at
// most once. Half of the time is left for the executor.
func (n NATS) awaitNextExecutor(ctx context.Context, call natscall.Call, a natscall.Answer, deadline time.Time) natscall.Answer {
	last := deadline.Add(-deadline.Sub(n.Now())/2 - executorCheckInterval)
	for a.FoundNoExecutor() && n.Now().Before(last) && wait.For(ctx, executorCheckInterval) {
		a = natscall.Do(ctx, call, n.callOptions(deadline))
	}
	return a
}
