package backupstore

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// This file begins a new generation with copies that the store makes itself (invariant B15).

const (
	concurrentRequests = 16
	// maxCopyFailures is the number of failures in a row after which the store is assumed to make
	// no copies.
	maxCopyFailures = 16
	// firstEntryBytes is enough of a log object to decompress its first entry, unless that is huge.
	firstEntryBytes = 256 << 10
)

// inheritLog copies the previous generation's objects that end before entry `last`, unless the
// listed objects cover them. It returns a new listing, whose holes remain to be uploaded.
func (w *Writer) inheritLog(ctx context.Context, listed []logObject, last uint64) ([]logObject, error) {
	previous, err := w.store.End(ctx)
	if errors.Is(err, ErrAbsent) {
		return listed, nil
	}
	if err != nil || previous.Generation >= w.generation {
		return listed, err
	}
	own, err := w.listInheritable(ctx, previous.Generation, last)
	if err != nil {
		return nil, err
	}
	sizes := make(map[string]int64, len(own)) // by the name of the copy
	for _, o := range own {
		name := o.copyIn(w.generation).name()
		sizes[name], w.log[name] = o.size, logCheck{isOwn: true}
	}
	w.hasCopies = true
	w.copyObjects(ctx, w.selectUncopied(own, listed))
	if listed, err = w.listOwnLog(ctx); err != nil {
		return nil, err
	}
	for _, o := range listed {
		size, isCopy := sizes[o.name()]
		isAltered := isCopy && o.size != size
		if isAltered || o.size == 0 { // the source of an earlier attempt's empty copy may be gone
			if _, err := w.rewriteLogObject(ctx, o.first, o); err != nil {
				return nil, err
			}
		}
	}
	return listed, nil
}

// listInheritable returns a generation's objects that end in an entry of the log before `last`.
//
// It normally reads no archived entry. The first entry of an object of this log has the digest of
// the entry before it, and so vouches for the object that ends there.
func (w *worker) listInheritable(ctx context.Context, generation events.Instant, last uint64) (own []logObject, _ error) {
	all, err := w.store.listLog(ctx, generation, 0)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(o logObject) bool { return o.Seq >= last || o.size == 0 })
	links, vouched := w.readArchivedLinks(ctx, all), map[uint64]events.Digest{}
	for i, o := range all { // newest first
		digest := vouched[o.Seq]
		if digest != o.SHA256 {
			digest, err = w.source.Digest(ctx, o.Seq)
			if err != nil && !errors.Is(err, eventlog.ErrArchive) {
				return nil, err
			}
		}
		if digest == o.SHA256 {
			own, vouched[o.first-1] = append(own, o), links[i]
		}
	}
	return own, nil
}

// readArchivedLinks returns, for each object, the digest that it records for the entry before it. The
// digest is empty if that entry is not archived, or if the object cannot be read.
func (w *worker) readArchivedLinks(ctx context.Context, all []logObject) []events.Digest {
	links, unarchived := make([]events.Digest, len(all)), w.source.FirstUnarchived()
	inParallel(len(all), func(i int) {
		if o := all[i]; o.first > 1 && o.first <= unarchived {
			links[i] = w.readLink(ctx, o)
		}
	})
	return links
}

func (w *worker) readLink(ctx context.Context, o logObject) events.Digest {
	start, err := w.store.bucket.GetRange(ctx, o.name(), 0, min(o.size, firstEntryBytes))
	if err != nil {
		return ""
	}
	lines, err := newLineReader(start)
	if err != nil {
		return ""
	}
	defer lines.close()
	line, _ := lines.next() // an entry that cannot be read has no header
	if h := archive.HeaderOf(line); h.Seq == o.first {
		return h.Prev
	}
	return ""
}

// selectUncopied returns the sources that a reader would need beside the listed objects. The newest
// come first, because another copy of the ledger may be about to merge them.
func (w *worker) selectUncopied(sources, listed []logObject) []logObject {
	listed = slices.DeleteFunc(slices.Clone(listed), func(o logObject) bool { return o.size == 0 })
	// Of two objects with the same entries, the newer generation's is the needed one.
	needed, _ := splitCovered(slices.Concat(sources, listed))
	slices.Reverse(needed)
	return slices.DeleteFunc(needed, func(o logObject) bool { return o.Generation == w.generation })
}

// copyObjects copies objects into the worker's generation. It returns no error, because only a
// listing shows which copies exist.
func (w *worker) copyObjects(ctx context.Context, sources []logObject) {
	var failures atomic.Int64 // in a row, apart from those that concern only one object
	var failure atomic.Pointer[error]
	inParallel(len(sources), func(i int) {
		if failures.Load() >= maxCopyFailures {
			return
		}
		err := w.store.bucket.Copy(ctx, sources[i].name(), sources[i].copyIn(w.generation).name())
		if err == nil {
			failures.Store(0)
			return
		}
		failure.CompareAndSwap(nil, &err)
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, objectstore.ErrColdStorage) {
			failures.Add(1)
		}
	})
	if err := failure.Load(); err != nil && ctx.Err() == nil {
		w.logger.Warn("the store has not copied every object into the backup's new generation; uploading the others", "error", *err)
	}
}

// inParallel calls do for each index below n, and returns when all calls have.
func inParallel(n int, do func(i int)) {
	var calls errgroup.Group
	calls.SetLimit(concurrentRequests)
	for i := range n {
		calls.Go(func() error { do(i); return nil })
	}
	_ = calls.Wait() // no call fails
}
