package backupstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// A payloadBatch is a payload object that is being assembled.
type payloadBatch struct {
	ids  []PayloadID
	body []byte
}

func (b *payloadBatch) add(m archive.Message) (err error) {
	b.ids = append(b.ids, IDOf(&m))
	b.body, err = appendMessage(b.body, m)
	return err
}

func (w *worker) nameOf(b *payloadBatch) string {
	first, last := slices.MinFunc(b.ids, PayloadID.compare), slices.MaxFunc(b.ids, PayloadID.compare)
	return fmt.Sprintf("%s%014d-%014d%s", payloadPrefixOf(w.generation), first.Seq, last.Seq, messageSuffix(b.body))
}

// payloadRange returns the sequence numbers in the well-formed name of a payload object.
func payloadRange(name string) (first, last uint64) {
	span, _, _ := strings.Cut(name[strings.LastIndexByte(name, '/')+1:], "_")
	low, high, _ := strings.Cut(span, "-")
	first, _ = strconv.ParseUint(low, 10, 64)
	last, _ = strconv.ParseUint(high, 10, 64)
	return first, last
}

// putListed writes an object of messages, and returns it as the store lists it.
func (w *worker) putListed(ctx context.Context, name string, body []byte) (objectstore.Object, error) {
	if err := w.put(ctx, name, body); err != nil {
		return objectstore.Object{}, err
	}
	listed, err := w.store.listMessages(ctx, name)
	if len(listed) == 0 {
		return objectstore.Object{}, cmp.Or(err, w.unlistedError(name))
	}
	return listed[0], err
}

// readIDs returns the payloads that an object has.
func (w *worker) readIDs(ctx context.Context, name string) (ids []PayloadID, err error) {
	err = w.store.readMessages(ctx, name, func(m archive.Message) error { ids = append(ids, IDOf(&m)); return nil })
	slices.SortFunc(ids, PayloadID.compare)
	return ids, err
}

// isLost reports whether an error means that an object will not be readable at the next attempt.
func isLost(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, objectstore.ErrColdStorage) || errors.Is(err, fs.ErrNotExist)
}

// copyPayloads writes the payloads that follow the last one that was copied. It returns the state of
// the stream that the backup has caught up with, or nil if there is no stream.
func (w *Writer) copyPayloads(ctx context.Context) (*StreamState, error) {
	if deadline, isLimited := ctx.Deadline(); isLimited { // the log needs time, too
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	s, err := w.source.PayloadState(ctx)
	if s == nil && err == nil {
		w.copied = nil
	}
	if s == nil {
		return nil, err
	}
	if w.copied == nil { // a new generation must not be complete before it has the record
		_ = w.recordExpiry(ctx, s.ExpiredUpTo) // upkeep retries, and reports a failure
	}
	if err := w.checkResumePoint(ctx, s); err != nil {
		return nil, err
	}
	var batch payloadBatch
	flush := func() error {
		b := batch
		batch = (payloadBatch{})
		if len(b.ids) == 0 {
			return nil
		}
		name := w.nameOf(&b)
		w.handover.reserve(name)
		_, err := w.putListed(ctx, name, b.body)
		if err == nil {
			w.copied = &b.ids[len(b.ids)-1]
		}
		return err
	}
	err = EachPayload(ctx, w.source, w.copied.Seq+1, s.Last, func(m archive.Message) error {
		if err := batch.add(m); err != nil || int64(len(batch.body)) < w.fullBytes {
			return err
		}
		return flush()
	})
	return s, cmp.Or(err, flush())
}

// checkResumePoint sets w.copied to a payload of the stream's present history.
func (w *Writer) checkResumePoint(ctx context.Context, s *StreamState) error {
	if w.copied != nil {
		if canResume, err := CanResumeAfter(ctx, w.source, s, *w.copied); canResume || err != nil {
			return err
		}
	}
	id, err := w.findResumePoint(ctx, s)
	if err == nil {
		w.copied, w.resumptions = &id, w.resumptions+1
	}
	return err
}

// findResumePoint returns one of the newest payloads that both the backup and the stream have, or
// the zero value. It normally reads one object.
func (w *Writer) findResumePoint(ctx context.Context, s *StreamState) (PayloadID, error) {
	listed, err := w.store.listMessages(ctx, payloadPrefixOf(w.generation))
	if err != nil {
		return PayloadID{}, err
	}
	for _, o := range slices.Backward(listed) {
		if first, last := payloadRange(o.Name); first > s.Last || last < s.First {
			continue
		}
		ids, err := w.readIDs(ctx, o.Name)
		if isLost(err) || err == nil && len(ids) == 0 {
			continue
		}
		if err != nil {
			return PayloadID{}, err
		}
		if id, err := w.findNewestKept(ctx, s, ids); id.Seq > 0 || err != nil {
			return id, err
		}
	}
	return PayloadID{}, nil
}

// findNewestKept returns the last of the sorted payloads that the stream has, or the zero value.
func (w *Writer) findNewestKept(ctx context.Context, s *StreamState, ids []PayloadID) (PayloadID, error) {
	for _, id := range slices.Backward(ids) {
		if id.time < s.Since || id.Seq > s.Last || id.Seq < s.First {
			continue
		}
		m, err := w.source.NextPayload(ctx, id.Seq)
		if err != nil {
			return PayloadID{}, err
		}
		if m != nil && IDOf(m) == id {
			return id, nil
		}
	}
	return PayloadID{}, nil
}
