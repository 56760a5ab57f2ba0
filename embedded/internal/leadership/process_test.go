package leadership

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// requestSubject is the subject on which every process receives client requests. The body is the ID
// of a task to open, or is empty for a read. The reply is an error code, or is empty on success.
const requestSubject = "requests"

// A process is one incarnation of a node. It uses a real member, roster and writer, and starts and
// stops them in the same order as package embedded.
type process struct {
	self        Identity
	link        *link
	authority   *Authority
	member      *Member
	projection  projection
	loadTime    time.Duration // how long loading the configuration files takes
	distrust    error         // why the process does not trust the log from its start
	clockError  atomic.Int64  // how far the wall clock is ahead
	promotions  atomic.Int64  // the takeovers that the process has completed as a standby
	beforeReply func()        // if set, runs before each reply to a client

	cancel   context.CancelFunc
	resign   context.CancelFunc
	resigned chan struct{}
	running  sync.WaitGroup
}

// start starts the process, and blocks until it is serving requests.
func (p *process) start(base *aggregate.State, readClock func() ledger.Reading, timers Timers) error {
	ctx, cancel := context.WithCancel(context.Background())
	leading, resign := context.WithCancel(ctx)
	p.cancel, p.resign, p.resigned = cancel, resign, make(chan struct{})
	reader := ledger.New(ledger.Config{Read: readClock}, p.link, base.Branch())
	if err := reader.CatchUp(ctx); err != nil {
		return err
	}
	p.projection = projection{peer.NewRemote(peer.Config{}, nil, p.link, reader.State()), new(atomic.Pointer[aggregate.State])}
	p.authority = NewAuthority(readClock, nil)
	p.member = New(ctx, Config{
		Self: p.self, Peers: p.link, Log: p.link, Clock: p.link, Projection: p.projection, Timers: timers,
		Writer: ledger.Config{Entropy: rand.Reader}, Opener: p, Rules: p, Dispatcher: p,
		IsLastChoice:  func(i events.Incarnation) bool { return strings.HasPrefix(string(i), "keyless") },
		OnTakeOver:    func(context.Context) { p.promotions.Add(1) },
		FlushRequests: func(time.Duration) error { p.link.flush(requestSubject); return nil },
	}, p.authority, p.distrust)
	if err := p.member.Start(ctx); err != nil {
		return err
	}
	p.running.Go(func() { _ = p.projection.Run(ctx) }) // Run fails when the link is closed
	if err := p.member.Listen(ctx); err != nil {
		return err
	}
	p.running.Go(func() { p.member.Heartbeats(ctx) })
	router := p.member.Router(func(verb wire.Verb) bool { return verb == wire.TaskGet })
	if _, err := p.link.Subscribe(requestSubject, func(request *nats.Msg) { p.handleRequest(router, request) }); err != nil {
		return err
	}
	p.member.Join()
	go func() {
		defer close(p.resigned)
		p.member.Run(leading, []func(context.Context){p.recordStandbys})
	}()
	return nil
}

// stop stops the process gracefully.
func (p *process) stop() { p.stopAfter(0) }

// drain lets the process finish work that takes the given time.
func (p *process) drain(work time.Duration) {
	finished := make(chan struct{})
	p.member.Drain(context.Background(), func() { time.AfterFunc(work, func() { close(finished) }) }, finished)
}

// stopAfter stops the process once it has finished work that takes the given time.
func (p *process) stopAfter(work time.Duration) {
	p.drain(work)
	p.resign()
	<-p.resigned
	p.member.Leave()
	p.kill()
}

// kill stops the process without letting it send or append anything.
func (p *process) kill() {
	p.link.close()
	p.cancel()
	<-p.resigned
	p.member.Stop()
	p.running.Wait()
}

func (p *process) handleRequest(router endpoint.Shared, request *nats.Msg) {
	verb := wire.TaskOpen
	if len(request.Data) == 0 {
		verb = wire.TaskGet
	}
	router.Hear(request.Reply, verb, func(refusal *wire.Error) {
		go func() {
			var code wire.Code
			if refusal != nil {
				code = refusal.Code
			} else if verb == wire.TaskOpen {
				code = p.openTask(events.TaskID(request.Data))
			}
			if p.beforeReply != nil {
				p.beforeReply()
			}
			// Publishing fails after the process has been killed.
			_ = p.link.PublishMsg(&nats.Msg{Subject: request.Reply, Data: []byte(code)})
			router.Answered(request.Reply)
		}()
	})
}

func (p *process) openTask(id events.TaskID) wire.Code {
	command := rehearsal.Empty().OpenTask(rehearsal.Operator, id, "", events.Amounts{"wires": 1}, rehearsal.Producer)
	err := AsError(p.authority.Do(context.Background(), rehearsal.Operator.Actor(), command))
	var refusal *wire.Error
	if !errors.As(err, &refusal) {
		return ""
	}
	if refusal.Code == wire.LedgerUnavailable { // Another node may have committed the command.
		return wire.CommitUnknown
	}
	return refusal.Code
}

// recordStandbys handles requests from standbys to be recorded in the log. It stands in for
// [peer.Serve], which requires a real NATS connection.
func (p *process) recordStandbys(ctx context.Context) {
	writer := p.authority.Writer()
	unsubscribe, err := p.link.Subscribe(wire.NodeSubject(p.self.LedgerID, wire.NodeEnter), func(msg *nats.Msg) {
		r, _ := wire.Decode[wire.EnterRequest](msg.Data)
		o, err := writer.Do(ctx, events.SystemActor, aggregate.EnterStandby{Node: r.Dispatcher.Node, Incarnation: r.Dispatcher.Incarnation, Program: r.Program})
		if err == nil {
			reply := wire.DecisionReply{Seq: o.State.Seq(), SHA256: o.State.Head().SHA256, At: o.At, Refusal: o.Refusal}
			// Publishing fails after the process has been killed.
			_ = p.link.PublishMsg(&nats.Msg{Subject: msg.Reply, Data: events.CanonicalOf(reply)})
		}
	})
	if err == nil {
		<-ctx.Done()
		unsubscribe()
	}
}

func (p *process) Open(ctx context.Context, writer *ledger.Ledger, _ aggregate.OpenLedger) error {
	return AsError(writer.Do(ctx, events.SystemActor, aggregate.OpenLedger{LedgerID: p.self.LedgerID, Writer: p.self.Incarnation,
		Node: p.self.Node, Program: p.self.Program, Fingerprint: rehearsal.Fingerprint}))
}

func (p *process) LoadAtStart(ctx context.Context) error { p.link.Sleep(ctx, p.loadTime); return nil }
func (p *process) LoadLate(context.Context)              {}
func (p *process) Replay(context.Context) error          { return nil }
func (p *process) Recover(context.Context) bool          { return true }
func (p *process) Enable()                               {}

// projection is an in-memory implementation of [Projection].
type projection struct {
	*peer.Remote
	stuckAt *atomic.Pointer[aggregate.State] // if set, the projection shows no later state
}

func (p projection) State() *aggregate.State { return cmp.Or(p.stuckAt.Load(), p.Remote.State()) }

func (projection) Snapshot() aggregate.Snapshot { return nil }

// AwaitPosition polls only while the projection is stuck, because polling would be most of a simulation's work.
func (p projection) AwaitPosition(ctx context.Context, at events.Position) error {
	for advanced := p.Advanced(); p.Remote.State().Seq() < at.Seq; advanced = p.Advanced() {
		select {
		case <-advanced:
			wait.For(ctx, time.Millisecond) // a projection lags behind the log
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	wait.Until(ctx, time.Hour, time.Millisecond, func() bool { return p.State().Seq() >= at.Seq })
	return ctx.Err()
}
