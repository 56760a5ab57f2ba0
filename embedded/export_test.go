package embedded

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/site"
)

// OnStep registers f to be called after each step of archiving, migration or creation. If f returns an error,
// the operation stops.
func OnStep(o *Options, f func(step string) error) { o.private.Step = f }

// UseSkippingClock gives the ledger a clock that `skip` advances, as if the machine had slept.
// It takes effect at the next start. Sends and queries still time out by the real clock.
func UseSkippingClock(o *Options) (skip func(time.Duration)) {
	var skipped atomic.Int64
	o.private.Clock = func() ledger.Reading {
		r, d := site.Now(), time.Duration(skipped.Load())
		return ledger.Reading{Wall: r.Wall.Add(d), Mono: r.Mono + d}
	}
	return func(d time.Duration) { skipped.Add(int64(d)) }
}

// UseWrongClock sets the ledger's wall clock ahead, from the next start on.
func UseWrongClock(o *Options, ahead time.Duration) {
	o.private.Clock = func() ledger.Reading {
		r := site.Now()
		return ledger.Reading{Wall: r.Wall.Add(ahead), Mono: r.Mono}
	}
}

// UseClockOf gives the ledger the same clock as another node's.
func UseClockOf(o *Options, other Options) { o.private.Clock = other.private.Clock }

// SetFinalBackupTimeout sets how long a stopping node may take to update its backup.
func SetFinalBackupTimeout(o *Options, d time.Duration) { o.private.FinalBackupTimeout = d }

// ConnectAsDispatcher opens a connection that may send requests to executors.
func (n *Node) ConnectAsDispatcher(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
	return n.connections.Dispatch(ctx, opts...)
}

// CountDuringAssembly returns the value of `count` once a node has compared its log with its marks.
// The node is never run, so that no background task changes the count.
func CountDuringAssembly(ctx context.Context, opts Options, count func() int) (int, error) {
	d, err := site.OpenDirectory(site.WithDefaults(opts.toSite()))
	if err != nil {
		return 0, err
	}
	_, err = assembleNode(ctx, d)
	return count(), errors.Join(err, d.Release(ctx))
}

// BackUp updates the node's backup, if it has one.
func (n *Node) BackUp(ctx context.Context) error {
	if n.backup == nil {
		return nil
	}
	return n.backup.update(ctx)
}

// ProjectionSnapshot returns the snapshot from which the node reads evicted records, or nil.
func (n *Node) ProjectionSnapshot() aggregate.Snapshot { return n.store.projection.Snapshot() }

// IsLastChoice reports whether n considers the given node the last choice as a leader.
func (n *Node) IsLastChoice(of *Node) bool { return n.isLastChoice(of.self.Incarnation) }
