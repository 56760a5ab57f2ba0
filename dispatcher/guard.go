package dispatcher

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
)

const guardProbeInterval = time.Second

// callGuard sends a request to the guard that admitted its effect. A tool may take minutes, so the call
// ends early, as unknown, if the guard is gone.
func (n NATS) callGuard(ctx context.Context, r wire.ExecRequest, deadline time.Time) Exchange {
	subject := wire.GuardSubject(r.Context.Tenant, r.Binding.Operation, r.EffectID)
	ctx, cancel := context.WithCancel(ctx)
	var probing sync.WaitGroup
	defer probing.Wait()
	defer cancel()
	probing.Go(func() {
		// The last wait lets a reply arrive that the guard sent before it left.
		if n.awaitGuardExit(ctx, subject) && wait.For(ctx, guardProbeInterval) {
			cancel()
		}
	})
	return n.roundTrip(ctx, subject, r, deadline)
}

// awaitGuardExit sends empty messages, which a guard ignores, and returns true when one has no subscriber.
func (n NATS) awaitGuardExit(ctx context.Context, subject string) bool {
	if !wait.For(ctx, guardProbeInterval) {
		return false
	}
	nc, err := n.Connect(ctx, nats.NoReconnect(), nats.DisconnectErrHandler(nil))
	if err != nil {
		return false
	}
	defer nc.Close()
	for ctx.Err() == nil {
		probe, cancel := context.WithTimeout(ctx, guardProbeInterval)
		_, err := nc.RequestWithContext(probe, subject, nil)
		if cancel(); !errors.Is(err, context.DeadlineExceeded) {
			return errors.Is(err, nats.ErrNoResponders)
		}
	}
	return false
}
