package embedded

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// A lifetime has a node's goroutines, and the signals that end them in order (invariant M6).
type lifetime struct {
	working     context.Context // canceled when the node accepts no new work
	stopWork    context.CancelFunc
	sendsDone   chan struct{}      // closed when the last send has ended after that
	stopLeading context.CancelFunc // stops the leader's tasks
	leadingDone chan struct{}      // closed when the leader's tasks have stopped
	running     context.Context    // canceled to stop everything that follows the log
	cancel      context.CancelFunc
	reloading   sync.RWMutex // see [lifetime.whileOpen]
	group       errgroup.Group
	isStopping  atomic.Bool   // the node is stopping or restarting on request
	writesDone  chan struct{} // closed when the node has appended its last entry
	done        chan struct{}
	err         error // the error that stopped the node unexpectedly; valid once done is closed
}

// begin returns the contexts of the node's tasks and of the leader's tasks, which outlive ctx.
func (l *lifetime) begin(ctx context.Context) (running, leading context.Context) {
	l.running, l.cancel = context.WithCancel(context.WithoutCancel(ctx))
	l.working, l.stopWork = context.WithCancel(l.running)
	leading, l.stopLeading = context.WithCancel(l.running)
	l.sendsDone, l.leadingDone, l.writesDone, l.done = make(chan struct{}), make(chan struct{}), make(chan struct{}), make(chan struct{})
	return l.running, leading
}

func (l *lifetime) hasStoppedWork() bool { return l.working.Err() != nil }

// spawn runs each task in its own goroutine, as part of the node's errgroup.
func (l *lifetime) spawn(ctx context.Context, tasks ...func(context.Context)) {
	for _, task := range tasks {
		l.group.Go(func() error { task(ctx); return nil })
	}
}

// restart stops the node with [ErrConfirmed], so that the caller of Start starts it again.
func (l *lifetime) restart() {
	l.group.Go(func() error { return ErrConfirmed })
	l.stopLeading()
	l.cancel()
}

// untilWorkStops returns a task that is canceled as soon as the node accepts no new work.
func (l *lifetime) untilWorkStops(task func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(l.working, cancel)()
		if l.working.Err() == nil {
			task(ctx)
		}
	}
}

// untilLastEntry returns a task that keeps running until the node has appended its last entry.
func (l *lifetime) untilLastEntry(task func(context.Context)) func(context.Context) {
	return func(ctx context.Context) {
		ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
		go func() { <-l.writesDone; cancel() }()
		task(ctx)
	}
}

// whileOpen runs a reload. [Node.Stop] cancels the reload, and waits for it, before it closes the stores.
func (l *lifetime) whileOpen(ctx context.Context, reload func(context.Context) error) error {
	l.reloading.RLock()
	defer l.reloading.RUnlock()
	if l.running.Err() != nil {
		return errors.New("the node has stopped")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.running, cancel)()
	return reload(ctx)
}
