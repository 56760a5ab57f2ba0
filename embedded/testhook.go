package embedded

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/site"
)

// Hooks gives effectd's own tests access to the parts of a running node. It can change with any
// release.
type Hooks struct{ n *Node }

// HooksOf returns the hooks of a node.
func HooksOf(n *Node) Hooks { return Hooks{n} }

// BackUp updates the node's backup, if it has one.
func (h Hooks) BackUp(ctx context.Context) error {
	if h.n.backups.current == nil {
		return nil
	}
	return h.n.backups.current.Update(ctx)
}

// AwaitWriter returns once the writer has finished the appends that it has begun.
func (h Hooks) AwaitWriter(ctx context.Context) error {
	return h.n.ledger.DoSystem(ctx, aggregate.ReadBarrier{})
}

// ConnectAsDispatcher opens a connection that may send requests to executors.
func (h Hooks) ConnectAsDispatcher(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
	return h.n.connections.Dispatch(ctx, opts...)
}

// ProjectionSnapshot returns the snapshot from which the node reads evicted records, or nil.
func (h Hooks) ProjectionSnapshot() aggregate.Snapshot { return h.n.store.Projection.Snapshot() }

// IsLastChoice reports whether the node considers the given one the last choice as a leader.
func (h Hooks) IsLastChoice(other *Node) bool { return h.n.isLastChoice(other.self.Incarnation) }

// AssembleForTest builds a node from options, and compares its log with its marks. It calls
// `inspect`, and releases the node without having run it, so no background task interferes.
func AssembleForTest(ctx context.Context, options Options, inspect func()) error {
	d, err := site.OpenDirectory(site.WithDefaults(options))
	if err != nil {
		return err
	}
	_, err = assembleNode(ctx, d)
	inspect()
	return errors.Join(err, d.Release(ctx))
}
