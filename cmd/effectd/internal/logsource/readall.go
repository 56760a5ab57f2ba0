package logsource

import (
	"context"

	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/workers"
	"github.com/effectd/effectd/events/eventlog"
)

// ReadAll calls `use` for each entry in order. If the log is damaged, ReadAll delivers the valid
// entries before the damage and then returns an *eventlog.Distrust.
func ReadAll(ctx context.Context, log eventlog.Log, use func(events.Stored) error) error {
	return ReadPrepared(ctx, log, 1, func(uint64, uint64) {}, func(e events.Stored) events.Stored { return e }, use)
}

// ReadDirectory is like [ReadAll] for the log of a data directory, with or without a running node.
func ReadDirectory(ctx context.Context, data string, use func(events.Stored) error) error {
	log, closeLog, err := connect.Target{Data: data}.OpenLog(ctx)
	if err != nil {
		return err
	}
	defer closeLog()
	return ReadAll(ctx, log, use)
}

// ReadPrepared is like [ReadAll], but starts at the given sequence number, reports progress, and
// transforms each entry with `prepare` before passing it to `use`. The calls to `prepare` run in
// parallel and can get ahead of the calls to `use`.
func ReadPrepared[T any](ctx context.Context, log eventlog.Log, from uint64, step func(done, total uint64), prepare func(events.Stored) T, use func(T) error) error {
	last, err := log.Last(ctx)
	if err != nil {
		return err
	}
	var readErr error // valid once the loop below has finished
	reads := func(yield func([]events.Stored) bool) {
		for next := from; readErr == nil; {
			var entries []events.Stored
			entries, readErr = log.Read(ctx, next, 0)
			if len(entries) == 0 || !yield(entries) {
				return
			}
			next += uint64(len(entries))
		}
	}
	done := from - 1
	for part := range workers.InOrder(reads, Batched(prepare)) {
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
	return readErr
}

// Batched returns a function that applies f to each element of a slice.
func Batched[In, Out any](f func(In) Out) func([]In) []Out {
	return func(all []In) []Out {
		out := make([]Out, len(all))
		for i := range all {
			out[i] = f(all[i])
		}
		return out
	}
}
