package embedded

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate/ledger"
)

// OnStep registers f to be called after each step of archiving, migration or creation. If f returns an error,
// the operation stops.
func (o *Options) OnStep(f func(step string) error) { o.step = f }

// UseSkippingClock gives the ledger a clock that `skip` advances, as if the machine had slept.
// It takes effect at the next start. Sends and queries still time out by the real clock.
func (o *Options) UseSkippingClock() (skip func(time.Duration)) {
	var skipped atomic.Int64
	o.clock = func() ledger.Reading {
		r, d := now(), time.Duration(skipped.Load())
		return ledger.Reading{Wall: r.Wall.Add(d), Mono: r.Mono + d}
	}
	return func(d time.Duration) { skipped.Add(int64(d)) }
}

// UseClockOf gives the ledger the same clock as another node's.
func (o *Options) UseClockOf(other Options) { o.clock = other.clock }

// SetFinalBackupTimeout sets how long a stopping node may take to update its backup.
func (o *Options) SetFinalBackupTimeout(d time.Duration) { o.finalBackupTimeout = d }

// ConnectAsDispatcher opens a connection that may send requests to executors.
func (n *Node) ConnectAsDispatcher(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
	return n.connections.dispatch(ctx, opts...)
}

// CountDuringAssembly returns the value of `count` once a node has compared its log with its marks.
// The node is never run, so that no background task changes the count.
func CountDuringAssembly(ctx context.Context, opts Options, count func() int) (int, error) {
	d, err := openDirectory(opts.withDefaults())
	if err != nil {
		return 0, err
	}
	_, err = assembleNode(ctx, d)
	return count(), errors.Join(err, d.release(ctx))
}

// BackUp updates the node's backup, if it has one.
func (n *Node) BackUp(ctx context.Context) error {
	if n.backup == nil {
		return nil
	}
	return n.backup.update(ctx)
}
