package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger/peer"
	"github.com/effectd/effectd/aggregate/ledger/sealed"
	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/api"
	"github.com/effectd/effectd/embedded/internal/archiver"
	"github.com/effectd/effectd/embedded/internal/capacity"
	"github.com/effectd/effectd/embedded/internal/checkpointer"
	"github.com/effectd/effectd/embedded/internal/devmode"
	"github.com/effectd/effectd/embedded/internal/keys"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/internal/listener"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/notify"
	"github.com/effectd/effectd/embedded/internal/queue"
	"github.com/effectd/effectd/embedded/internal/safeguard"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/embedded/site"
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
	life        *lifetime

	// The log, and who may write it.
	store       *store.Store
	foldOnce    sync.Once
	ledger      *leadership.Authority // routes commands to the local writer or to the leader
	member      *leadership.Member    // switches this node between the leader and standby roles
	incarnation *incarnation
	marks       *safeguard.Guard
	capacity    *capacity.Meter
	rules       *rulesync.Syncer
	assistant   *devmode.Assistant // nil unless the node runs in development mode

	// Requests and sends.
	api       *api.API
	listeners *listener.Set
	announcer *announcer
	queries   *projector.Queries
	queue     *queue.Queue
	sending   *sender
	payloads  *sealed.Store

	// Keys, and the copies of the log.
	keyring     *keys.Keeper
	keys        *keys.Follower
	checkpoints *checkpointer.Checkpointer
	feed        *feed.Feed
	backups     *backups
	archiver    *archiver.Archiver

	monitor  *monitor.Monitor
	health   *health
	peers    *peerHealth      // nil if the server is embedded
	notifier *notify.Notifier // nil if no notifications are configured
}

// Start starts a node, which runs until [Node.Stop] is called.
//
// An untrusted log does not cause Start to fail, unless the log is completely unreadable. Instead,
// the node serves only reads, and [Node.Ready] reports why the log is not trusted.
func Start(ctx context.Context, opts Options) (*Node, error) {
	o := site.WithDefaults(opts)
	if err := listener.AwaitDirectory(ctx, o); err != nil {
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
	ctx, leading := n.life.begin(ctx)
	go func() {
		<-ctx.Done()
		<-n.life.leadingDone
		<-n.life.sendsDone // stop the dispatcher before the writer (invariant M6)
		n.payloads.Responses().Close()
		n.recordStop(ctx)
		n.member.Stop()
		close(n.life.writesDone)
		n.life.err = n.life.group.Wait()
		n.store.AnchorLastEntry(ctx) // advance the anchor to the last entry (invariant M7)
		n.updateOutsideMark(ctx)
		if n.connections.Ledger.IsConnected() {
			n.checkpoints.SignFinalHead(ctx, finalWriteTimeout)
		}
		close(n.life.done)
	}()
	err := n.beginServing(ctx)
	if err == nil {
		go func() {
			defer close(n.life.sendsDone)
			n.sending.dispatch(n.life.working, n.backups.current.StartGeneration)
		}()
		go func() { defer close(n.life.leadingDone); n.member.Run(leading, n.leaderTasks()) }()
		err = n.rules.Announce()
	} else {
		close(n.life.sendsDone)
		close(n.life.leadingDone)
	}
	if err != nil {
		n.life.cancel()
		<-n.life.done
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
		n.life.spawn(ctx, n.assistant.Run)
	}
	if err := n.serve(ctx); err != nil {
		return err
	}
	if n.ledger.Distrusted() == "" {
		n.backups.awaitGeneration(ctx)
		n.life.spawn(ctx, n.rules.Run)
	}
	if n.ledger.Distrusted() == "" && !n.ledger.HasWriter() {
		loaded := make(chan struct{})
		n.life.group.Go(func() error { defer close(loaded); n.rules.LoadOnStandby(ctx); return nil })
		select {
		case <-loaded:
		case <-time.After(5 * time.Second):
			// Stop waiting. The rules continue to load while the node serves requests.
		}
	}
	return nil
}

// startProjection makes the projection follow the log, unless it already does.
func (n *Node) startProjection(ctx context.Context) {
	n.foldOnce.Do(func() { n.life.spawn(ctx, n.life.untilLastEntry(n.store.FoldLog)) })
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
	n.updateOutsideMark(ctx)
	n.capacity.Measure(ctx)
	checkFiles := n.store.WatchFiles(n.dir)
	n.startProjection(ctx)
	n.life.spawn(ctx, n.store.RunAnchorLoop, n.marks.KeepOutsideMark, n.store.WatchStream, n.store.Scrub, n.checkpoints.Run, n.health.consumers.run,
		func(ctx context.Context) { n.keys.Run(ctx, n.checkpoints.ReloadKeys, n.payloads.Renew) },
		func(ctx context.Context) { n.archiver.Scrub(ctx, time.Duration(n.dir.Config.ScrubEvery)) },
		func(ctx context.Context) { n.capacity.Run(ctx, checkFiles) },
		func(ctx context.Context) { n.capacity.MeasureAuxStreams(ctx, n.connections.JS) })
	if n.dir.Config.Backup != "" {
		n.backups.start(ctx)
	}
}

// updateOutsideMark waits for an update of the outside mark, even if the node is stopping.
func (n *Node) updateOutsideMark(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalWriteTimeout)
	defer cancel()
	n.marks.UpdateOutsideMark(ctx)
}

// serve starts serving requests.
func (n *Node) serve(ctx context.Context) error {
	n.life.spawn(ctx, n.queue.Denials.Run, n.queue.Intake.IndexDenials, n.queue.Watch)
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
		if err := n.keys.Serve(n.connections.Ledger); err != nil {
			return err
		}
		n.life.spawn(ctx, n.member.Heartbeats, n.backups.watchShared, n.health.equipment.run)
		router = lateRouter{n.member.Router(n.api.IsRead), n.connections.Pool.IsInDoubt}
	}
	if err := n.api.Listen(ctx, router); err != nil {
		return err
	}
	n.member.Join()
	n.life.spawn(ctx, n.health.run)
	if err := n.listeners.Start(); err != nil {
		return err
	}
	n.health.ends.readCertificates()
	n.life.spawn(ctx, n.health.ends.run, func(ctx context.Context) { n.listeners.FollowCertificate(ctx, n.announcer.publishCertificate) })
	if n.notifier != nil {
		n.life.spawn(ctx, n.notifier.Conditions)
	}
	return nil
}

// serveMarks answers the other nodes' requests for this node's marks, and keeps comparing the log
// with the marks, until ctx is canceled.
func (n *Node) serveMarks(ctx context.Context) error {
	stop, err := n.marks.Serve()
	if err != nil {
		return err
	}
	n.life.spawn(ctx, func(ctx context.Context) { n.marks.YieldOnRequest(ctx, n.life.restart) }, func(ctx context.Context) {
		n.marks.Watch(ctx, store.CheckInterval, n.life.restart)
		<-ctx.Done()
		stop()
	})
	return nil
}

// leaderTasks returns the background tasks that run only while this node is the leader.
func (n *Node) leaderTasks() []func(context.Context) {
	tasks := []func(context.Context){n.life.untilWorkStops(n.sending.reconcile), n.life.untilWorkStops(n.queue.Run),
		n.life.untilWorkStops(n.newCorrectionReader().Run), n.deleteSharedConsumer, n.capacity.CollectPayloads, n.servePeers}
	if !n.dir.Options.NoFeed {
		tasks = append(tasks, n.feed.Run)
	}
	if n.archiver.Settings.Dir != "" || n.store.IsPurgeable {
		tasks = append(tasks, n.archiver.Run)
	}
	if b := n.backups.current; b != nil && b.IsShared() && n.keyring.IsEnabled() {
		tasks = append(tasks, func(ctx context.Context) { n.keyring.SaveNewKeys(ctx, b) })
	}
	if n.connections.IsShared() {
		tasks = append(tasks, n.handOverIfUnfit, func(ctx context.Context) { n.keys.RetireFirstKeys(ctx, n.keyring) }, n.queue.Repair)
	}
	if n.notifier != nil {
		tasks = append(tasks, n.notifier.Effects)
	}
	if n.connections.IsShared() {
		tasks = append(tasks, n.api.ServeForwardedConsole, n.api.ServeForwardedHTTP, n.sending.held.ServeStandbys, n.sending.adoptLeftovers, n.rules.FollowUsers)
	}
	if n.connections.Replicas(n.dir.Config) > 1 {
		tasks = append(tasks, func(ctx context.Context) { n.store.PlaceStreams(ctx, n.connections.JS) })
	}
	return tasks
}

// deleteSharedConsumer deletes the durable consumer that the nodes shared up to version 0.5.0, which
// would fall ever further behind. After a failure, the next leader tries again.
func (n *Node) deleteSharedConsumer(ctx context.Context) {
	if _, err := n.connections.JS.Consumer(ctx, wire.LogStream, dispatchConsumer); err == nil {
		_ = n.connections.JS.DeleteConsumer(ctx, wire.LogStream, dispatchConsumer)
	}
}

// servePeers processes the commands that other nodes forward to the leader. If servePeers fails,
// those nodes cannot dispatch effects.
func (n *Node) servePeers(ctx context.Context) {
	if err := peer.Serve(ctx, n.connections.Ledger, peerWriter{n.ledger.Writer(), n.life.working, n.sending.gate.Check}, n.logger); err != nil {
		n.logger.Error("cannot serve requests from other nodes", "error", err)
	}
}

// Stop shuts down the node. If the node is the leader, it first hands over to another node. It then
// accepts no new work, but serves other requests until its sends in flight have ended (invariant
// M6). Stop returns once everything has been written to disk, or when ctx is canceled.
//
// After its last send, the node submits the results in its spool, for up to 3 s. A leader then
// hands over to any node that is still running. Finally the node answers the waiting requests,
// appends `node-stopped`, and writes its last signed head and backup.
func (n *Node) Stop(ctx context.Context) error {
	n.life.isStopping.Store(true)
	n.monitor.Raise(monitor.Problem{Check: "stopping", Warning: true, Unready: true,
		Message: "this node is stopping; it sends nothing new, and exits when its sends in flight have ended"})
	if b := n.backups.current; b != nil {
		b.BeginStop()
	}
	n.member.Drain(ctx, n.life.stopWork, n.life.sendsDone)
	n.awaitProjection(ctx) // so that a waiting request gets the last result
	n.life.stopLeading()
	<-n.life.leadingDone
	n.member.Leave()
	err := n.api.Stop()
	n.life.cancel()
	n.life.reloading.Lock()
	defer n.life.reloading.Unlock()
	select {
	case <-n.life.done:
		err = errors.Join(err, n.life.err)
	case <-ctx.Done():
		err = errors.Join(err, context.Cause(ctx))
	}
	return errors.Join(err, n.dir.Release(ctx))
}

// recordStop records a clean stop, if the log accepts it in time.
func (n *Node) recordStop(ctx context.Context) {
	if !n.life.isStopping.Load() || n.ledger.Distrusted() != "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopRecordTimeout)
	defer cancel()
	if err := n.ledger.DoSystem(ctx, aggregate.RecordStop{Dispatcher: n.self}); err != nil {
		n.logger.Info("the log may not record that this node stopped cleanly", "error", err)
		return
	}
	n.awaitProjection(ctx) // so that the final head covers it
}

// stopRecordTimeout limits how long a node waits for the log to record its stop.
const stopRecordTimeout = time.Second

// awaitProjection waits briefly until the projection has every entry that this node knows of.
func (n *Node) awaitProjection(ctx context.Context) {
	if n.ledger.Distrusted() != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stopRecordTimeout)
	defer cancel()
	_ = n.store.Projection.AwaitPosition(ctx, n.ledger.State().Head().Last)
}

// Done returns a channel that is closed when the node has stopped.
func (n *Node) Done() <-chan struct{} { return n.life.done }

// Err returns the error that caused the node to stop on its own, or nil if there was none. The
// result is valid only after the channel returned by [Node.Done] is closed.
func (n *Node) Err() error { return n.life.err }

// TakeOver makes this node the leader. It asks the leader to hand over, and takes over anyway if
// the leader does not respond.
func (n *Node) TakeOver(ctx context.Context) error { return n.member.TakeOver(ctx) }

// ErrConfirmed is returned by a node that stopped because the owner confirmed the ledger's
// location, or because another reason to wait has passed or arisen. Start the node again.
var ErrConfirmed = errors.New("the ledger's location was confirmed; the node must restart")
