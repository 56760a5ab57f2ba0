package backupstore

import (
	"context"
	"errors"
	"slices"

	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// keptSubject marks the last line of a copy of the queue that the backup's log may have overtaken
// (invariant B11). Its Seq is the entry at which that log ended before. The subject names no principal,
// so older versions skip the line.
const keptSubject = "outdated"

func isKeptMark(m archive.Message) bool { return m.Subject == keptSubject }

// A Queue is a backup's copy of the request queue.
type Queue struct {
	Requests []archive.Message // see [Queue.Decrypt]

	End      End    // of the backup's log; zero if that is absent
	AsOf     uint64 // the last entry at which the copy was current
	isMarked bool
}

// ReadQueue returns the copy of the queue in a backup.
func ReadQueue(ctx context.Context, s Store) (q Queue, err error) {
	// A running writer marks the copy before it extends the log, so the log's end is read first.
	if q.End, err = s.End(ctx); errors.Is(err, ErrUnreachable) {
		return q, err
	}
	q.AsOf = q.End.Seq
	err = s.Requests(ctx, func(m archive.Message) error {
		if isKeptMark(m) {
			q.AsOf, q.isMarked = min(q.AsOf, m.Seq), true
		} else {
			q.Requests = append(q.Requests, m)
		}
		return nil
	})
	if err == nil {
		q.Requests, err = applyRemovals(q.Requests)
	}
	return q, err
}

func (q Queue) withMark() []archive.Message {
	return append(slices.Clip(q.Requests), archive.Message{Seq: q.AsOf, Time: q.End.Time, Subject: keptSubject})
}

// KeepQueue marks the copy of the queue in a directory, so that the log can be backed up without it.
func KeepQueue(ctx context.Context, dir string) error {
	d := directory(dir)
	q, err := ReadQueue(ctx, d)
	if err != nil || q.isMarked {
		return err
	}
	if len(q.Requests) == 0 {
		q.AsOf = 0 // the file may be missing, which proves nothing
	}
	return archive.ReplaceMessages(d.path(RequestsFile), q.withMark())
}

// keepQueue is like [KeepQueue] for the listed revisions of the queue. It returns an update that changes
// nothing more.
func (w *Writer) keepQueue(ctx context.Context, listed []objectstore.Object) (*queueUpdate, error) {
	u := &queueUpdate{listed: listed, next: storedQueue{isKept: true}}
	u.next.journal.Cursor.IsEncrypted = w.queueKey != nil
	if w.queue.isKept && (w.queueKey == nil || w.queue.journal.Cursor.IsEncrypted) {
		return u, nil
	}
	var q Queue
	end, err := w.store.End(ctx)
	if err == nil && end.Generation == w.generation && len(listed) > 0 {
		q, err = ReadQueue(ctx, w.store)
	}
	if err != nil && !errors.Is(err, ErrAbsent) {
		return nil, err
	}
	if q.Requests, err = encryptRequests(w.queueKey, q.Requests); err != nil {
		return nil, err
	}
	if u.next.tail, err = encodeMessages(q.withMark()); err != nil {
		return nil, err
	}
	u.isPending = true
	return &queueUpdate{}, w.writeQueue(ctx, u)
}

// QueueError returns the reason why the last update has kept the previous copy of the queue, or nil.
func (w *Writer) QueueError() error { return w.queueErr }
