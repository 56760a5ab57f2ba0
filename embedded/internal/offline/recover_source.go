package offline

import (
	"context"
	"errors"

	"github.com/effectd/effectd/aggregate/audit"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/workers"
)

// sourceBatchBytes is the size of the entries that are read ahead together.
const sourceBatchBytes = 256 << 10

var errNoLongerRead = errors.New("the entries are no longer needed")

// readAhead calls `use` for each entry of a source, in order, while other goroutines decode and
// prepare the next ones.
func readAhead[T any](ctx context.Context, source entrySource, prepare func(events.Stored) T, use func(T) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var readErr error // valid once the loop below has finished
	batches := func(yield func([]events.Stored) bool) {
		var batch []events.Stored
		size := 0
		readErr = source(ctx, func(s events.Stored) error {
			batch, size = append(batch, s), size+len(s.Body)
			if size < sourceBatchBytes {
				return nil
			}
			full := batch
			batch, size = nil, 0
			if !yield(full) {
				return errNoLongerRead
			}
			return nil
		})
		if len(batch) > 0 {
			yield(batch)
		}
	}
	prepareAll := func(batch []events.Stored) []T {
		prepared := make([]T, len(batch))
		for i, s := range batch {
			prepared[i] = prepare(s)
		}
		return prepared
	}
	for batch := range workers.InOrder(batches, prepareAll) {
		for _, entry := range batch {
			if err := use(entry); err != nil {
				cancel() // the loop's end waits for the source
				return err
			}
		}
	}
	return readErr
}

// addAll calls [recovery.add] for each entry of a source.
func (rec *recovery) addAll(ctx context.Context, source entrySource) error {
	if rec.backupEnd == 0 {
		return readAhead(ctx, source, func(s events.Stored) events.Stored { return s }, func(s events.Stored) error { return rec.add(ctx, s) })
	}
	// A backup's reader has just hashed each entry, which another source may not have done.
	return readAhead(ctx, source, audit.Digest, func(d audit.Digested) error {
		rec.reportProgress("recover", d.Seq)
		return rec.addWith(ctx, d.Stored, func() { rec.audit.Next(d) })
	})
}

// reportProgress reports that a step has reached an entry of the backup. The caller of [Recover]
// reports the progress of any other source.
func (rec *recovery) reportProgress(step string, seq uint64) {
	if seq <= rec.backupEnd {
		rec.node.dir.Options.Progress(step, seq, rec.backupEnd)
	}
}
