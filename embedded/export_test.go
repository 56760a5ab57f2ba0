package embedded

import (
	"context"
	"errors"
)

// OnStep registers f to be called after each step of archiving, migration or creation. If f returns an error,
// the operation stops.
func (o *Options) OnStep(f func(step string) error) { o.step = f }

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
