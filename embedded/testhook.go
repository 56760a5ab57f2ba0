package embedded

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/testhook"
	"github.com/effectd/effectd/embedded/site"
)

func init() {
	testhook.Of = func(node any) testhook.Node { return hookedNode{node.(*Node)} }
	testhook.Assemble = func(ctx context.Context, options Options, inspect func()) error {
		d, err := site.OpenDirectory(site.WithDefaults(options))
		if err != nil {
			return err
		}
		_, err = assembleNode(ctx, d)
		inspect()
		return errors.Join(err, d.Release(ctx))
	}
}

// A hookedNode implements [testhook.Node].
type hookedNode struct{ *Node }

func (n hookedNode) BackUp(ctx context.Context) error {
	if n.backups.current == nil {
		return nil
	}
	return n.backups.current.Update(ctx)
}

func (n hookedNode) AwaitWriter(ctx context.Context) error {
	return n.ledger.DoSystem(ctx, aggregate.ReadBarrier{})
}

func (n hookedNode) ConnectAsDispatcher(ctx context.Context, opts ...nats.Option) (*nats.Conn, error) {
	return n.connections.Dispatch(ctx, opts...)
}

func (n hookedNode) ProjectionSnapshot() aggregate.Snapshot { return n.store.Projection.Snapshot() }

func (n hookedNode) IsLastChoice(node any) bool { return n.isLastChoice(node.(*Node).self.Incarnation) }
