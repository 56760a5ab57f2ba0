package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/oklog/ulid/v2"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/notify"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/feed"
)

// Version of the program: a semantic version.
const Version = "0.3.0"

// Program names the program in the log.
const Program = "effectd/" + Version

// Node is one running node. It connects its parts, and starts and stops them in order; each of them
// owns its state.
type Node struct {
	self        *self       // this node on the log, and who decides there
	capacity    *capacity   // what disk and log still take
	files       *ownerFiles // users, policy, operations and limits, and their way into the log
	leadership  *leadership // follow, take over, lead, step down
	sending     *sending    // what was admitted
	requests    *requests   // what users ask
	queue       *queue      // what they have left in a stream
	checkpoints *checkpoints
	feed        *feed.Feed
	backup      *backup // nil: none is kept
	queries     *projector.Queries
	answers     answers
	notifier    *notify.Notifier // nil: nobody is to be told anything
	web         []*web.Server

	resign   context.CancelFunc // ends what only a leader does
	resigned chan struct{}      // closed when that has ended
	stopping context.CancelFunc // ends the dispatcher and what follows the log
	group    errgroup.Group
	done     chan struct{}
	err      error // why the node ended by itself; valid after done
}

// Start runs a node until [Node.Stop]. A log that cannot be trusted is an error
// only if nothing at all can be read; else the node serves reads and says why.
func Start(ctx context.Context, opts Options) (*Node, error) {
	d, err := openDirectory(opts.withDefaults())
	if errors.Is(err, home.ErrNotLedger) {
		return nil, fmt.Errorf("%w: run effectd init --data %s", err, opts.Data)
	}
	if err != nil {
		return nil, err
	}
	n, err := connectParts(ctx, d)
	if err == nil {
		err = n.run(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, d.release(ctx))
	}
	return n, nil
}

func newID() string { return ulid.MustNew(ulid.Now(), rand.Reader).String() }

// connectParts opens everything that a node has, and lets nothing run yet. Releasing the directory
// closes it all.
func connectParts(ctx context.Context, d *directory) (*Node, error) {
	n := &Node{done: make(chan struct{}), resigned: make(chan struct{})}
	s, err := reach(ctx, d, monitor.New(n.view))
	if err != nil {
		return nil, err
	}
	n.self = s
	results, err := spool.Open(vfs.Default, d.home.SpoolDir(), int64(d.config.SpoolBytes))
	if err != nil {
		return nil, err
	}
	d.onRelease(func(context.Context) error { return results.Close() })
	s.programs().EndLeft()

	js, err := jetstream.New(s.connections.ledger)
	if err != nil {
		return nil, err
	}
	replicas := s.connections.replicas(d.config)
	n.checkpoints = openCheckpoints(js, s)
	denials := intake.NewDenials(ctx, js, intakeConfig(d.bounds(), replicas), s.ledger.instant, d.opts.Logger)
	payloads := sealed.New(js, sealedConfig(d.bounds(), replicas), func() (*sealed.Key, error) { return payloadKey(d.home) }, d.opts.Logger)
	distrust, err := s.open(ctx, js, replicas)
	if err != nil {
		return nil, err
	}
	n.capacity = &capacity{store: s.store, payloads: payloads, spool: results}
	if distrust == nil {
		n.capacity.growLog(ctx, int64(d.config.Limits.LogBytes))
		if err = s.setBack(); err != nil {
			return nil, err
		}
		if s.shared() {
			if err = d.home.NoteElsewhere(); err != nil {
				return nil, err
			}
		}
		distrust = s.unconfirmed()
		d.waits = distrust != nil
	}

	n.files = &ownerFiles{self: s, capacity: n.capacity, denials: denials}
	if n.sending, err = newSending(s, n.capacity, results); err != nil {
		return nil, err
	}
	n.leadership = newLeadership(ctx, n.files, n.sending, distrust)
	if err = n.files.letInKnown(); err != nil {
		return nil, err
	}
	traces := &feed.Traces{Asked: s.askedFrom}
	if n.feed, err = newFeed(s.store, traces, n.files.feedOpened); err != nil {
		return nil, err
	}
	commands := ledger.NewEndpoints(s.ledger, s.projection, n.sending.reconciler, payloads, s.dispatcher())
	n.queue = &queue{store: s.store, denials: denials, intake: intake.New(ctx, js, intakeConfig(d.bounds(), replicas), commands, denials, d.opts.Logger)}
	n.files.intake = n.queue.intake
	n.notifier = n.newNotifier(js)
	if off := n.queue.intake.Off(); off != "" {
		d.opts.Logger.Warn("no requests are taken from a queue", "reason", off)
	}

	n.requests = &requests{ledger: s.ledger, taken: s.taken.Load, traces: traces, tracer: d.opts.tracer(), denials: denials.Noting, refused: s.monitor.Refused, log: d.opts.Logger}
	n.queries = projector.NewQueries(s.projection, s.reader(), n)
	n.answers = answers{reads: n.queries.Serve(), commands: commands.Serve(), upgrade: s.upgrade,
		proofs: map[wire.Verb]endpoint.Serve{wire.ProofInclusion: n.checkpoints.proveInclusion(n.queries), wire.ProofConsistency: n.checkpoints.proveConsistency}}
	n.answers.reads[wire.DenialsRead], n.answers.reads[wire.LedgerUsage] = n.fresh(n.queue.denialList), n.fresh(n.capacity.usage)
	return n, nil
}

// fresh has a read wait for what was acknowledged, as those of the projection do.
func (n *Node) fresh(read endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if refusal := n.queries.Fresh(ctx); refusal != nil {
			return nil, refusal
		}
		return read(ctx, r)
	}
}

// reach connects a directory that is in its place with its NATS server. It refuses to begin beside
// another process that runs as the same node.
func reach(ctx context.Context, d *directory, m *monitor.Monitor) (*self, error) {
	if err := d.arrive(); err != nil {
		return nil, err
	}
	conns, err := connect(ctx, d.opts, d.home, d.config)
	if err != nil {
		return nil, err
	}
	d.onRelease(conns.close)
	if err = conns.takes(leastPayload); err != nil {
		return nil, err
	}
	if err = conns.takes(natsserver.MaxPayload); err != nil {
		d.opts.Logger.Warn("a table of many users cannot be loaded", "error", err)
	}
	a := &authority{spans: decisionsFor(d.opts)}
	if !d.opts.NoMetrics {
		a.took = m.Admitted
	}
	s := newSelf(&store{directory: d, connections: conns, ledger: a, monitor: m})
	if s.shared() && s.findsLeader(ctx) {
		if s.twin.Load() {
			return nil, ErrTwin
		}
		if err := d.leaderKnows(); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// run starts everything that lives until Stop.
func (n *Node) run(ctx context.Context) error {
	ctx, n.stopping = context.WithCancel(context.WithoutCancel(ctx))
	leading, resign := context.WithCancel(ctx)
	n.resign = resign
	dispatching := make(chan struct{})
	n.leadership.decide()
	go func() {
		<-ctx.Done()
		<-n.resigned
		<-dispatching // M6
		n.leadership.deciding.stop()
		n.err = n.group.Wait()
		n.self.markEnd(ctx) // M7
		n.checkpoints.lastHead(ctx)
		close(n.done)
	}()
	err := n.begin(ctx)
	if err == nil && n.self.ledger.Distrusted() == "" {
		go func() { defer close(dispatching); n.sending.dispatch(ctx) }()
		go func() { defer close(n.resigned); n.leadership.takePart(leading, n.duties()) }()
	} else {
		close(dispatching)
		close(n.resigned)
	}
	if err == nil {
		err = n.files.announceAtStart()
	}
	if err != nil {
		n.stopping()
		<-n.done
	}
	return err
}

// begin takes the ledger over, if it can be trusted, and serves.
func (n *Node) begin(ctx context.Context) error {
	ledger := n.self.ledger
	if ledger.Distrusted() == "" && ledger.writes() {
		if err := n.leadership.takeOver(ctx); err != nil {
			return err
		}
	}
	if ledger.Distrusted() == "" {
		n.follow(ctx)
	}
	if err := n.serve(ctx); err != nil {
		return err
	}
	if ledger.Distrusted() == "" && !ledger.writes() {
		proposed := make(chan struct{})
		n.group.Go(func() error { defer close(proposed); n.files.proposeFromStandby(ctx); return nil })
		select {
		case <-proposed:
		case <-time.After(5 * time.Second): // then it goes on while this node serves
		}
	}
	return nil
}

// follow keeps up with the log all that is made from it.
func (n *Node) follow(ctx context.Context) {
	n.capacity.measureOnce(ctx)
	places := n.capacity.places()
	for _, work := range []func(context.Context){n.self.foldLog, n.self.keepAnchor, n.self.watch, n.self.scrub, n.checkpoints.keepHeads,
		func(ctx context.Context) { n.capacity.measure(ctx, places) },
		func(ctx context.Context) { n.capacity.measureBeside(ctx, n.checkpoints.js) }} {
		n.group.Go(func() error { work(ctx); return nil })
	}
	if n.self.config.Backup != "" {
		n.backup = &backup{store: n.self.store, js: n.checkpoints.js}
		n.group.Go(func() error { n.backup.run(ctx); return nil })
	}
}

// serve answers requests.
func (n *Node) serve(ctx context.Context) error {
	n.group.Go(func() error { n.queue.denials.Run(ctx); return nil })
	var several endpoint.Shared
	if n.self.shared() {
		if err := n.leadership.hearOthers(ctx); err != nil {
			return err
		}
		n.group.Go(func() error { n.leadership.lookAround(ctx); return nil })
		several = shares{n.leadership, n.answers.reads}
	}
	if err := n.requests.serve(ctx, n.self.connections.answer, n.answers, several); err != nil {
		return err
	}
	n.self.roster.Join()
	if err := n.serveWeb(); err != nil {
		return err
	}
	if n.notifier != nil {
		n.group.Go(func() error { n.notifier.Conditions(ctx); return nil })
	}
	return nil
}

// duties are what the other parts do while this node leads, each until its context ends.
func (n *Node) duties() []func(context.Context) {
	all := []func(context.Context){n.sending.reconcile, n.queue.take, n.capacity.tidyPayloads}
	if !n.self.opts.NoFeed {
		all = append(all, n.feed.Run)
	}
	if n.notifier != nil {
		all = append(all, n.notifier.Effects)
	}
	if n.self.shared() {
		all = append(all, n.serveStandbys)
	}
	return all
}

// Stop ends the node: the intake, then what is being dispatched, then the writer
// (M6). If it leads another node takes over first. It returns when everything is on disk,
// or when ctx ends.
func (n *Node) Stop(ctx context.Context) error {
	n.leadership.handOverToAny(ctx)
	n.resign()
	<-n.resigned
	n.leadership.leave()
	err := n.requests.stop()
	n.stopping()
	select {
	case <-n.done:
		err = errors.Join(err, n.err)
	case <-ctx.Done():
		err = errors.Join(err, context.Cause(ctx))
	}
	return errors.Join(err, n.self.release(ctx))
}

// Done is closed when the node has ended.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err is why the node ended by itself; nil after a stop. Valid once Done is closed.
func (n *Node) Err() error { return n.err }

// Reload proposes changed users, operations and policy to the log, loads the certificate,
// and leaves word of it in node.json. Whoever leads decides: a standby stays one.
// An error is about all of them: nothing was loaded, or what the ledger could not take is
// loaded by the next reload.
func (n *Node) Reload(ctx context.Context) error {
	if !n.self.waits {
		n.checkpoints.renewKeys()
		n.capacity.payloads.Renew()
		return n.files.loadAgain(ctx)
	}
	if err := n.self.unsettled(); err != nil {
		return err
	}
	n.group.Go(func() error { return ErrConfirmed }) // whoever started this node starts it anew
	n.resign()
	n.stopping()
	return nil
}

// TakeOver makes this node the leader. Who leads hands over; who does not answer is
// succeeded all the same.
func (n *Node) TakeOver(ctx context.Context) error { return n.leadership.TakeOver(ctx) }
