// Package testhook gives the tests of a whole node access to unexported parts of package embedded,
// without adding to its API. That package imports this one and sets the variables, so its own types
// are passed as `any`.
package testhook

import (
	"context"

	"github.com/nats-io/nats.go"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/site"
)

var (
	// Of returns the hooks of an *embedded.Node.
	Of func(node any) Node
	// Assemble builds a node from options, and compares its log with its marks. It
	// calls `inspect`, and releases the node without having run it.
	Assemble func(ctx context.Context, options site.Options, inspect func()) error
)

// Node has the hooks of a running node.
type Node interface {
	// BackUp updates the node's backup, if it has one.
	BackUp(context.Context) error
	// AwaitWriter returns once the writer has finished the appends that it has begun.
	AwaitWriter(context.Context) error
	// ConnectAsDispatcher opens a connection that may send requests to executors.
	ConnectAsDispatcher(context.Context, ...nats.Option) (*nats.Conn, error)
	// ProjectionSnapshot returns the snapshot from which the node reads evicted records, or nil.
	ProjectionSnapshot() aggregate.Snapshot
	// IsLastChoice reports whether the node considers an *embedded.Node the last choice as a leader.
	IsLastChoice(node any) bool
}
