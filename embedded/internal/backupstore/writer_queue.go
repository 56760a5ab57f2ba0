package backupstore

import (
	"context"
	"slices"

	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// partSubject marks a line of a revision that stands for the lines of another object, whose name is its data.
const partSubject = "part"

// A storedQueue is a copy of the queue in object storage. Its revision names the parts, and ends with the tail.
type storedQueue struct {
	journal  QueueJournal
	revision revision
	parts    []revision // a part has no ETag until it is listed
	tail     []byte
	isKept   bool // see [Writer.keepQueue]
}

// A queueUpdate is the queue as it was read, and the revisions that it replaces.
type queueUpdate struct {
	listed    []objectstore.Object
	isPending bool
	next      storedQueue
	part      []byte // the contents of the last part, if that is new
}

// listQueue returns the revisions of the queue. It forgets the writer's copy unless that is intact and the
// newest. Unused parts that may be another writer's are deleted only here, one update after their replacement,
// so that a deposed writer's last update does not delete its successor's parts.
func (w *Writer) listQueue(ctx context.Context) (revisions []objectstore.Object, _ error) {
	listed, err := w.store.bucket.List(ctx, requestPrefixOf(w.generation), "", 0)
	if err != nil {
		return nil, unreachable(err)
	}
	unused := map[string]string{} // ETags by name
	for _, o := range listed {
		if messageNamePattern.MatchString(o.Name) {
			revisions = append(revisions, o)
		} else if queuePartPattern.MatchString(o.Name) {
			unused[o.Name] = o.ETag
		}
	}
	isIntact := w.queue.revision.isNewest(revisions)
	for i, part := range w.queue.parts {
		etag, isListed := unused[part.name]
		isIntact = isIntact && isListed && (part.etag == "" || part.etag == etag)
		w.queue.parts[i].etag = etag
		delete(unused, part.name)
	}
	if !isIntact {
		w.queue = storedQueue{}
		return revisions, nil
	}
	slices.SortFunc(listed, func(a, b objectstore.Object) int { return a.Modified.Compare(b.Modified) })
	for _, o := range listed {
		if _, isUnused := unused[o.Name]; isUnused {
			if isDeleted, err := w.delete(ctx, o.Name); !isDeleted {
				return revisions, err
			}
		}
	}
	return revisions, nil
}

func (w *Writer) readQueue(ctx context.Context) (*queueUpdate, error) {
	listed, err := w.listQueue(ctx)
	if err != nil {
		return nil, err
	}
	var c QueueChange
	c, w.queueErr = w.source.Queue(ctx, w.queue.journal.Cursor)
	w.queueKey = c.Key
	if w.queueErr != nil {
		return w.keepQueue(ctx, listed)
	}
	u := &queueUpdate{listed: listed, next: w.queue, isPending: true}
	lines, replaces, err := u.next.journal.apply(ctx, c, func(ctx context.Context, use func(archive.Message) error) error {
		return w.store.readQueueRevision(ctx, w.queue.revision.name, use)
	})
	if err != nil {
		w.queue = storedQueue{} // the next update copies the whole queue
		return nil, err
	}
	if c.IsEmpty() {
		w.queue.journal, u.isPending = u.next.journal, false
		return u, nil
	}
	if replaces {
		u.next = storedQueue{journal: u.next.journal}
	}
	body, err := encodeMessages(lines)
	u.next.tail = append(u.next.tail, body...)
	if len(u.next.tail) > shortQueueBytes {
		u.part, u.next.tail = u.next.tail, nil
		u.next.parts = append(u.next.parts, revision{name: requestPrefixOf(w.generation) + partSubject + messageSuffix(u.part)})
	}
	return u, err
}

func (w *Writer) writeQueue(ctx context.Context, u *queueUpdate) (err error) {
	if !u.isPending {
		return w.deleteOlderRevisions(ctx, u.listed)
	}
	u.isPending = false
	var body []byte
	for _, part := range u.next.parts {
		if body, err = appendMessage(body, archive.Message{Subject: partSubject, Data: []byte(part.name)}); err != nil {
			return err
		}
	}
	body = append(body, u.next.tail...)
	if w.queue.revision.contains(body) {
		w.queue.journal = u.next.journal
		return w.deleteOlderRevisions(ctx, u.listed)
	}
	if u.part != nil {
		if err := w.put(ctx, u.next.parts[len(u.next.parts)-1].name, u.part); err != nil {
			return err
		}
	}
	previous := w.queue.parts
	w.queue = u.next
	w.queue.revision, err = w.writeRevision(ctx, requestPrefixOf(w.generation), u.listed, body)
	// No other writer has a part of the same name if it is encrypted, so it can go at once (invariant B19).
	for _, part := range previous {
		if err == nil && w.queueKey != nil && !slices.ContainsFunc(w.queue.parts, func(p revision) bool { return p.name == part.name }) {
			_, err = w.delete(ctx, part.name)
		}
	}
	return err
}
