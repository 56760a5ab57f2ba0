package backupstore

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/eventlog"
)

// A logCheck records how far a writer has checked a log object.
type logCheck struct {
	isOwn bool // the log has the object's last entry
	// isIntact is set if the object was written or verified. It applies to the version that has
	// the given ETag, or to the next version that is listed if the ETag is empty.
	isIntact bool
	etag     string
	loss     loss // why the object cannot be restored, if it cannot
}

// recentObjects is how many of the newest objects a writer compares with its log. Their hash chain
// covers the older objects, except for those that overlap.
const recentObjects = 64

// listLog lists the generation's log objects, newest first. It lists only the newest ones of a large
// and complete generation.
func (w *worker) listLog(ctx context.Context) ([]logObject, error) {
	if w.keepsListing && w.listing == nil {
		return w.store.listLog(ctx, w.generation, 0)
	}
	newest, err := w.store.listLog(ctx, w.generation, 2*recentObjects)
	switch {
	case err != nil:
		return nil, err
	case len(newest) > 0 && !slices.ContainsFunc(newest, logObject.isComplete):
		return w.store.listLog(ctx, w.generation, 0)
	case !w.keepsListing || len(newest) < 2*recentObjects:
		return newest, nil
	}
	oldest := newest[len(newest)-1].name()
	i := slices.IndexFunc(w.listing, func(o logObject) bool { return o.name() == oldest })
	if i < 0 {
		return w.store.listLog(ctx, w.generation, 0)
	}
	return append(newest, w.listing[i+1:]...), nil
}

// listOwnLog lists the generation's log objects, and returns an error if another writer has stored
// different entries (invariant B6).
func (w *worker) listOwnLog(ctx context.Context) ([]logObject, error) {
	all, err := w.listLog(ctx)
	if err != nil {
		return nil, err
	}
	w.listing = all
	checks := make(map[string]logCheck, len(all))
	for _, o := range all {
		c := w.log[o.name()]
		c.isIntact, c.etag = c.isIntact && (c.etag == "" || c.etag == o.etag), o.etag
		checks[o.name()] = c
	}
	w.log = checks
	reached := uint64(math.MaxUint64) // the first entry of the newer objects
	for i, o := range all {
		if i < recentObjects || o.Seq >= reached || i+1 < len(all) && all[i+1].Seq >= o.first || o.LedgerID != w.ledger {
			if err := w.checkIsOwn(ctx, o); errors.Is(err, eventlog.ErrArchive) {
				break // the remaining objects are archived too, and that must not stop the backup
			} else if err != nil {
				return nil, err
			}
		}
		reached = min(reached, o.first)
	}
	return all, nil
}

func (w *worker) checkIsOwn(ctx context.Context, o logObject) error {
	c := w.log[o.name()]
	if c.isOwn {
		return nil
	}
	digest, err := w.source.Digest(ctx, o.Seq)
	if err != nil {
		return err
	}
	if digest != o.SHA256 {
		return w.foreignError(o.End)
	}
	c.isOwn = true
	w.log[o.name()] = c
	return nil
}

// copyLog writes the entries from `first` to `last` that no object has, and returns a new listing.
func (w *worker) copyLog(ctx context.Context, all []logObject, first, last uint64) ([]logObject, error) {
	isNew := !slices.ContainsFunc(all, logObject.isComplete)
	needed, _ := splitCovered(all)
	next, newest, hasSkipped := first, "", false
	for _, following := range append(needed, logObject{first: last + 1}) {
		for end := min(following.first-1, last); next <= end; {
			o, body, err := w.readEntries(ctx, next, end, 2*w.fullBytes, true)
			if errors.Is(err, eventlog.ErrArchive) && w.canSkipArchived(ctx, next, isNew) {
				next, hasSkipped = w.source.FirstUnarchived(), true
				continue
			}
			if err != nil {
				return nil, err
			}
			o.partial = isNew && o.Seq < last
			if isNew && !o.partial && !hasSkipped {
				if err := w.checkNoHole(ctx, o.first); err != nil {
					return nil, err
				}
			}
			if err := w.putLogObject(ctx, o, body); err != nil {
				return nil, err
			}
			next, newest = o.Seq+1, o.name()
		}
		next = max(next, following.Seq+1)
	}
	if newest == "" {
		return all, nil
	}
	all, err := w.listAfterWriting(ctx, newest)
	if err != nil {
		return nil, err
	}
	return all, w.checkNewestGeneration(ctx)
}

// canSkipArchived reports whether the archived entries from `next` on may be left out (invariant B9). A
// new generation with a hole must not hide an older one that can be restored.
func (w *worker) canSkipArchived(ctx context.Context, next uint64, isNewGeneration bool) bool {
	if next >= w.source.FirstUnarchived() {
		return false
	}
	if !isNewGeneration {
		return true
	}
	_, err := w.store.End(ctx)
	return errors.Is(err, ErrAbsent)
}

// checkNoHole returns an error unless the store lists every entry before the given one (invariant B3).
func (w *worker) checkNoHole(ctx context.Context, before uint64) error {
	all, err := w.store.listLog(ctx, w.generation, 0)
	if err != nil {
		return err
	}
	if next := lastBeforeHole(all, 0) + 1; next < before {
		return unreachable(fmt.Errorf("%s does not list the new generation's object with entry %d", w.store.bucket.URL(""), next))
	}
	return nil
}

func (w *worker) listAfterWriting(ctx context.Context, name string) ([]logObject, error) {
	for range 2 {
		all, err := w.listOwnLog(ctx)
		if _, listed := w.log[name]; err != nil || listed {
			return all, err
		}
		w.listing = nil // the object may be an old one
	}
	return nil, w.unlistedError(name)
}

// readEntries encodes the log's entries from `first` to `last`, or fewer if they exceed maxBytes.
func (w *worker) readEntries(ctx context.Context, first, last uint64, maxBytes int64, areNew bool) (logObject, []byte, error) {
	o := logObject{first: first, End: End{LedgerID: w.ledger, Generation: w.generation, Seq: first - 1}}
	var out lineWriter
	for o.Seq < last && int64(len(out.frames)) < maxBytes {
		bodies, err := w.source.Bodies(ctx, o.Seq+1)
		if err != nil {
			return o, nil, err
		}
		for _, body := range bodies[:min(uint64(len(bodies)), last-o.Seq)] {
			h := archive.HeaderOf(body)
			if h.Seq != o.Seq+1 || o.SHA256 != "" && h.Prev != o.SHA256 {
				return o, nil, fmt.Errorf("entry %d does not continue the log's hash chain", o.Seq+1)
			}
			o.Seq, o.Time, o.SHA256 = h.Seq, h.Time, events.DigestBytes(body)
			if err := w.noteShreds(ctx, h.Seq, w.source.Shredded(body), areNew); err != nil {
				return o, nil, err
			}
			if out.add(body); int64(len(out.frames)) >= maxBytes {
				break
			}
		}
	}
	// The hash chain does not cover the last entry.
	digest, err := w.source.Digest(ctx, o.Seq)
	if err == nil && digest != o.SHA256 {
		err = fmt.Errorf("entry %d changed while it was read", o.Seq)
	}
	return o, out.flush(), err
}

func (w *worker) putLogObject(ctx context.Context, o logObject, body []byte) error {
	err := w.put(ctx, o.name(), body)
	if err == nil {
		w.log[o.name()] = logCheck{isOwn: true, isIntact: true}
	}
	return err
}

// rewriteLogObject writes the entries from `first` to the end of an object as one object, and
// returns its name. It reads them from the log, so damage in the old objects is not copied.
func (w *worker) rewriteLogObject(ctx context.Context, first uint64, last logObject) (string, error) {
	if err := w.checkIsOwn(ctx, last); err != nil {
		return "", err
	}
	o, body, err := w.readEntries(ctx, first, last.Seq, math.MaxInt64, false)
	if err != nil {
		return "", err
	}
	o.partial = last.partial
	return o.name(), w.putLogObject(ctx, o, body)
}

// compactLog merges small objects and deletes the objects that others cover (invariant B5). It
// returns the objects that remain.
func (w *worker) compactLog(ctx context.Context, all []logObject, last uint64) ([]logObject, error) {
	var readableFrom uint64
	for {
		newer := 0 // these may not have been listed by their writer yet
		for newer < len(all) && all[newer].Seq > last {
			newer++
		}
		needed, covered := splitCovered(all[newer:])
		if len(needed) == 0 || needed[len(needed)-1].partial { // another writer is still catching up
			return needed, nil
		}
		if err := w.deleteCovered(ctx, covered); err != nil {
			return nil, err
		}
		sizes := make([]int64, len(needed))
		for i, o := range needed {
			sizes[i] = o.size
			if o.first < readableFrom {
				sizes[i] = w.fullBytes // a full object is not merged
			}
		}
		begin, end := w.nextMerge(sizes)
		if begin == end {
			return needed, nil
		}
		name, err := w.rewriteLogObject(ctx, needed[begin].first, needed[end-1])
		if errors.Is(err, eventlog.ErrArchive) && readableFrom == 0 {
			readableFrom = w.source.FirstUnarchived()
			continue
		}
		if err == nil {
			all, err = w.listAfterWriting(ctx, name)
		}
		if err != nil {
			return nil, err
		}
	}
}

func (w *worker) deleteCovered(ctx context.Context, covered []logObject) error {
	slices.SortStableFunc(covered, func(a, b logObject) int { return a.Written.Compare(b.Written) })
	for _, o := range covered {
		if err := w.checkIsOwn(ctx, o); errors.Is(err, eventlog.ErrArchive) {
			continue
		} else if err != nil {
			return err
		}
		if isDeleted, err := w.delete(ctx, o.name()); !isDeleted {
			return err
		}
		if len(w.listing) > 2*recentObjects && o.Seq <= w.listing[2*recentObjects-1].Seq {
			w.listing = nil // listing the newest objects would not reveal this deletion
		}
	}
	return nil
}
