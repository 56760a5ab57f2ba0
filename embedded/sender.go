package embedded

import (
	"context"
	"crypto/rand"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"path/filepath"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/correction"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/natscall"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/internal/capacity"
	"github.com/effectd/effectd/embedded/internal/holdreason"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/reconciler"
)

// dispatchConsumer begins the name of each dispatcher's consumer.
const dispatchConsumer = "dispatch"

// sender sends admitted effects to their services, and queries the services for the outcomes. It
// implements [leadership.Dispatcher].
type sender struct {
	ledger     *leadership.Authority
	store      *store.Store
	capacity   *capacity.Meter
	secret     func(name string) (string, bool) // reads the secrets of operations
	logger     *slog.Logger
	effects    *dispatcher.Dispatcher
	reconciler *reconciler.Reconciler
	gate       *correction.Gate
	held       *holdreason.Annotator // explains why effects wait
	// closed once the effects claimed by this node's earlier incarnations have been marked as
	// unknown (invariant M5)
	enabled    chan struct{}
	enableOnce sync.Once
}

// newSender creates the dispatcher and the reconciler. No effects are sent until [sender.dispatch]
// is called.
func (n *Node) newSender(results *spool.Spool) (*sender, error) {
	d := n.dir
	key, err := d.Home.CredentialKey(d.Options.NKeyFile)
	if err != nil {
		return nil, err
	}
	secret := newSecretReader(d, func(name string) bool { return n.ledger.State().RenewsSecret(name) }, n.logger)
	secret = hideExpiredPrevious(secret, n.ledger.State)
	outside := newServiceAdapters(d, n.connections)
	budget := d.Options.ShutdownBudget
	if budget <= 0 {
		budget = time.Duration(d.Config.ShutdownBudget)
	}
	s := &sender{ledger: n.ledger, store: n.store, capacity: n.capacity, secret: secret, logger: n.logger, enabled: make(chan struct{})}
	s.gate = &correction.Gate{Ledger: n.ledger}
	s.effects = dispatcher.New(dispatcher.Config{
		Self: n.self, Now: time.Now, Entropy: rand.Reader, Secret: secret, CredentialKey: key, Payload: n.payloads.Open,
		Adapters: outside.adapters, Last: n.ledger.HasWriter, Held: s.claimsBlockedReason, ShutdownBudget: budget,
		ResultSealer: n.payloads.ResultSealer, KeepResponse: n.payloads.Responses().Keep,
		AwaitReady: s.gate.Await, Withholds: s.gate.Holds, ReadLog: n.store.Log.Read, Logger: n.logger, Tracer: tracer(d.Options),
	}, gatedLedger{n.ledger, s.gate}, n.store, results)
	s.reconciler = reconciler.New(reconciler.Config{
		WallClock: func() events.Instant { return n.dir.Options.Private.Clock().Wall },
		Self:      n.self, Now: time.Now, Secret: secret, CredentialKey: key, Payload: n.payloads.Open,
		ResultSealer: n.payloads.ResultSealer, ReferenceConcealer: n.payloads.ReferenceConcealer, KeepResponse: n.payloads.Responses().Keep,
		Asker: outside, Pacer: s.effects, HasRoomForRetry: n.ledger.HasRoomForRetry, Logger: n.logger, Tracer: tracer(d.Options),
	}, n.ledger, n.store)
	s.held = &holdreason.Annotator{Dispatcher: s.effects, State: n.store.NewestState, HasWriter: n.ledger.HasWriter, Conn: n.connections.Ledger,
		Subject: wire.NodeSubject(d.Home.LedgerID(), holdreason.Verb), Logger: n.logger, Fingerprint: s.currentFingerprint, Holds: s.effects.Holds,
		IsBlocked: func() bool { return s.isBlocked() || n.backups.awaitsGeneration() }, InvalidCertificate: s.describeInvalidCertificate}
	return s, nil
}

// isBlocked reports whether a fault keeps this node from sending any effect.
func (s *sender) isBlocked() bool {
	failure, _ := s.capacity.CheckStore()
	_, trustsClock := s.ledger.Now()
	return failure != "" || !trustsClock || s.ledger.Distrusted() != "" || s.store.Silence() > attentionTimeout
}

// describe adds the state of the dispatcher to a view that has the reason for held sends.
func (s *sender) describe(v *monitor.View) {
	v.Dispatching = v.Distrusted == "" && v.ClockTrusted && v.Held == "" && s.effects.Active()
	v.CountFailing, v.FailsAlone, v.ResubmissionCredential = s.held.CountFailing, s.held.FailsAlone, s.reconciler.Credential
}

// claimsBlockedReason returns why this node must not claim effects, or "". The leader's writer checks
// its clock itself.
func (s *sender) claimsBlockedReason() string {
	if !s.ledger.HasWriter() {
		if _, trusted := s.ledger.Now(); !trusted {
			return "this standby's clock has jumped"
		}
	}
	return s.capacity.ClaimsBlockedReason()
}

// currentFingerprint identifies a contract's secrets. It returns "" while one is missing.
func (s *sender) currentFingerprint(c *operation.Contract) events.Digest {
	if current := s.reconciler.CurrentCredential(c); current.Missing == "" {
		return current.SHA256
	}
	return ""
}

// Replay implements [leadership.Dispatcher].
func (s *sender) Replay(ctx context.Context) error { return s.effects.Replay(ctx) }

// Enable implements [leadership.Dispatcher].
func (s *sender) Enable() { s.enableOnce.Do(func() { close(s.enabled) }) }

// reconcile automatically queries services for the outcomes of unknown effects, if their operations
// enable automatic reconciliation.
func (s *sender) reconcile(ctx context.Context) {
	s.gate.Await(ctx) // an absence leads to another attempt of the old request
	if ctx.Err() == nil {
		s.reconciler.Run(ctx, time.Second/4)
	}
}

// adoptLeftovers runs on the leader of a shared log. It queues the effects that this node left to its
// predecessor, including those that it was still trying to help with. It also ends the claims of
// standbys that have restarted.
func (s *sender) adoptLeftovers(ctx context.Context) {
	s.effects.LookAfter(math.MaxInt64)
	for wait.For(ctx, wait.UntilTick(time.Second)) {
		_ = s.endOrphanedClaims(ctx) // Any failure is retried on the next iteration.
		s.effects.LookAfter(s.ledger.Instant().Add(-time.Second))
	}
}

// dispatch waits until [sender.Enable] has been called, and then runs `prepare` and the dispatcher
// (invariant M5).
func (s *sender) dispatch(ctx context.Context, prepare func(context.Context)) {
	select {
	case <-s.enabled:
	case <-ctx.Done():
		return
	}
	prepare(ctx)
	// The dispatcher begins with all admitted effects, so its consumer needs no earlier entry.
	deliveries := checkedDeliveries{s.store.Log.Follow(dispatchConsumer, s.ledger.State().Seq()+1), s.ledger}
	defer deliveries.Stop()
	if err := s.effects.Run(ctx, deliveries); err != nil {
		s.logger.Error("the dispatcher has stopped", "error", err)
	}
	s.flushSpool(ctx)
}

// flushSpool submits the results that the ledger could not accept, for example during a handover.
// They would otherwise wait for this node's next start, which may never come.
func (s *sender) flushSpool(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalWriteTimeout)
	defer cancel()
	for s.ledger.Distrusted() == "" {
		err := s.effects.Replay(ctx)
		if err == nil {
			return
		}
		if !wait.For(ctx, 100*time.Millisecond) {
			s.logger.Warn("results remain in the spool, and are recorded when this node starts again", "error", err)
			return
		}
	}
}

// checkedDeliveries reports damage to the ledger as an error. The dispatcher can pass on only its text.
type checkedDeliveries struct {
	eventlog.Deliveries
	ledger *leadership.Authority
}

// Next implements [eventlog.Deliveries].
func (d checkedDeliveries) Next(ctx context.Context) (events.Stored, error) {
	entry, err := d.Deliveries.Next(ctx)
	if errors.Is(err, eventlog.ErrUntrusted) {
		d.ledger.Fail(err)
	}
	return entry, err
}

// Recover implements [leadership.Dispatcher].
func (s *sender) Recover(ctx context.Context) bool {
	for ctx.Err() == nil {
		err := s.effects.Replay(ctx)
		if err == nil {
			err = s.endOrphanedClaims(ctx)
		}
		if err == nil {
			return true
		}
		if errors.Is(err, events.ErrNewer) {
			s.ledger.Fail(err)
			return false
		}
		s.logger.Warn("cannot yet record the results of effects that were sent before the restart; retrying", "error", err)
		wait.For(ctx, time.Second)
	}
	return false
}

// endOrphanedClaims ends the claims and reconciliation attempts that belong to processes that are
// known to have exited.
func (s *sender) endOrphanedClaims(ctx context.Context) error {
	for _, id := range s.ledger.State().Orphans() {
		if err := s.ledger.DoSystem(ctx, aggregate.Orphaned{EffectID: id}); err != nil {
			return err
		}
	}
	return nil
}

// serviceAdapters contains the adapter for each kind of effect.
type serviceAdapters struct {
	dispatcher.HTTP
	adapters map[string]dispatcher.Adapter
}

func newServiceAdapters(d *site.Directory, conns *site.Connections) serviceAdapters {
	out := serviceAdapters{HTTP: dispatcher.NewHTTP(time.Now)}
	out.adapters = map[string]dispatcher.Adapter{operation.KindHTTP: out.HTTP, operation.KindFile: dispatcher.File{Now: time.Now},
		operation.KindNATS: dispatcher.NATS{Now: time.Now, Connect: conns.Dispatch, Listener: &natscall.Listener{}},
		operation.KindExec: newExecAdapter(d)}
	tools := dispatcher.NewMCP(out.HTTP)
	d.OnRelease(func(context.Context) error { tools.Close(); return nil })
	out.adapters[operation.KindMCP] = tools
	maps.Copy(out.adapters, d.Options.Private.Adapters)
	return out
}

// newExecAdapter returns the adapter that runs programs. The adapter needs an owner ID that no
// other running process uses. The ID is derived from the data directory and the node name, because
// only one process can use that directory at a time.
func newExecAdapter(d *site.Directory) dispatcher.Exec {
	dir, err := filepath.Abs(d.Home.Dir())
	if err != nil {
		dir = d.Home.Dir() // the working directory no longer exists
	}
	owner := events.DigestBytes([]byte(dir + "\x00" + d.Name()))
	return dispatcher.Exec{Now: time.Now, Owner: string(owner[:16])}
}

// Again resends an effect's original request through the same adapter.
func (s serviceAdapters) Again(ctx context.Context, e *aggregate.Effect, p operation.Payload, c *operation.Contract, secret func(name string) (string, bool), deadline time.Time) (operation.Response, error) {
	a, ok := s.adapters[c.Kind]
	if !ok {
		return operation.Response{}, fmt.Errorf("this build does not include the %s adapter", c.Kind)
	}
	return dispatcher.Again(ctx, a, e, p, c, secret, deadline)
}

// waits returns what holds each admitted effect of a state. On a standby, it asks the leader once.
func (s *sender) waits(state *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	return s.held.Waits(context.Background(), state, now)
}

// resumeHolds is middleware that ends the holds of resources and tasks, which the log does not have.
func (s *sender) resumeHolds(next endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := next(ctx, r)
		var request wire.PauseRequest
		v, ok := reply.(*wire.PauseReply)
		if !ok || v == nil || json.Unmarshal(r.Body, &request) != nil {
			return reply, refusal
		}
		switch {
		case request.TaskID != "":
			v.Repeat = !s.effects.ResumeTask(r.Tenant, request.TaskID) && v.Repeat
		case request.Operation != "" && v.Repeat: // the dispatcher finds a logged resume by itself
			v.Repeat = !s.effects.ResumeResources(request.Operation)
		}
		return reply, refusal
	}
}
