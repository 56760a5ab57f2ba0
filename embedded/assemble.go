package embedded

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/api"
	"github.com/effectd/effectd/embedded/internal/archiver"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/capacity"
	"github.com/effectd/effectd/embedded/internal/checkpointer"
	"github.com/effectd/effectd/embedded/internal/keys"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/listener"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/notify"
	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/embedded/internal/queue"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/internal/webhook"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/feed"
)

// assembleNode creates and wires up a node's components without starting them. The components are
// closed when the data directory d is released.
func assembleNode(ctx context.Context, d *site.Directory) (*Node, error) {
	n := &Node{dir: d, logger: d.Options.Logger, life: &lifetime{}}
	n.self = events.Dispatcher{Node: d.Name(), Incarnation: events.Incarnation(site.NewID())}
	n.monitor = monitor.New(func() monitor.View { return n.health.snapshot() })
	growth := loadEnds(d, &n.monitor.Credentials)
	n.ledger = leadership.NewAuthority(d.Options.Private.Clock, newDecisionObserver(d.Options, n.monitor))
	if err := n.connect(ctx); err != nil {
		return nil, err
	}
	results, err := spool.Open(vfs.Default, d.Home.SpoolDir(), int64(d.Config.SpoolBytes))
	if err != nil {
		return nil, err
	}
	d.OnRelease(func(context.Context) error { return results.Close() })
	newExecAdapter(d).EndLeft()

	bounds, replicas := d.StreamLimits(), n.connections.Replicas(d.Config)
	denials := intake.NewDenials(ctx, n.connections.JS, site.IntakeConfig(bounds, replicas), n.ledger.Instant, n.logger)
	n.keyring = &keys.Keeper{Dir: d, Problems: &n.monitor.Problems, State: func() *aggregate.State { return n.store.Projection.State() },
		UseNewKeys: func() { n.checkpoints.ReloadKeys(); n.payloads.Renew() },
		MayWrite:   func() bool { b := n.backups.current; return b != nil && b.IsWriter() }}
	n.keyring.Open()
	payloads := site.SealedStoreConfig(bounds, replicas)
	if own := n.connections.Server; own != nil {
		payloads.Embedded = own
	}
	n.payloads = sealed.New(n.connections.JS, payloads, n.keyring.LoadPayloadKey, n.logger)
	if err := safeguard.ReplaceLostAnchor(ctx, d, n.connections, n.connections.JS); err != nil {
		return nil, err
	}
	if n.store, err = store.Open(ctx, d, n.connections, n.connections.JS, n.ledger, n.monitor); err != nil {
		return nil, err
	}
	n.keys = keys.NewFollower(d, n.connections, n.connections.JS, n.self.Incarnation, n.store.Projection, &n.monitor.Problems)
	if n.store.IsConsistent() {
		n.keys.Fetch(ctx)
	}
	n.listeners = &listener.Set{Dir: d, Connections: n.connections, Monitor: n.monitor, State: n.store.Projection.State}
	n.announcer = &announcer{dir: d, connections: n.connections, ledger: n.ledger, keyring: n.keyring, listeners: n.listeners}
	n.marks, err = safeguard.NewGuard(safeguard.Config{Dir: d, Node: n.self.Node, Connections: n.connections,
		Ledger: n.ledger, Problems: &n.monitor.Problems, Publish: n.announcer.publishVerdict, Store: n.store.Guarded()})
	if err != nil {
		return nil, err
	}
	n.backups = &backups{dir: d, js: n.connections.JS, ledger: n.ledger, marks: n.marks, keyring: n.keyring, problems: &n.monitor.Problems, life: n.life}
	distrust, err := n.marks.JudgeAtStart(ctx)
	if err != nil {
		return nil, err
	}
	log, projection := n.store.Log, n.store.Projection
	n.capacity = &capacity.Meter{Home: d.Home, Config: d.Config, NoFeed: d.Options.NoFeed, Logger: n.logger, Server: n.connections.Server,
		Ledger: n.ledger, Store: n.store, Payloads: n.payloads, Spool: results, Monitor: n.monitor}
	n.checkpoints = &checkpointer.Checkpointer{Home: d.Home, Settings: d.Config, Logger: n.logger, Incarnation: n.self.Incarnation,
		Ledger: n.ledger, Log: log, Projection: projection, Mark: n.store.Mark, JetStream: n.connections.JS, WithheldKeys: n.keyring.WithheldKeys}
	n.checkpoints.Open(d, replicas)
	if n.marks.IsIntact() {
		n.keys.Report(func() {}, func() {}) // the keys are loaded after the fetch
		n.capacity.GrowLog(ctx, int64(d.Config.Limits.LogBytes))
	}
	n.incarnation = &incarnation{olderNodes: n.listOlderNodes, self: n.self, home: d.Home, config: d.Config, log: log, describe: n.connections.DescribeStore, ledger: n.ledger, marks: n.marks,
		logger: n.logger}
	n.queue = &queue.Queue{Dir: d, Connections: n.connections, Ledger: n.ledger, Store: n.store, Monitor: n.monitor, Denials: denials}
	consumers := provision.Load(d.Home.Dir(), n.logger)
	n.rules = n.newRuleSyncer(consumers)
	if n.sending, err = n.newSender(results); err != nil {
		return nil, err
	}
	if n.connections.IsShared() {
		n.peers = &peerHealth{conn: n.connections.Ledger, subject: wire.NodeSubject(d.Home.LedgerID(), site.VerbHealth),
			self: n.self.Incarnation, own: func() nodeReport { return n.health.report() }, credentials: &n.monitor.Credentials, now: n.ledger.Instant, sightings: loadSightings(d.Home.Dir()),
			reports: map[events.Incarnation]nodeReport{}}
	}
	n.backups.peers, n.backups.isSending = n.peers, n.sending.effects.Active
	n.member = n.newMember(ctx, distrust)
	n.announcer.waits = n.marks.Place().NeedsConfirmation()
	if err = errors.Join(d.Home.RememberConfigDir(d.Options.Watch), n.rules.AuthorizeUnchanged()); err != nil {
		return nil, err
	}
	if n.feed, err = n.newFeed(); err != nil {
		return nil, err
	}
	commands := ledger.NewEndpoints(n.ledger, projection, n.sending.reconciler, n.payloads, n.self)
	n.queue.Open(ctx, site.IntakeConfig(bounds, replicas), commands)
	n.archiver = n.newArchiver()
	attention := &attentionFinder{dir: d, conn: n.connections.Ledger, ledger: n.ledger, store: n.store, capacity: n.capacity, queue: n.queue,
		sending: n.sending, backups: n.backups, peers: n.peers}
	n.health = n.newHealth(attention, consumers, growth)
	n.notifier = n.newNotifier(consumers)
	n.queries = projector.NewQueries(projection, n.store.Reader(), n.standing())
	n.queries.FollowDenials(n.queue.DenialSource())
	n.api = api.New(api.Config{Self: n.self.Incarnation, Dir: d, Connections: n.connections, Ledger: n.ledger, Store: n.store,
		Queries: n.queries, Queue: n.queue, Rules: n.rules, Monitor: n.monitor, Tracer: tracer(d.Options),
		HasStoppedWork: n.life.hasStoppedWork, AwaitsBackup: n.backups.awaitsGeneration, ConsoleHealth: n.health.describeForConsole})
	n.assistant = n.newAssistant(commands.Serve()[wire.TaskOpen])
	n.api.Handle(n.newHandlers(commands, attention))
	n.connectListeners()
	return n, nil
}

// checkSettings refuses settings with which the node must not start.
func (n *Node) checkSettings(c home.Config) error {
	return errors.Join(n.dir.Options.RootKeys.CheckBackup(c.Backup), n.dir.Home.CheckRetention())
}

// connect starts the embedded NATS server or connects to an external one. It fails if the ledger
// has been moved out of this directory, or if another process with the same node name is currently
// the leader.
func (n *Node) connect(ctx context.Context) (err error) {
	d := n.dir
	if d.Options, err = site.WithRootKeys(d.Options); err != nil {
		return err
	}
	if err = errors.Join(trust.CheckLocation(d), listener.CheckAPIAddress(d), offline.CheckNotMigrating(d), n.checkSettings(d.Config)); err != nil {
		return err
	}
	if n.connections, err = site.Connect(ctx, d.Options, d.Home, d.Config); err != nil {
		return err
	}
	d.OnRelease(n.connections.Close)
	n.connections.WatchServers(ctx)
	if err = n.connections.CheckMaxPayload(site.MinMaxPayload); err != nil {
		return err
	}
	if err = site.CheckCompression(n.connections.Ledger, site.StoreCompression(d.Config.Compression)); err != nil {
		return err
	}
	if err = n.connections.CheckMaxPayload(natsserver.MaxPayload); err != nil {
		n.logger.Warn("the NATS server's max_payload is too small for a ledger with many users", "error", err)
	}
	if !n.connections.IsShared() {
		return nil
	}
	if err := trust.FollowRestoration(ctx, d, n.connections.JS); err != nil {
		return err
	}
	if err := n.checkSettings(d.Config); err != nil { // the ledger may have taken its original's backup
		return err
	}
	found, err := leadership.HasLeader(ctx, leadership.NATS(n.connections.Ledger), n.identity(), n.timers())
	if err != nil || !found {
		return err
	}
	return trust.DiscardLossConfirmation(d)
}

func (n *Node) identity() leadership.Identity {
	return leadership.Identity{LedgerID: n.dir.Home.LedgerID(), Node: n.self.Node, Incarnation: n.self.Incarnation, Program: site.Program}
}

func (n *Node) timers() leadership.Timers {
	return leadership.Timers{LeaderTimeout: time.Duration(n.dir.Config.FailoverTimeout)}
}

func (n *Node) newMember(ctx context.Context, distrust error) *leadership.Member {
	cfg := leadership.Config{Self: n.identity(), Log: n.store.WriterLog(), Projection: n.store.Projection,
		Writer: ledger.Config{Entropy: rand.Reader, Full: n.capacity.FullReason, Capacity: n.capacity.LogCapacity},
		Opener: n.incarnation, Rules: n.rules, Dispatcher: n.sending,
		OnTakeOver:    func(ctx context.Context) { n.monitor.TookOver(); n.capacity.Measure(ctx) },
		FlushRequests: n.connections.Replies.FlushTimeout, Timers: n.timers(), Logger: n.logger}
	if n.connections.IsShared() {
		cfg.Peers, cfg.IsLastChoice = newPeers(n.connections), n.isLastChoice
	}
	return leadership.New(ctx, cfg, n.ledger, distrust)
}

func (n *Node) newRuleSyncer(consumers *provision.Registry) *rulesync.Syncer {
	d := n.dir
	cfg := rulesync.Config{Home: d.Home, Settings: d.Config, Self: n.self, Ledger: n.ledger, Log: n.store.Reader(), HasDenials: n.queue.HasDenials,
		JetStream: n.connections.JS, Replicas: n.connections.Replicas(d.Config), Secret: newSecretReader(d, isNeverRenewed, n.logger), Logger: n.logger,
		ReloadTLS: func() error { return n.connections.Cert.Load(d.Config.TLS) },
		GrowLog:   n.capacity.GrowLog, Announce: n.announcer.writeNodeFile,
		FinishPolicyCheck: n.finishPolicyCheck, ReportProblem: n.reportConfigProblem, RootKeys: d.Options.RootKeys, Watch: d.Options.Watch, KeepRules: d.Options.KeepRules, Consumers: consumers}
	cfg.Index = func(ctx context.Context) (replay.Lookup, uint64) {
		return n.queries.Lookup(ctx), n.store.Projection.State().Seq()
	}
	if d.Options.Dev != nil { // the assistant loads the files, and an invalid one does not stop the node
		cfg.KeepRules = true
	}
	if !n.connections.IsShared() {
		cfg.Server = n.connections.Server
	}
	return rulesync.New(cfg)
}

// newFeed creates the feed. The feed publishes an entry only after the projection has read it, so
// that the feed can get the entry from the log's cache.
func (n *Node) newFeed() (*feed.Feed, error) {
	s, config := n.store, n.dir.Config
	traces := &feed.Traces{Asked: func(id events.EffectID) string {
		if e := n.ledger.State().Effect(id); e != nil {
			return e.Prepared.Traceparent
		}
		return ""
	}}
	cfg := feed.Config{LedgerID: n.dir.Home.LedgerID(), Replicas: n.connections.Replicas(config),
		MaxBytes: int64(config.FeedBytes), MaxAge: time.Duration(config.FeedAge), KeepLimits: !n.dir.Home.HoldsSettings(config), NewEpoch: site.NewID,
		End: func() feed.End {
			head := s.Projection.State().Head()
			return feed.End{Seq: head.Seq, Events: head.Events, SHA256: head.SHA256, Archived: head.Archived.Last, Offset: head.FeedOffset}
		},
		Await: func(ctx context.Context, seq uint64) error {
			return s.Projection.AwaitPosition(ctx, events.Position{Seq: seq})
		},
		Forgotten: func() uint64 { return n.marks.ForgottenArchive(false, 0) },
		Opened:    n.onFeedOpened, Domain: n.connections.Settings.Domain, Traces: traces, Logger: n.logger}
	if n.connections.Server != nil {
		cfg.Frames = func() (io.WriteCloser, error) { return n.connections.Server.Frames(natsserver.Ledger) }
	}
	return feed.New(n.connections.Feed, s.Reader(), cfg)
}

// onFeedOpened is called when the feed's stream has been opened. It gives auditors access to the
// stream again, in case the stream was recreated.
func (n *Node) onFeedOpened(ctx context.Context) error {
	if own := n.connections.Server; own != nil {
		own.BoundCaches()
	}
	return n.rules.SyncConsumers(ctx)
}

func (n *Node) newArchiver() *archiver.Archiver {
	d := n.dir
	return archiver.New(archiver.Config{Home: d.Home, Settings: d.Config.Archive, Logger: n.logger, Ledger: n.ledger, Log: n.store.Log,
		Segments: n.store.Segments, Projection: n.store.Projection,
		Problems: &n.monitor.Problems, Step: d.Options.Private.Step, Mark: n.store.Mark,
		Signer: n.checkpoints.CurrentSigningKey, AwaitFeedAndBackup: n.awaitFeedAndBackup,
		AwaitPeerBackups: n.backups.awaitPeers,
		ForgottenArchive: n.marks.ForgottenArchive,
		CheckMarks:       n.marks.Check})
}

// feedPatience is how long the archiver waits for a feed that makes no progress.
const feedPatience = 10 * time.Second

// awaitFeedAndBackup blocks until the feed and this node's backup contain every entry up to head.
func (n *Node) awaitFeedAndBackup(ctx context.Context, head aggregate.Head) error {
	if b := n.backups.current; b != nil {
		if err := b.Update(ctx); err != nil {
			return fmt.Errorf("the entries have not been backed up yet: %w", err)
		}
	}
	if n.dir.Options.NoFeed {
		return nil
	}
	if err := n.feed.AwaitEvent(ctx, head.Events, feedPatience); err != nil {
		return fmt.Errorf("the entries have not been published to the feed yet: %w", err)
	}
	return nil
}

func (n *Node) newHealth(attention *attentionFinder, consumers *provision.Registry, growth map[string]monitor.Growth) *health {
	d := n.dir
	h := &health{self: n.self, dir: d, connections: n.connections, ledger: n.ledger, member: n.member, store: n.store, marks: n.marks, keys: n.keys,
		capacity: n.capacity, queue: n.queue, checkpoints: n.checkpoints, backups: n.backups, monitor: n.monitor, peers: n.peers}
	h.consumers = &consumerWatch{dir: d, js: n.connections.JS, ledger: n.ledger, registry: consumers, recreate: n.rules.SyncConsumers, problems: &n.monitor.Problems}
	h.equipment = &equipmentWatch{dir: d, store: n.store, peers: n.peers}
	h.ends = &endWatch{dir: d, connections: n.connections, listeners: n.listeners, store: n.store, credentials: &n.monitor.Credentials, snapshot: h.snapshot,
		forecaster: capacity.Forecaster{Meter: n.capacity, LogTurnover: n.archiver.Turnover, Growth: growth}}
	// The sender needs what the capacity has added, and the problems are reported in this order.
	h.parts = []func(*monitor.View){n.capacity.Describe, n.sending.describe, n.queue.Describe, n.listeners.Describe, attention.describe,
		h.consumers.describe, h.ends.describe, n.backups.describeAbsence, h.equipment.describe, n.store.Describe, h.describePolicyCheck, n.backups.describe}
	return h
}

func (n *Node) standing() standing {
	return standing{health: n.health, js: n.connections.JS, feed: n.feed, sending: n.sending}
}

// newNotifier returns the notifier, or nil if no notification URL is configured.
func (n *Node) newNotifier(consumers *provision.Registry) *notify.Notifier {
	receivers := n.dir.Config.Notify.Receivers()
	if len(receivers) == 0 {
		return nil
	}
	return notify.New(notify.Config{Receivers: receivers, Units: n.dir.Config.DisplayUnits(), Dir: n.dir.Home.Dir(),
		JetStream: n.connections.JS, Consumers: consumers, State: n.store.Projection.State, Now: n.ledger.Instant, View: n.health.snapshot, Node: n.self.Node, AbsentNodes: n.health.absentNodes,
		Link: func(path string) string {
			// Prefer the configured console URL, even if another node serves it.
			at := cmp.Or(n.dir.Config.Console.URL, n.listeners.ConsoleURL)
			if at == "" {
				return ""
			}
			return at + path
		}, Problems: &n.monitor.Problems, Logger: n.logger})
}

// connectListeners gives the listeners their handlers. A standby classifies each webhook locally, and
// forwards only the classification to the leader.
func (n *Node) connectListeners() {
	l := n.listeners
	l.Unready, l.Findings, l.Console = n.health.unreadyReasons, n.standing().serveFindings(n.queries), n.api.Console()
	l.Lookup = func(ctx context.Context) replay.Lookup { return n.queries.Lookup(ctx) }
	l.APIRoutes = func() map[string]http.Handler {
		hooks := webhook.New(webhook.Config{Ledger: n.ledger, Current: n.store.CurrentState, AttemptsWithKey: n.queries.AttemptsWithKey,
			Collected: n.queries.Collected, Payloads: n.payloads, Secret: n.sending.secret, Now: time.Now, Observe: n.monitor.Webhook, Logger: n.logger,
			AwaitsRepeats: func(o events.OperationName) (bool, error) { return attention.AwaitsRepeats(n.store.Projection, o) }})
		return map[string]http.Handler{wire.HTTPPrefix: n.api.HTTPHandler(), webhook.Prefix: hooks}
	}
}
