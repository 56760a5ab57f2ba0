package worldsim

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/internal/webhook"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/reconciler"
)

// A node is one incarnation of the product, assembled from its real parts.
type node struct {
	w          *world
	self       events.Dispatcher
	gate       gate
	isStarting atomic.Bool // the driver itself is calling the dispatcher, so the gate is open
	ctx        context.Context
	cancel     context.CancelFunc
	running    sync.WaitGroup
	stoppedAt  time.Time // zero while it runs

	ledger    *ledger.Ledger
	endpoints *ledger.Endpoints            // for the queue
	direct    map[wire.Verb]endpoint.Serve // for requests that the driver makes itself
	gated     map[wire.Verb]endpoint.Serve // for requests that wait for the service
	webhooks  http.Handler

	waiting    int    // number of goroutines that are held at the gate
	unrecorded []fact // responses that the node has received, but may not have logged yet
}

// The periods of the node's timers. The odd nanoseconds keep them from ever firing together with
// another timer, which would leave their order to the scheduler.
const (
	sweepEvery     = time.Second + 1009
	reconcileEvery = time.Second + 100_003
)

// startNode starts a new incarnation on a state that contains the whole log. The `first` commands
// are decided before the dispatcher starts.
func (w *world) startNode(state *aggregate.State, first func()) {
	w.site.incarnations++
	n := &node{w: w, gate: gate{posted: make(chan struct{}, 1), closed: make(chan struct{})},
		self: events.Dispatcher{Node: w.site.name, Incarnation: incarnation(w.site.incarnations)}}
	w.node = n
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.ledger = ledger.New(ledger.Config{Writer: n.self.Incarnation, Entropy: w.entropy, Read: func() ledger.Reading {
		return ledger.Reading{Wall: w.wall(), Mono: time.Since(w.began)}
	}}, w.site.log, state)
	n.running.Go(func() { _ = n.ledger.Run(n.ctx) })
	first()

	gated, credentialKey := gatedLedger{n.ledger, n}, []byte("credential key")
	r := reconciler.New(reconciler.Config{Self: n.self, Now: w.now, Secret: w.site.secret, CredentialKey: credentialKey,
		WallClock: w.wall, Asker: n, Payload: w.site.Open, ReferenceConcealer: w.site.ReferenceConcealer}, gated, slowAnchor{n})
	n.endpoints = ledger.NewEndpoints(directLedger{n.ledger, w}, impatientWatcher{n}, r, w.site, n.self)
	n.direct = n.endpoints.Serve()
	gatedEndpoints := ledger.NewEndpoints(gated, nil, r, w.site, n.self)
	n.gated = gatedEndpoints.Serve()
	n.webhooks = webhook.New(webhook.Config{Ledger: gated, AttemptsWithKey: n.attemptsWithKey, Collected: n.collected,
		Payloads: w.site, Secret: w.site.secret, Now: w.now,
		Current: func(context.Context) (*aggregate.State, error) { return n.ledger.State(), nil },
		Observe: func(events.OperationName, webhook.Result) {}, Logger: slog.New(slog.DiscardHandler)})

	d := dispatcher.New(dispatcher.Config{Self: n.self, Now: w.now, Entropy: constantEntropy{}, Secret: w.site.secret,
		CredentialKey: credentialKey, Payload: n.loadPayload, ShutdownBudget: time.Millisecond, Held: n.awaitedConnection,
		Adapters: map[string]dispatcher.Adapter{operation.KindHTTP: n}}, gated, instantAnchor{}, must(spool.Open(w.site.disk, "spool", 512<<10)))
	maps.Copy(n.gated, gatedEndpoints.ServeCalls(laggingDispatcher{d}))
	n.isStarting.Store(true)
	if err := d.Replay(n.ctx); err != nil {
		w.t.Fatalf("replaying the spool: %v", err)
	}
	n.isStarting.Store(false)
	for _, id := range n.ledger.State().Orphans() {
		w.command(aggregate.Orphaned{EffectID: id})
	}
	deliveries := w.site.log.Follow(string(n.self.Incarnation), n.ledger.State().Seq()+1)
	n.running.Go(func() {
		defer deliveries.Stop()
		_ = d.Run(n.ctx, deliveries)
	})
	n.running.Go(func() { _ = n.ledger.Sweep(n.ctx, sweepEvery) })
	n.running.Go(func() { r.Run(n.ctx, reconcileEvery) })
	w.catchUp()
}

func incarnation(n int) events.Incarnation { return events.Incarnation(fmt.Sprintf("01K%023d", n)) }

// restartDelay is longer than a shutdown, whose exact duration depends on the scheduler.
const restartDelay = 300 * time.Millisecond

// stop ends the incarnation abruptly. Commands that are waiting at the gate are never decided.
func (n *node) stop() {
	n.stoppedAt = n.w.now()
	n.cancel()
	synctest.Wait()
	close(n.gate.closed)
	time.Sleep(restartDelay)
	n.running.Wait()
}

func (n *node) attemptsWithKey(key events.IdempotencyKey) ([]events.EffectID, error) {
	found, ok := n.w.site.firstEffects.Load(key)
	if !ok {
		return nil, nil
	}
	first, state := found.(*events.Event), n.ledger.State()
	c := state.Causal(first.Tenant, first.RunID, first.CausalID)
	owner := state.KeyOwner(c)
	isSuperseded := func(id events.EffectID) bool { return id != owner && state.HasSuperseded(state.CausalOf(owner), id) }
	return append([]events.EffectID{owner}, filter(state.ClaimedWithKey(c), isSuperseded)...), nil
}

func (n *node) collected(id events.EffectID) (*aggregate.Causal, error) {
	if c := n.ledger.State().CausalOf(id); c != nil && c.Collected {
		return c, nil
	}
	return nil, nil
}

// loadPayload is the dispatcher's first call for an effect. It waits at the gate, so that the
// effects take their slots in the spool in a reproducible order.
func (n *node) loadPayload(ctx context.Context, e *aggregate.Effect) (operation.Payload, error) {
	if !n.waitForTurn(ctx, "payload"+string(e.ID)) {
		return operation.Payload{}, sealed.ErrAway
	}
	return n.w.site.Open(ctx, e)
}

// A laggingDispatcher has not received every fourth entry when the writer decides the next.
type laggingDispatcher struct{ *dispatcher.Dispatcher }

func (d laggingDispatcher) CanGrantAfter(seq uint64) bool {
	return seq%4 != 0 && d.Dispatcher.CanGrantAfter(seq)
}

// constantEntropy makes the claims' nonces independent of the order in which they are drawn.
type constantEntropy struct{}

func (constantEntropy) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// instantAnchor lets a request leave at the moment of its claim.
type instantAnchor struct{}

func (instantAnchor) Mark(context.Context, uint64, events.Digest) error { return nil }

// slowAnchor lets the world change between the authorization of a resubmission and its departure.
type slowAnchor struct{ n *node }

func (a slowAnchor) Mark(ctx context.Context, seq uint64, _ events.Digest) error {
	if !a.n.waitForTurn(ctx, fmt.Sprint("anchor", seq)) {
		return context.Canceled
	}
	return nil
}

// command decides a command of the ledger or its owner, and reports whether it was accepted.
func (w *world) command(c aggregate.Command) bool {
	o, err := directLedger{w.node.ledger, w}.Do(context.Background(), events.SystemActor, c)
	if err != nil {
		w.t.Fatalf("%T: %v", c, err)
	}
	if o.Refusal != nil {
		w.tell("%T is refused: %v", c, o.Refusal)
	}
	return o.Refusal == nil
}

// request makes a request as p, and returns the reply.
func (w *world) request(p *person, verb wire.Verb, body any) (any, *wire.Error) {
	reply, refusal := w.node.direct[verb](context.Background(), w.newRequest(p, verb, body))
	w.noteReply(p, verb, refusal)
	return reply, refusal
}

// succeeds makes a request as p, and reports whether it was accepted.
func (w *world) succeeds(p *person, verb wire.Verb, body any) bool {
	_, refusal := w.request(p, verb, body)
	return refusal == nil
}

// requestInBackground makes a request that waits for the service.
func (w *world) requestInBackground(p *person, verb wire.Verb, body any) {
	w.requestAndThen(p, verb, body, func(any, *wire.Error) {})
}

// requestAndThen makes a request in the background. The driver passes the reply to `then`, unless the node stops.
func (w *world) requestAndThen(p *person, verb wire.Verb, body any, then func(any, *wire.Error)) {
	n, r, name := w.node, w.newRequest(p, verb, body), fmt.Sprint("request", w.nextMoment())
	n.running.Go(func() {
		reply, refusal := n.gated[verb](context.WithValue(n.ctx, callerKey{}, name), r)
		n.gate.post(name, func() {
			w.noteReply(p, verb, refusal)
			then(reply, refusal)
		})
	})
}

func (w *world) noteReply(p *person, verb wire.Verb, refusal *wire.Error) {
	if refusal != nil {
		w.tell("%s of %s is refused: %v", verb, p.name, refusal)
		w.count(refusedWith(verb, refusal.Code))
	}
}

// view returns the reply to effect.get, or nil if the effect has been collected.
func (w *world) view(e *effect) *wire.Effect {
	state := w.node.ledger.State()
	if record := state.Effect(e.id); record != nil {
		return state.View(record, events.InstantOf(w.now()))
	}
	return nil
}

// advice returns the advice for an effect, which may have been collected.
func (w *world) advice(e *effect) wire.Advice {
	if v := w.view(e); v != nil {
		return v.Advice
	}
	state := w.node.ledger.State()
	return state.CollectedView(state.CausalOf(e.id)).Advice
}

// isIn returns a filter for the effects that effect.list shows in the given state.
func (w *world) isIn(state wire.State) func(*effect) bool {
	return func(e *effect) bool {
		record := w.node.ledger.State().Effect(e.id)
		return record != nil && record.State == state
	}
}
