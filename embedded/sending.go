package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wait"
	"github.com/effectd/effectd/reconciler"
)

// sending is the way of admitted effects to their services, and of questions about them.
type sending struct {
	*self
	effects    *dispatcher.Dispatcher
	reconciler *reconciler.Reconciler
	ready      chan struct{} // closed when what earlier lives left is settled (M5)
	settled    func()        // closes it
}

// newSending connects what sends. It sends nothing before [sending.dispatch].
func newSending(s *self, c *capacity, results *spool.Spool) (*sending, error) {
	key, err := s.home.CredentialKey(s.opts.NKeyFile)
	if err != nil {
		return nil, err
	}
	outside, secret := s.services(), secrets(s.opts.Config, s.opts.Logger)
	budget := s.opts.ShutdownBudget
	if budget <= 0 {
		budget = time.Duration(s.config.ShutdownBudget)
	}
	n := &sending{self: s, ready: make(chan struct{})}
	n.settled = sync.OnceFunc(func() { close(n.ready) })
	n.effects = dispatcher.New(dispatcher.Config{Self: s.dispatcher(), Now: time.Now, Entropy: rand.Reader, Secret: secret, CredentialKey: key,
		Payload: c.payloads.Open, Adapters: outside.adapters, Last: s.ledger.writes, Held: c.held, ShutdownBudget: budget, Logger: s.opts.Logger, Tracer: s.opts.tracer()}, s.ledger, s.store, results)
	n.reconciler = reconciler.New(reconciler.Config{Self: s.dispatcher(), Now: time.Now, Secret: secret, CredentialKey: key, Payload: c.payloads.Open, Asker: outside, Tracer: s.opts.tracer()}, s.ledger, s.store)
	return n, nil
}

// reconcile asks services by itself, where operations say so.
func (n *sending) reconcile(ctx context.Context) { n.reconciler.Run(ctx, time.Second/4) }

// dispatch runs the dispatcher, once what earlier lives left is settled (M5).
func (n *sending) dispatch(ctx context.Context) {
	select {
	case <-n.ready:
	case <-ctx.Done():
		return
	}
	deliveries, err := n.deliveries(ctx)
	if err != nil {
		if ctx.Err() == nil {
			n.ledger.Distrust("the dispatch consumer cannot be opened: " + err.Error())
		}
		return
	}
	defer deliveries.Stop()
	if err := n.effects.Run(ctx, deliveries); err != nil {
		n.opts.Logger.Error("dispatch ended", "error", err)
	}
}

// deliveries opens the dispatch consumer, however long the log is away.
func (n *sending) deliveries(ctx context.Context) (eventlog.Deliveries, error) {
	for {
		d, err := n.log.Deliveries(ctx, "dispatch", max(1, n.ledger.State().Seq()))
		if err == nil || ctx.Err() != nil || !errors.Is(err, eventlog.ErrUnavailable) {
			return d, err
		}
		n.opts.Logger.Warn("nothing is dispatched yet", "error", err)
		wait.For(ctx, time.Second)
	}
}

// settleEarlierLives replays the spool, then ends the claims and attempts of
// processes that have provably ended. False if ctx ended first.
func (n *sending) settleEarlierLives(ctx context.Context) bool {
	for ctx.Err() == nil {
		err := n.effects.Replay(ctx)
		if err == nil {
			err = n.endOrphans(ctx)
		}
		if err == nil {
			return true
		}
		if errors.Is(err, events.ErrNewer) {
			n.ledger.Distrust(err.Error())
			return false
		}
		n.opts.Logger.Warn("earlier results cannot be recorded yet", "error", err)
		wait.For(ctx, time.Second)
	}
	return false
}

// endOrphans ends the claims and attempts of processes that have provably ended.
func (n *sending) endOrphans(ctx context.Context) error {
	for _, id := range n.ledger.State().Orphans() {
		if err := n.do(ctx, aggregate.Orphaned{EffectID: id}); err != nil {
			return err
		}
	}
	return nil
}

// services are the outside world: how each kind of effect reaches it.
type services struct {
	dispatcher.HTTP
	adapters map[string]dispatcher.Adapter
}

func (s *store) services() services {
	out := services{HTTP: dispatcher.HTTP{Now: time.Now}}
	out.adapters = map[string]dispatcher.Adapter{operation.KindHTTP: out.HTTP, operation.KindFile: dispatcher.File{Now: time.Now},
		operation.KindNATS: dispatcher.NATS{Now: time.Now, Connect: s.connections.dispatch}, operation.KindExec: s.programs()}
	maps.Copy(out.adapters, s.opts.Adapters)
	return out
}

// programs is the adapter that runs programs. Its owner is named after the data directory and the
// node, since only one process at a time runs there.
func (s *store) programs() dispatcher.Exec {
	dir, err := filepath.Abs(s.home.Dir())
	if err != nil {
		dir = s.home.Dir() // of a working directory that is gone
	}
	owner := events.DigestBytes([]byte(dir + "\x00" + s.Name()))
	return dispatcher.Exec{Now: time.Now, Owner: string(owner[:16])}
}

// Again sends what an effect has sent, the way it was sent.
func (s services) Again(ctx context.Context, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error) {
	a, ok := s.adapters[c.Kind]
	if !ok {
		return operation.Response{}, fmt.Errorf("no adapter of kind %s in this program", c.Kind)
	}
	return dispatcher.Again(ctx, a, e, p, c, secret, deadline)
}

// secrets reads a secret at send time: see [home.Secret]. Why one that is there cannot be read is for the
// node's owner, not for the log.
func secrets(config string, log *slog.Logger) func(name string) (string, bool) {
	return func(name string) (string, bool) {
		v, err := home.Secret(filepath.Join(config, "secrets"), name)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			log.Warn("a secret cannot be read: what needs it is not sent", "secret", name, "error", err)
		}
		return v, err == nil
	}
}
