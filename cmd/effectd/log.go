package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/workers"
)

// poll is how often a reader that may not make consumers looks for new entries.
const poll = 200 * time.Millisecond

// liveLog opens the log that a server serves, for an auditor.
func (i identity) liveLog(ctx context.Context) (eventlog.Log, func(), error) {
	return i.copiedLog(ctx, "")
}

// copiedLog opens a stream that copies the log; the log itself if none is named.
func (i identity) copiedLog(ctx context.Context, stream string) (eventlog.Log, func(), error) {
	c, err := i.dial()
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(c.Conn())
	if err != nil {
		c.Close()
		return nil, nil, fmt.Errorf("open the log: %w", err)
	}
	attaching, refuse := context.WithCancelCause(ctx)
	defer refuse(nil)
	c.Conn().SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		if errors.Is(err, nats.ErrPermissionViolation) { // of which a request hears nothing
			refuse(client.ErrDenied)
		}
	})
	log, err := eventlog.Attach(attaching, js, eventlog.Config{Poll: poll, Copy: stream})
	if err != nil {
		c.Close()
		if errors.Is(context.Cause(attaching), client.ErrDenied) {
			return nil, nil, hint(fmt.Errorf("%s does not read the log: %w", events.ActorOf(i.tenant, i.principal), client.ErrDenied),
				"act as an auditor who does: --as %s", events.RoleAuditor)
		}
		return nil, nil, fmt.Errorf("open the log as %s: %w", events.ActorOf(i.tenant, i.principal), err)
	}
	return log, c.Close, nil
}

// openLog opens the log wherever it is: on the named server, of the running node,
// or of a data directory that nobody holds.
func (t *target) openLog(e *env) (eventlog.Log, func(), error) {
	log, closeLog, err := t.runningLog(e)
	if errors.Is(err, errNotRunning) {
		return embedded.OpenLog(e.ctx, embedded.Options{Data: t.Data, Logger: slog.New(slog.DiscardHandler)})
	}
	return log, closeLog, err
}

func (t *target) runningLog(e *env) (eventlog.Log, func(), error) {
	who, err := t.identity(events.RoleAuditor)
	if err != nil {
		return nil, nil, err
	}
	return who.liveLog(e.ctx)
}

// readAll hands out every entry in order, from one on, and tells how far it is. A log that
// cannot be trusted is a *eventlog.Distrust, after what is good before it.
func readAll(ctx context.Context, log eventlog.Log, from uint64, step func(done, total uint64), use func(events.Stored) error) error {
	return readAs(ctx, log, from, step, func(e events.Stored) events.Stored { return e }, use)
}

// readAs is [readAll] for what prepare makes of each entry. That runs on every processor, ahead of use.
func readAs[T any](ctx context.Context, log eventlog.Log, from uint64, step func(done, total uint64), prepare func(events.Stored) T, use func(T) error) error {
	last, err := log.Last(ctx)
	if err != nil {
		return err
	}
	var ended error // of the reading; it is over when the loop is
	reads := func(yield func([]events.Stored) bool) {
		for next := from; ended == nil; {
			var entries []events.Stored
			entries, ended = log.Read(ctx, next, 0)
			if len(entries) == 0 || !yield(entries) {
				return
			}
			next += uint64(len(entries))
		}
	}
	done := from - 1
	for part := range workers.InOrder(reads, mapped(prepare)) {
		if err := ctx.Err(); err != nil {
			return err
		}
		for _, e := range part {
			if err := use(e); err != nil {
				return err
			}
		}
		done += uint64(len(part))
		step(done, max(last, done))
	}
	return ended
}

// mapped is f for many values at once.
func mapped[In, Out any](f func(In) Out) func([]In) []Out {
	return func(all []In) []Out {
		out := make([]Out, len(all))
		for i := range all {
			out[i] = f(all[i])
		}
		return out
	}
}
