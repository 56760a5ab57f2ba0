package backupstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/objectstore"
)

// A loss is a reason why entries cannot be restored from the backup.
type loss string

const (
	lossMissing loss = "are missing, and cannot be read from the archive"
	lossDamaged loss = "are damaged, and cannot be read from the archive"
	lossCold    loss = "are in cold storage (InvalidObjectState)"
)

// scrubLog verifies some of the objects that this worker has neither written nor verified, newest
// first, and rewrites those that are damaged. The objects that have failed before come last.
func (w *worker) scrubLog(ctx context.Context, needed []logObject) error {
	w.probeOldest(ctx, needed)
	var unchecked, failed []logObject
	for _, o := range slices.Backward(needed) {
		if w.isUnchecked(o) {
			unchecked = append(unchecked, o)
		} else if w.log[o.name()].loss != "" {
			failed = append(failed, o)
		}
	}
	var read int64
	for _, o := range append(unchecked, failed...) {
		if read >= w.fullBytes {
			break
		}
		read += o.size
		if err := w.scrubObject(ctx, o); err != nil {
			return err
		}
	}
	return nil
}

func (w *worker) isUnchecked(o logObject) bool {
	c := w.log[o.name()]
	return !c.isIntact && c.loss == ""
}

// probeOldest checks whether the oldest intact object has been moved to cold storage, which does not
// change its ETag. A lifecycle rule reaches that object first.
func (w *worker) probeOldest(ctx context.Context, needed []logObject) {
	i := slices.IndexFunc(needed, func(o logObject) bool { return w.log[o.name()].isIntact })
	if i < 0 {
		return
	}
	name := needed[i].name()
	if _, err := w.store.bucket.GetRange(ctx, name, 0, 1); errors.Is(err, objectstore.ErrColdStorage) {
		c := w.log[name]
		c.isIntact, c.loss = false, lossCold
		w.log[name] = c
	}
}

func (w *worker) scrubObject(ctx context.Context, o logObject) error {
	c := w.log[o.name()]
	switch _, err := w.store.readLogObject(ctx, o); {
	case err == nil:
		c.isIntact, c.loss = true, ""
	case errors.Is(err, objectstore.ErrColdStorage):
		c.loss = lossCold
	case errors.Is(err, ErrDamaged):
		w.logger.Warn("rewriting a damaged backup object", "object", w.store.bucket.URL(o.name()))
		if _, err := w.rewriteLogObject(ctx, o.first, o); !errors.Is(err, eventlog.ErrArchive) {
			return err
		}
		c.loss = lossDamaged
	default:
		return err
	}
	w.log[o.name()] = c
	return nil
}

func (w *worker) describeLosses(needed []logObject) (all []string) {
	type span struct {
		first, last uint64
		loss        loss
	}
	var spans []span
	add := func(s span) {
		if n := len(spans); n > 0 && spans[n-1].loss == s.loss {
			spans[n-1].last = s.last
			return
		}
		spans = append(spans, s)
	}
	next := uint64(1)
	for _, o := range needed {
		if o.first > next {
			add(span{next, o.first - 1, lossMissing})
		}
		add(span{o.first, o.Seq, w.log[o.name()].loss})
		next = o.Seq + 1
	}
	for _, s := range spans {
		if s.loss != "" {
			all = append(all, fmt.Sprintf("entries %d to %d %s", s.first, s.last, s.loss))
		}
	}
	return all
}
