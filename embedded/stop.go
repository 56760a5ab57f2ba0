package embedded

import (
	"context"
	"errors"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// stopRecordTimeout limits how long a node waits for the log to record its stop.
const stopRecordTimeout = time.Second

// Stop shuts down the node. If the node is the leader, it first hands over to another node. It then
// accepts no new work, but serves other requests until its sends in flight have ended (invariant
// M6). Stop returns once everything has been written to disk, or when ctx is canceled.
//
// After its last send, the node submits the results in its spool, for up to 3 s. A leader then
// hands over to any node that is still running. Finally the node answers the waiting requests,
// appends `node-stopped`, and writes its last signed head and backup.
func (n *Node) Stop(ctx context.Context) error {
	n.isStopping.Store(true)
	n.monitor.Raise(monitor.Problem{Check: "stopping", Warning: true, Unready: true,
		Message: "this node is stopping; it sends nothing new, and exits when its sends in flight have ended"})
	if n.backup != nil {
		n.backup.BeginStop()
	}
	n.member.Drain(ctx, n.stopWork, n.sendsDone)
	n.awaitProjection(ctx) // so that a waiting request gets the last result
	n.stopLeading()
	<-n.leadingDone
	n.member.Leave()
	err := n.requests.stop()
	n.cancel()
	n.reloading.Lock()
	defer n.reloading.Unlock()
	select {
	case <-n.done:
		err = errors.Join(err, n.err)
	case <-ctx.Done():
		err = errors.Join(err, context.Cause(ctx))
	}
	return errors.Join(err, n.dir.Release(ctx))
}

// recordStop records a clean stop, if the log accepts it in time.
func (n *Node) recordStop(ctx context.Context) {
	if !n.isStopping.Load() || n.ledger.Distrusted() != "" || n.ledger.State().Format() < 7 {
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

// awaitProjection waits briefly until the projection has every entry that this node knows of.
func (n *Node) awaitProjection(ctx context.Context) {
	if n.ledger.Distrusted() != "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stopRecordTimeout)
	defer cancel()
	_ = n.store.projection.AwaitPosition(ctx, n.ledger.State().Head().Last)
}

// untilWorkStops returns a task that is canceled as soon as the node accepts no new work.
func (n *Node) untilWorkStops(task func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(n.working, cancel)()
		if n.working.Err() == nil {
			task(ctx)
		}
	}
}

// untilLastEntry returns a task that keeps running until the node has appended its last entry.
func (n *Node) untilLastEntry(task func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		go func() { <-n.writesDone; cancel() }()
		task(ctx)
	}
}

// whileOpen runs a reload. [Node.Stop] cancels the reload, and waits for it, before it closes the stores.
func (n *Node) whileOpen(ctx context.Context, reload func(context.Context) error) error {
	n.reloading.RLock()
	defer n.reloading.RUnlock()
	if n.running.Err() != nil {
		return errors.New("the node has stopped")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.running, cancel)()
	return reload(ctx)
}

// A peerWriter decides the commands of other nodes. It grants no claim once `working` is canceled.
type peerWriter struct {
	*ledger.Ledger
	working context.Context
	check   func(aggregate.Command) error // see [correctionGate.check]
}

func (w peerWriter) Do(ctx context.Context, who events.Actor, c aggregate.Command) (ledger.Outcome, error) {
	if _, isClaim := c.(aggregate.ClaimEffect); isClaim && w.working.Err() != nil {
		return ledger.Outcome{}, wire.NewError(wire.LedgerUnavailable, "the leader is stopping; nothing was claimed")
	}
	if err := w.check(c); err != nil {
		return ledger.Outcome{}, err
	}
	return w.Ledger.Do(ctx, who, c)
}
