package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/archiver"
	"github.com/effectd/effectd/embedded/internal/checkpointer"
	"github.com/effectd/effectd/embedded/internal/devmode"
	"github.com/effectd/effectd/embedded/internal/holdreason"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/notify"
	"github.com/effectd/effectd/embedded/internal/provision"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/internal/web"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
	"github.com/effectd/effectd/projector"
	"github.com/effectd/effectd/projector/feed"
)

// finalWriteTimeout limits how long a node spends on each final write during shutdown: its spooled
// results, its signed head and its backup.
const finalWriteTimeout = 3 * time.Second

// A Node is a running effectd node. It wires its components together, and starts and stops them in
// order. Each component owns its own state.
type Node struct {
	self        events.Dispatcher // the node's name and incarnation
	logger      *slog.Logger
	dir         *site.Directory
	connections *site.Connections
	js          jetstream.JetStream
	monitor     *monitor.Monitor
	ledger      *leadership.Authority // routes commands to the local writer or to the leader
	member      *leadership.Member    // switches this node between the leader and standby roles
	incarnation *incarnation
	store       *store
	foldOnce    sync.Once
	marks       *safeguard.Guard
	payloads    *sealed.Store
	capacity    *capacityMonitor
	rules       *rulesync.Syncer
	assistant   *devmode.Assistant // nil unless the node runs in development mode
	announcer   *announcer
	secret      func(name string) (string, bool) // reads the secrets of operations
	equipment   atomic.Pointer[equipment]        // nil on an embedded server
	sending     *sender
	held        *holdreason.Annotator
	peers       *peerHealth // nil if the server is embedded
	requests    *requestServer
	queue       *requestQueue
	checkpoints *checkpointer.Checkpointer
	feed        *feed.Feed
	backup      *safeguard.Backup // nil if no backup is configured
	keyring     *keyringKeeper
	keys        *keyFollower
	archiver    *archiver.Archiver
	queries     *projector.Queries
	handlers    handlers
	notifier    *notify.Notifier // nil if no notifications are configured
	web         []*web.Server
	tokens      tokenWatch
	ends        endWatch
	webCert     atomic.Pointer[site.ServerCert] // nil unless the API or the console uses TLS and the NATS server is external

	formerTokens *formerTokens
	storeFault   storeFault

	consumers          *provision.Registry
	recreatedConsumers atomic.Pointer[[]monitor.RecreatedConsumer] // nil until the first inspection

	working     context.Context // canceled when the node accepts no new work
	stopWork    context.CancelFunc
	sendsDone   chan struct{}      // closed when the last send has ended after that
	stopLeading context.CancelFunc // stops the leader's tasks
	leadingDone chan struct{}      // closed when the leader's tasks have stopped
	running     context.Context    // canceled to stop everything that follows the log
	cancel      context.CancelFunc
	reloading   sync.RWMutex // see [Node.whileOpen]
	group       errgroup.Group
	isStopping  atomic.Bool   // the node is stopping or restarting on request
	writesDone  chan struct{} // closed when the node has appended its last entry
	done        chan struct{}
	err         error // the error that stopped the node unexpectedly; valid once done is closed
}

// Start starts a node, which runs until [Node.Stop] is called.
//
// An untrusted log does not cause Start to fail, unless the log is completely unreadable. Instead,
// the node serves only reads, and [Node.Ready] reports why the log is not trusted.
func Start(ctx context.Context, opts Options) (*Node, error) {
	o := site.WithDefaults(opts)
	if err := awaitDirectory(ctx, o); err != nil {
		return nil, err
	}
	d, err := site.OpenDirectory(o)
	if errors.Is(err, home.ErrNotLedger) && !site.PathExists(home.SpareDir(o.Data)) {
		return nil, fmt.Errorf("%w: run effectd init --data %s", err, words.ShellWord(opts.Data))
	}
	if err != nil {
		return nil, err
	}
	n, err := assembleNode(ctx, d)
	if err == nil {
		err = n.run(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, d.Release(ctx))
	}
	return n, nil
}

// run starts the node's background tasks, which run until Stop is called.
func (n *Node) run(ctx context.Context) error {
	ctx, n.cancel = context.WithCancel(context.WithoutCancel(ctx))
	n.running = ctx
	n.working, n.stopWork = context.WithCancel(ctx)
	leading, resign := context.WithCancel(ctx)
	n.stopLeading = resign
	n.sendsDone = make(chan struct{})
	n.writesDone = make(chan struct{})
	go func() {
		<-ctx.Done()
		<-n.leadingDone
		<-n.sendsDone // stop the dispatcher before the writer (invariant M6)
		n.payloads.Responses().Close()
		n.recordStop(ctx)
		n.member.Stop()
		close(n.writesDone)
		n.err = n.group.Wait()
		n.store.anchorLastEntry(ctx) // advance the anchor to the last entry (invariant M7)
		if n.connections.Ledger.IsConnected() {
			n.checkpoints.SignFinalHead(ctx, finalWriteTimeout)
		}
		close(n.done)
	}()
	err := n.beginServing(ctx)
	if err == nil {
		go func() { defer close(n.sendsDone); n.sending.dispatch(n.working, n.backup.StartGeneration) }()
		go func() { defer close(n.leadingDone); n.member.Run(leading, n.leaderTasks()) }()
		err = n.rules.Announce()
	} else {
		close(n.sendsDone)
		close(n.leadingDone)
	}
	if err != nil {
		n.cancel()
		<-n.done
	}
	return err
}

// beginServing starts serving requests. If the log is trusted, the node first becomes the leader or
// starts following the current leader.
func (n *Node) beginServing(ctx context.Context) error {
	if err := n.member.Start(ctx); err != nil {
		return err
	}
	if n.ledger.IsLeader() {
		n.monitor.TookOver()
	}
	if n.ledger.Distrusted() == "" {
		n.startFollowers(ctx)
	}
	if n.assistant != nil {
		n.assistant.Sync(ctx)
		n.spawn(ctx, n.assistant.Run)
	}
	if err := n.serve(ctx); err != nil {
		return err
	}
	if n.ledger.Distrusted() == "" {
		n.awaitBackupGeneration(ctx)
		n.spawn(ctx, n.rules.Run)
	}
	if n.ledger.Distrusted() == "" && !n.ledger.HasWriter() {
		loaded := make(chan struct{})
		n.group.Go(func() error { defer close(loaded); n.rules.LoadOnStandby(ctx); return nil })
		select {
		case <-loaded:
		case <-time.After(5 * time.Second):
			// Stop waiting. The rules continue to load while the node serves requests.
		}
	}
	return nil
}

// spawn runs each task in its own goroutine, as part of the node's errgroup.
func (n *Node) spawn(ctx context.Context, tasks ...func(context.Context)) {
	for _, task := range tasks {
		n.group.Go(func() error { task(ctx); return nil })
	}
}

// startProjection makes the projection follow the log, unless it already does.
func (n *Node) startProjection(ctx context.Context) {
	n.foldOnce.Do(func() { n.spawn(ctx, n.untilLastEntry(n.store.foldLog)) })
}

// finishPolicyCheck completes the check that an earlier leader has left unfinished. The node neither
// sends nor decides requests meanwhile, because the policy in the log is no longer the owner's.
func (n *Node) finishPolicyCheck(ctx context.Context) error {
	writer := n.ledger.Writer()
	if writer.ConfirmPolicyIsApplied(ctx) {
		return nil
	}
	n.logger.Warn("ending the waiting effects that the previous policy does not allow, before the changed policy is loaded; " +
		"to list them afterward, run: effectd list --cause policy_denied")
	n.startProjection(ctx) // the ended effects stay in memory until it has stored them
	if err := n.sending.Replay(ctx); err != nil {
		return err
	}
	return writer.FinishPolicyCheck(ctx)
}

// startFollowers starts the components that tail the log.
func (n *Node) startFollowers(ctx context.Context) {
	n.capacity.measureOnce(ctx)
	places, lock := watchedPaths(n.dir, !n.connections.IsShared()), watchPaths(filepath.Join(n.dir.Home.Dir(), "lock"))
	n.startProjection(ctx)
	n.spawn(ctx, n.store.runAnchorLoop, n.store.watchStream, n.store.scrub, n.checkpoints.Run, n.followKeys, n.watchConsumers,
		func(ctx context.Context) { n.archiver.Scrub(ctx, time.Duration(n.dir.Config.ScrubEvery)) },
		func(ctx context.Context) { n.capacity.measureLoop(ctx, places, lock) },
		func(ctx context.Context) { n.capacity.measureAuxStreams(ctx, n.js) })
	if n.dir.Config.Backup != "" {
		n.startBackup(ctx)
	}
}

// serve starts serving requests.
func (n *Node) serve(ctx context.Context) error {
	n.spawn(ctx, n.queue.denials.Run)
	n.spawn(ctx, n.queue.intake.IndexDenials)
	n.spawn(ctx, n.watchQueue)
	if err := n.serveMarks(ctx); err != nil {
		return err
	}
	var router endpoint.Shared
	if n.connections.IsShared() {
		if err := n.member.Listen(ctx); err != nil {
			return err
		}
		if err := n.peers.listen(); err != nil {
			return err
		}
		if err := n.serveKeys(); err != nil {
			return err
		}
		n.spawn(ctx, n.member.Heartbeats, n.watchSharedBackup, n.watchEquipment)
		router = n.member.Router(func(verb wire.Verb) bool { return n.handlers.reads[verb] != nil })
		router = lateRouter{router, n.connections.Pool.IsInDoubt}
	}
	if err := n.requests.serve(ctx, n.connections.Replies, n.handlers, router); err != nil {
		return err
	}
	n.member.Join()
	n.spawn(ctx, n.watchHealth)
	if err := n.serveWeb(); err != nil {
		return err
	}
	n.ends.certificates.Store(new(n.readCertificates()))
	n.spawn(ctx, n.watchEnds, n.followCertificate)
	if n.notifier != nil {
		n.spawn(ctx, n.notifier.Conditions)
	}
	return nil
}

// leaderTasks returns the background tasks that run only while this node is the leader.
func (n *Node) leaderTasks() []func(context.Context) {
	tasks := []func(context.Context){n.untilWorkStops(n.sending.reconcile), n.untilWorkStops(n.queue.run),
		n.untilWorkStops(n.readQueuedCorrections), n.sending.retireSharedConsumer, n.capacity.collectPayloads, n.servePeers}
	if !n.dir.Options.NoFeed {
		tasks = append(tasks, n.feed.Run)
	}
	if n.archiver.Settings.Dir != "" || n.store.isPurgeable {
		tasks = append(tasks, n.archiver.Run)
	}
	if n.backup != nil && n.backup.IsShared() && n.keyring.isEnabled() {
		tasks = append(tasks, func(ctx context.Context) { n.keyring.saveNewKeys(ctx, n.backup) })
	}
	if n.connections.IsShared() {
		tasks = append(tasks, n.handOverIfUnfit, n.retireFirstKeys, n.repairQueue)
	}
	if n.notifier != nil {
		tasks = append(tasks, n.notifier.Effects)
	}
	if n.connections.IsShared() {
		tasks = append(tasks, n.serveStandbys, apiNode{n}.serveStandbys, n.held.ServeStandbys, n.sending.adoptLeftovers, n.rules.FollowUsers)
	}
	if n.connections.Replicas(n.dir.Config) > 1 {
		tasks = append(tasks, n.placeStreams)
	}
	return tasks
}

// servePeers processes the commands that other nodes forward to the leader. If servePeers fails,
// those nodes cannot dispatch effects.
func (n *Node) servePeers(ctx context.Context) {
	if err := peer.Serve(ctx, n.connections.Ledger, peerWriter{n.ledger.Writer(), n.working, n.sending.gate.check}, n.logger); err != nil {
		n.logger.Error("cannot serve requests from other nodes", "error", err)
	}
}

// Done returns a channel that is closed when the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the error that caused the node to stop on its own, or nil if there was none. The
// result is valid only after the channel returned by [Node.Done] is closed.
func (n *Node) Err() error { return n.err }

// Reload writes any changes in the user, operation and policy files to the log, reloads the TLS
// certificate, and records the result in node.json. On a standby, Reload sends the changes to the
// leader; it does not make this node the leader.
//
// If any file is invalid, nothing is loaded. If the ledger accepts only some of the changes, the
// next reload loads the rest.
func (n *Node) Reload(ctx context.Context) error { return n.whileOpen(ctx, n.reload) }

func (n *Node) reload(ctx context.Context) error {
	if restarts, err := n.restartIfConfirmed(); restarts || err != nil {
		return err
	}
	if err := n.webCert.Load().Load(n.dir.Config.TLS); err != nil {
		n.logger.Error("cannot reload the HTTP API certificate; keeping the previous certificate", "error", err)
	}
	if err := n.refresh(ctx); err != nil && !errors.Is(err, errKeysRefused) { // the reload may make room for them
		return err
	}
	return n.rules.Reload(ctx)
}

// ApplyRequests applies what commands have queued in the data directory: new keys, tokens, lost
// passkeys, a confirmed location, and each [home.Request]. Unlike [Node.Reload], it loads no other
// edits of the configuration files.
func (n *Node) ApplyRequests(ctx context.Context) error { return n.whileOpen(ctx, n.applyRequests) }

func (n *Node) applyRequests(ctx context.Context) error {
	restarts, err := n.restartIfConfirmed()
	if restarts {
		return nil
	}
	return n.rules.ApplyRequests(ctx, func() error {
		if err != nil {
			return err
		}
		return n.refresh(ctx)
	})
}

// restart stops the node with [ErrConfirmed], so that the caller of Start starts it again.
func (n *Node) restart() {
	n.group.Go(func() error { return ErrConfirmed })
	n.stopLeading()
	n.cancel()
}

// restartIfConfirmed restarts the node if the owner has given the confirmation that it was waiting
// for. It returns an error if the node must go on waiting.
func (n *Node) restartIfConfirmed() (restarts bool, err error) {
	waits := n.marks.Place().NeedsConfirmation()
	if waits {
		if err := trust.RequireConfirmation(n.dir); err != nil {
			return false, err
		}
	}
	restarts = waits || hasTakenBackup(n.dir)
	if restarts && !n.isStopping.Swap(true) { // a node that is stopping uses the confirmation at its next start
		n.restart()
	}
	return restarts, nil
}

// refresh switches to the keys and the location confirmation that are on disk.
func (n *Node) refresh(ctx context.Context) error {
	n.takeOverToRotate(ctx)
	n.keyring.saveNewKeys(ctx, n.backup)
	n.checkpoints.ReloadKeys()
	n.payloads.Renew()
	if err := n.takeOverForSentKeys(ctx); err != nil {
		return err
	}
	// Record the location confirmation again, because the owner may have allowed more operations
	// since it was last recorded.
	if l := n.ledger.Writer(); l != nil && n.ledger.HasTakenOver() {
		return n.incarnation.recordConfirmation(ctx, l)
	}
	return nil
}

// TakeOver makes this node the leader. It asks the leader to hand over, and takes over anyway if
// the leader does not respond.
func (n *Node) TakeOver(ctx context.Context) error { return n.member.TakeOver(ctx) }

// ErrConfirmed is returned by a node that stopped because the owner confirmed the ledger's
// location, or because another reason to wait has passed or arisen. Start the node again.
var ErrConfirmed = errors.New("the ledger's location was confirmed; the node must restart")
