package embedded

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/aggregate/ledger/intake"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/dispatcher/spool"
	"github.com/effectd/effectd/embedded/internal/checkpointer"
	"github.com/effectd/effectd/embedded/internal/holdreason"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/tracecontext"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/feed"
)

// assembleNode creates and wires up a node's components without starting them. The components are
// closed when the data directory d is released.
func assembleNode(ctx context.Context, d *site.Directory) (*Node, error) {
	n := &Node{dir: d, logger: d.Options.Logger, done: make(chan struct{}), leadingDone: make(chan struct{})}
	n.self = events.Dispatcher{Node: d.Name(), Incarnation: events.Incarnation(site.NewID())}
	n.monitor = monitor.New(n.healthSnapshot)
	n.loadEnds()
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
	denials := intake.NewDenials(ctx, n.js, site.IntakeConfig(bounds, replicas), n.ledger.Instant, n.logger)
	n.keyring = n.newKeyringKeeper()
	payloads := site.SealedStoreConfig(bounds, replicas)
	if own := n.connections.Server; own != nil {
		payloads.Embedded = own
	}
	n.payloads = sealed.New(n.js, payloads, n.keyring.loadPayloadKey, n.logger)
	if err := safeguard.ReplaceLostAnchor(ctx, d, n.connections, n.js); err != nil {
		return nil, err
	}
	if n.store, err = openStore(ctx, d, n.connections, n.js, n.ledger, n.monitor); err != nil {
		return nil, err
	}
	n.keys = n.newKeyFollower()
	if n.store.isConsistent() {
		n.keys.fetch(ctx)
	}
	n.announcer = &announcer{dir: d, connections: n.connections, state: n.ledger.State, hasWriter: n.ledger.HasWriter, keyring: n.keyring,
		certificate: n.certificate}
	if n.marks, err = n.newMarkGuard(); err != nil {
		return nil, err
	}
	distrust, err := n.marks.JudgeAtStart(ctx)
	if err != nil {
		return nil, err
	}
	log, projection := n.store.log, n.store.projection
	n.capacity = &capacityMonitor{home: d.Home, config: d.Config, noFeed: d.Options.NoFeed, logger: n.logger, server: n.connections.Server,
		ledger: n.ledger, log: log, projection: projection, health: &n.store.health, payloads: n.payloads, spool: results, problems: &n.monitor.Problems}
	n.checkpoints = &checkpointer.Checkpointer{Home: d.Home, Settings: d.Config, Logger: n.logger, Incarnation: n.self.Incarnation,
		Ledger: n.ledger, Log: log, Projection: projection, Mark: n.store.Mark, JetStream: n.js, WithheldKeys: n.keyring.withheldKeys}
	n.checkpoints.Open(d, replicas)
	if n.marks.IsIntact() {
		n.keys.report(func() {}, func() {}) // the keys are loaded after the fetch
		n.capacity.growLog(ctx, int64(d.Config.Limits.LogBytes))
	}
	n.incarnation = &incarnation{olderNodes: n.listOlderNodes, self: n.self, home: d.Home, config: d.Config, log: log, describe: n.connections.DescribeStore, ledger: n.ledger, marks: n.marks,
		logger: n.logger, keepsFormat: d.Options.Dev != nil}
	n.queue = &requestQueue{dir: d.Home.Dir(), logger: n.logger, ledger: n.ledger, projection: projection, denials: denials, problems: &n.monitor.Problems}
	n.consumers = provision.Load(d.Home.Dir(), n.logger)
	n.rules = n.newRuleSyncer()
	n.secret = newSecretReader(d.Options.Config, d.Config, func(name string) bool { return n.ledger.State().RenewsSecret(name) }, n.logger)
	n.secret = hideExpiredPrevious(n.secret, n.ledger.State)
	if n.sending, err = n.newSender(results); err != nil {
		return nil, err
	}
	n.held = &holdreason.Annotator{Dispatcher: n.sending.effects, State: n.newestState, HasWriter: n.ledger.HasWriter, Conn: n.connections.Ledger,
		Subject: wire.NodeSubject(d.Home.LedgerID(), holdreason.Verb), Logger: n.logger, Fingerprint: n.sending.currentFingerprint,
		Holds: n.sending.effects.Holds, IsBlocked: n.isBlocked, InvalidCertificate: n.describeInvalidCertificate}
	if n.connections.IsShared() {
		n.peers = &peerHealth{conn: n.connections.Ledger, subject: wire.NodeSubject(d.Home.LedgerID(), site.VerbHealth),
			self: n.self.Incarnation, own: n.buildReport, credentials: &n.monitor.Credentials, now: n.ledger.Instant, sightings: loadSightings(d.Home.Dir()),
			reports: map[events.Incarnation]nodeReport{}}
	}
	n.member = n.newMember(ctx, distrust)
	n.announcer.waits = n.marks.Place().NeedsConfirmation()
	if err = errors.Join(d.Home.RememberConfigDir(d.Options.Watch), n.rules.AuthorizeUnchanged()); err != nil {
		return nil, err
	}
	traces := &feed.Traces{Asked: n.effectTraceparent}
	if n.feed, err = n.newFeed(traces); err != nil {
		return nil, err
	}
	commands := ledger.NewEndpoints(n.ledger, projection, n.sending.reconciler, n.payloads, n.self)
	queue := site.IntakeConfig(bounds, replicas)
	if !n.connections.IsShared() {
		queue.Listener = n.connections.Replies
	}
	if own := n.connections.Server; own != nil {
		queue.Purger = own
	}
	n.queue.intake = intake.New(ctx, n.js, queue, commands, denials, n.logger)
	n.queue.indexRestoredRequests()
	n.loadRefusals()
	if own := n.connections.Server; own != nil {
		own.OnExpiredUser(n.noteExpiredUser)
	}
	if off := n.queue.intake.Off(); off != "" {
		n.logger.Warn("the request queue is disabled", "reason", off)
	}
	n.notifier = n.newNotifier()
	// Commands normally wait for a takeover to finish. A node that has just stepped down is not
	// about to take over, so it refuses commands immediately instead.
	taken := func() bool { return n.ledger.HasTakenOver() || !n.ledger.HasWriter() }
	n.requests = &requestServer{ledger: n.ledger, hasTakenOver: taken, currentState: n.currentState, traces: traces, tracer: tracer(d.Options),
		hasStoppedWork: func() bool { return n.working.Err() != nil }, isStillLeader: n.isStillLeader, awaitsBackup: n.awaitsBackupGeneration,
		denials: denials.Noting, dropped: n.denyUnanswerable, replied: n.observeReply, log: n.logger}
	n.queries = projector.NewQueries(projection, n.store.reader(), sharedStanding{n})
	n.formerTokens = newFormerTokens()
	n.archiver = n.newArchiver()
	n.assistant = n.newAssistant(commands.Serve()[wire.TaskOpen])
	n.handlers = n.newHandlers(commands)
	return n, nil
}

// connect starts the embedded NATS server or connects to an external one. It fails if the ledger
// has been moved out of this directory, or if another process with the same node name is currently
// the leader.
func (n *Node) connect(ctx context.Context) (err error) {
	d := n.dir
	if err = errors.Join(trust.CheckLocation(d), checkAPIAddress(d), offline.CheckNotMigrating(d)); err != nil {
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
	if n.js, err = n.connections.JetStream(); err != nil || !n.connections.IsShared() {
		return err
	}
	if err := trust.FollowRestoration(ctx, d, n.js); err != nil {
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
	cfg := leadership.Config{Self: n.identity(), Log: writerLog{n.store.log, n.store, &n.monitor.Appends}, Projection: n.store.projection,
		Writer: ledger.Config{Entropy: rand.Reader, Full: n.capacity.fullReason, Capacity: n.capacity.logCapacity},
		Opener: n.incarnation, Rules: n.rules, Dispatcher: n.sending,
		OnTakeOver:    func(ctx context.Context) { n.monitor.TookOver(); n.capacity.measureOnce(ctx) },
		FlushRequests: n.connections.Replies.FlushTimeout, Timers: n.timers(), Logger: n.logger}
	if n.connections.IsShared() {
		cfg.Peers, cfg.IsLastChoice = n.newPeers(), n.isLastChoice
	}
	return leadership.New(ctx, cfg, n.ledger, distrust)
}

func (n *Node) newRuleSyncer() *rulesync.Syncer {
	d := n.dir
	cfg := rulesync.Config{Home: d.Home, Settings: d.Config, Self: n.self, Ledger: n.ledger, Log: n.store.reader(), Queue: n.queue,
		JetStream: n.js, Replicas: n.connections.Replicas(d.Config), Secret: newSecretReader(d.Options.Config, d.Config, isNeverRenewed, n.logger), Logger: n.logger,
		ReloadTLS:        func() error { return n.connections.Cert.Load(d.Config.TLS) },
		ReopenWithLimits: n.incarnation.reopenWithLimits, GrowLog: n.capacity.growLog, Announce: n.announcer.writeNodeFile,
		FinishPolicyCheck: n.finishPolicyCheck, ReportProblem: n.reportConfigProblem, Watch: d.Options.Watch, KeepRules: d.Options.KeepRules}
	cfg.Consumers = n.consumers
	cfg.Index = func(ctx context.Context) (replay.Lookup, uint64) {
		return n.queries.Lookup(ctx), n.store.projection.State().Seq()
	}
	if d.Options.Dev != nil { // the assistant loads the files, and an invalid one does not stop the node
		cfg.KeepRules = true
	}
	cfg.RestartServers = func(operations []events.OperationName) { n.sending.tools.Restart(operations) }
	if !n.connections.IsShared() {
		cfg.Server = n.connections.Server
	}
	return rulesync.New(cfg)
}

func (n *Node) newHandlers(commands *ledger.Endpoints) handlers {
	reads := n.queries.Serve()
	reads[wire.EffectChanges] = n.markIncompleteIfUntrusted(reads[wire.EffectChanges])
	reads[wire.DenialsRead] = n.withProjectionCatchUp(n.queue.listDenials)
	reads[wire.LedgerAttention] = n.withProjectionCatchUp(endpoint.Decoded(n.serveAttention))
	reads[wire.LedgerReport] = withCurrencies(reads[wire.LedgerReport], n.dir.Config.DisplayUnits())
	reads[wire.LedgerUsage] = n.withProjectionCatchUp(n.capacity.serveUsage)
	proofs := map[wire.Verb]endpoint.Serve{
		wire.ProofInclusion:   n.checkpoints.NewInclusionProofHandler(n.queries),
		wire.ProofConsistency: n.checkpoints.ProveConsistency,
		wire.ArchiveRun:       n.archiver.ServeRun,
		wire.ArchiveStatus:    n.archiver.ServeStatus,
	}
	reader := sealed.Reader{Store: n.payloads, State: n.newestState, Now: n.ledger.Instant}
	writes, serveResponse := commands.Serve(), reader.ServeResponse(reads[wire.EffectGet])
	writes[wire.LedgerResume] = n.resumeHolds(writes[wire.LedgerResume])
	maps.Copy(writes, commands.ServeCalls(n.sending.effects))
	writes[wire.EffectRetry] = n.deferToNewerRequest(writes[wire.EffectRetry])
	writes[wire.EffectReconcile] = n.deferToCorrections(writes[wire.EffectReconcile])
	writes[wire.LedgerResume] = n.readCorrectionsFirst(writes[wire.LedgerResume])
	writes[wire.EffectSubmit] = n.readEarlierCorrections(writes[wire.EffectSubmit])
	reads[wire.EffectList] = n.withOmissionsOfLog(reads[wire.EffectList])
	reads[wire.EffectGet] = chain(reads[wire.EffectGet], n.addRequestToEffect, n.addRequestStatus)
	for _, handlers := range []map[wire.Verb]endpoint.Serve{reads, writes} {
		for verb, serve := range handlers {
			handlers[verb] = chain(serve, n.held.Annotate, n.addApprovalURL, reader.OpenResults)
		}
	}
	reads[wire.LedgerStatus] = withDeclaredUnits(n.withFindings(reads[wire.LedgerStatus]), n.dir.Config.DisplayUnits())
	writes[wire.EffectBegin] = chain(n.assistCaller(writes[wire.EffectBegin]), n.addDelayHint)
	reads[wire.EffectResponse] = serveResponse
	reads[wire.LogRead] = n.newLogServer().serve
	return handlers{reads: reads, proofs: proofs, commands: writes, upgrade: n.incarnation.upgrade}
}

// newestState returns the ledger's state or the projection's state, whichever is newer. On a
// standby, either can lag behind the other.
func (n *Node) newestState() *aggregate.State {
	decided, projected := n.ledger.State(), n.store.projection.State()
	if projected.Seq() > decided.Seq() {
		return projected
	}
	return decided
}

// withProjectionCatchUp wraps a read handler so that it waits until the projection has applied
// every acknowledged entry.
func (n *Node) withProjectionCatchUp(read endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		if refusal := n.queries.Fresh(ctx); refusal != nil {
			return nil, refusal
		}
		return read(ctx, r)
	}
}

// markIncompleteIfUntrusted wraps the handler of `effect.changes`. An untrusted log may have lost
// changes that it has no record of.
func (n *Node) markIncompleteIfUntrusted(changes endpoint.Serve) endpoint.Serve {
	return func(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
		reply, refusal := changes(ctx, r)
		if page, ok := reply.(*wire.Changes); ok && n.ledger.Distrusted() != "" {
			page.Incomplete = true
		}
		return reply, refusal
	}
}

// newDecisionObserver returns the observer that records metrics and spans for the local writer.
func newDecisionObserver(opts site.Options, m *monitor.Monitor) leadership.Observer {
	spans := newDecisionTracer(opts)
	observe := func(ctx context.Context, began time.Time, c aggregate.Command, o ledger.Outcome) {
		if !opts.NoMetrics && isAdmission(c) {
			m.Admitted(time.Since(began))
		}
		for i := range o.Events {
			if ev := &o.Events[i]; ev.Type == events.TypePrepared {
				m.Refusals.Accepted(ev.Operation)
			}
		}
		m.Tasks.Decided(o.State, c, &o.Decision, o.At)
		if o.State != nil && o.State.Format() < 6 {
			m.Queue.Decided(c, &o.Decision, o.At)
		}
		if spans == nil {
			return
		}
		if request, ok := c.(aggregate.Prepare); ok && request.Queued != 0 { // each request of a batch has its own trace
			ctx = tracecontext.WithState(ctx, request.Traceparent, request.Tracestate)
		}
		spans.record(ctx, began, o)
	}
	return func(ctx context.Context, began time.Time, c aggregate.Command, o ledger.Outcome) {
		o.EachDecision(c, func(c aggregate.Command, o ledger.Outcome) { observe(ctx, began, c, o) })
	}
}
