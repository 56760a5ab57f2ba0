package worldsim

import (
	"context"
	"crypto/rand"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/dispatcher"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/holdreason"
	nodesite "github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/reconciler"
)

// A shopNode is one incarnation of a node of a [shop]. A standby runs only its dispatcher.
type shopNode struct {
	self       events.Dispatcher
	dispatcher *dispatcher.Dispatcher
	held       *holdreason.Annotator
	isLeader   atomic.Bool

	// A clean stop ends the sending before the writing.
	sending, writing goroutines
}

type goroutines struct {
	sync.WaitGroup
	ctx    context.Context
	cancel context.CancelFunc
}

// leadingLedger is the writer of the node that leads, to which a standby forwards its commands.
type leadingLedger struct{ atomic.Pointer[ledger.Ledger] }

func (l *leadingLedger) State() *aggregate.State     { return l.Load().State() }
func (l *leadingLedger) Distrust(reason string)      { l.Load().Distrust(reason) }
func (l *leadingLedger) Adopted() <-chan struct{}    { return l.Load().Adopted() }
func (l *leadingLedger) Now() (events.Instant, bool) { return l.Load().Now() }

func (l *leadingLedger) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	return l.Load().Do(ctx, who, c)
}

var shopCredentialKey = []byte("credential key")

func (s *shop) newNode(name string) *shopNode {
	s.site.incarnations++
	n := &shopNode{self: events.Dispatcher{Node: name, Incarnation: incarnation(s.site.incarnations)}}
	for _, g := range []*goroutines{&n.sending, &n.writing} {
		g.ctx, g.cancel = context.WithCancel(s.t.Context())
		s.t.Cleanup(g.Wait)
	}
	budget := time.Millisecond
	if s.settings.stopsCleanly {
		budget = 2 * serviceTimeout
	}
	n.dispatcher = dispatcher.New(dispatcher.Config{Self: n.self, Now: s.clock, Entropy: rand.Reader, Secret: s.site.secret,
		CredentialKey: shopCredentialKey, ShutdownBudget: budget, Last: n.isLeader.Load, ReadLog: s.site.log.Read,
		Adapters: map[string]dispatcher.Adapter{operation.KindNATS: s.adapter, operation.KindHTTP: renderedAsHTTP{s.adapter}}},
		&s.ledger, instantAnchor{}, must(spool.Open(s.site.disk, "spool-"+name, 2<<20)))
	n.held = &holdreason.Annotator{Dispatcher: n.dispatcher, Holds: n.dispatcher.Holds, State: s.ledger.State,
		HasWriter: n.isLeader.Load}
	return n
}

func (n *shopNode) waits(s *aggregate.State, now events.Instant) func(*aggregate.Effect) aggregate.Wait {
	return n.held.Waits(context.Background(), s, now)
}

func (n *shopNode) listHolds(ctx context.Context, name events.OperationName) (*attention.HoldPage, error) {
	return n.held.List(ctx, holdreason.HoldQuery{Caller: rehearsal.Operator, Operation: name})
}

func (s *shop) startDispatcher(n *shopNode) {
	deliveries := s.site.log.Follow(string(n.self.Incarnation), s.ledger.State().Seq()+1)
	n.sending.Go(func() {
		defer deliveries.Stop()
		_ = n.dispatcher.Run(n.sending.ctx, deliveries)
	})
}

// startLeader lets a new node or a standby lead. The previous leader must have stopped.
func (s *shop) startLeader(n *shopNode) {
	ctx, state := n.writing.ctx, aggregate.New()
	if s.leader != nil {
		state = s.ledger.State().Branch()
	}
	l := ledger.New(ledger.Config{Writer: n.self.Incarnation, Entropy: rand.Reader, Read: func() ledger.Reading {
		return ledger.Reading{Wall: s.now(), Mono: s.clock().Sub(epoch)}
	}}, s.site.log, state)
	s.ledger.Store(l)
	s.leader = n
	n.writing.Go(func() { _ = l.Run(ctx) })
	s.command(aggregate.OpenLedger{LedgerID: rehearsal.LedgerID, Writer: n.self.Incarnation, Node: n.self.Node, Program: "worldsim",
		Limits: shopConfig().LedgerLimits(), Fingerprint: rehearsal.Fingerprint})
	n.isLeader.Store(true)
	for _, id := range l.State().Orphans() {
		s.command(aggregate.Orphaned{EffectID: id})
	}
	n.writing.Go(func() { _ = l.Sweep(ctx, sweepEvery) })
	if n.dispatcher.Active() {
		n.dispatcher.LookAfter(math.MaxInt64)
	} else {
		s.startDispatcher(n)
	}

	r := reconciler.New(reconciler.Config{Self: n.self, Now: time.Now, Secret: s.site.secret, CredentialKey: shopCredentialKey}, l, instantAnchor{})
	endpoints := ledger.NewEndpoints(l, impatientWatcher{&node{ledger: l}}, r, s.site, n.self)
	s.verbs = endpoints.Serve()
	streams, quiet := nodesite.IntakeConfig(shopConfig(), 1), slog.New(slog.DiscardHandler)
	streams.Listener = s.js.Conn()
	if err := intake.Create(ctx, s.js, streams); err != nil {
		s.t.Fatalf("creating the queue: %v", err)
	}
	s.denials = intake.NewDenials(ctx, s.js, streams, s.now, quiet)
	queue := intake.New(ctx, s.js, streams, notingEndpoints{endpoints, s}, s.denials, quiet)
	s.intake = queue
	n.writing.Go(func() { queue.Run(ctx) })
}

// stopLeader stops the leader as the settings say. After a crash, the results of its sends are lost.
func (s *shop) stopLeader() {
	synctest.Wait()
	n := s.leader
	n.sending.cancel()
	if s.settings.stopsCleanly {
		n.sending.Wait()
	}
	n.writing.cancel()
	n.sending.Wait()
	n.writing.Wait()
}
