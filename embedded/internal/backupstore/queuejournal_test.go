package backupstore

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/effectd/effectd/embedded/internal/queuediff"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit/s3test"
)

const requestBytes = 300

// A changingQueue is a [Source] whose queue changes in steps.
type changingQueue struct {
	*model
	change QueueChange
}

func (q *changingQueue) Queue(context.Context, queuediff.Cursor) (QueueChange, error) {
	return q.change, nil
}

func (q *changingQueue) step(added, removed int) {
	c := queuediff.Change{IsWhole: len(q.queue) == 0, RemovedBytes: removed * requestBytes}
	for _, m := range q.queue[:removed] {
		c.Removed = append(c.Removed, m.Seq)
	}
	for range added {
		q.seq++
		c.Added = append(c.Added, archive.Message{Seq: q.seq, Subject: "request", Data: make([]byte, requestBytes)})
	}
	q.queue = append(q.queue[removed:], c.Added...)
	c.QueuedBytes = len(q.queue) * requestBytes
	q.change = QueueChange{Change: c}
}

func newLongQueue(t *testing.T) (*s3test.Bucket, *changingQueue, *Writer) {
	b, m, w := newBackup(t, 1)
	q := &changingQueue{model: m}
	q.queue, w.source = nil, q
	q.step(2000, 0)
	check(t, w.Write(t.Context(), 0))
	return b, q, w
}

func hasRequests(t *testing.T, s Store, want []archive.Message) bool {
	t.Helper()
	got, err := ReadQueue(t.Context(), s)
	check(t, err)
	return slices.EqualFunc(got.Requests, want, func(a, b archive.Message) bool { return a.Seq == b.Seq && bytes.Equal(a.Data, b.Data) })
}

// Invariant B12.
func TestQueueUpdateWritesOnlyItsChange(t *testing.T) {
	t.Parallel()
	b, q, w := newLongQueue(t)
	dir, journal := t.TempDir(), QueueJournal{}
	check(t, journal.Save(t.Context(), dir, q.change))
	readFile := func() []byte { text, _ := os.ReadFile(filepath.Join(dir, RequestsFile)); return text }
	for i, s := range []struct {
		added, removed         int
		mustErase, isRewritten bool
	}{
		{added: 1}, {removed: 1}, {}, {added: 200, removed: 100}, {added: 1, removed: 1},
		{removed: 1, mustErase: true, isRewritten: true},
		{removed: 900}, {removed: 300, isRewritten: true},
	} {
		file, objects := readFile(), b.Objects("requests/")
		q.step(s.added, s.removed)
		q.change.MustErase = s.mustErase
		check(t, errors.Join(journal.Save(t.Context(), dir, q.change), w.Write(t.Context(), 0)))
		q.step(0, 0)
		check(t, w.Write(t.Context(), 0))
		if !hasRequests(t, directory(dir), q.queue) || !hasRequests(t, w.store, q.queue) {
			t.Fatalf("step %d: a copy differs from the queue", i)
		}
		uploaded, stored := 0, bytes.Count(readFile(), []byte(`"request"`))
		for name, body := range b.Objects("requests/") {
			stored += bytes.Count(body, []byte(`"request"`))
			if objects[name] == nil {
				uploaded += len(body)
			}
		}
		appended, most := len(bytes.TrimPrefix(readFile(), file)), 2*requestBytes*(s.added+s.removed)
		switch {
		case s.isRewritten && stored != 2*len(q.queue):
			t.Errorf("step %d: the copies store %d requests, want %d each", i, stored, len(q.queue))
		case !s.isRewritten && (appended > most || uploaded > most+shortQueueBytes):
			t.Errorf("step %d: appended %d bytes and uploaded %d, want about %d", i, appended, uploaded, most)
		}
	}
}

func TestDamagedPartOfQueueIsReportedAndReplaced(t *testing.T) {
	t.Parallel()
	for _, damage := range [][]byte{nil, []byte("{}\n")} {
		b, q, w := newLongQueue(t)
		q.step(1, 1)
		check(t, w.Write(t.Context(), 0))
		b.Set(slices.Collect(maps.Keys(b.Objects("requests/0/part")))[0], damage)
		if _, err := ReadQueue(t.Context(), w.store); !errors.Is(err, ErrDamaged) {
			t.Errorf("error = %v, want %v", err, ErrDamaged)
		}
		if _, err := w.listQueue(t.Context()); err != nil || w.queue.parts != nil {
			t.Errorf("the writer continues from the parts %v (%v), want it to begin again", w.queue.parts, err)
		}
	}
}

// Invariant B5.
func TestInterruptedRewriteKeepsAQueue(t *testing.T) {
	t.Parallel()
	for failing, isDone := 1, false; !isDone; failing++ {
		b, q, w := newLongQueue(t)
		before, requests := slices.Clone(q.queue), 0
		q.step(1, 1500)
		ctx, kill := context.WithCancel(t.Context())
		b.Inject(func(string, string) s3test.Fault {
			requests++
			if requests < failing {
				return s3test.None
			}
			kill()
			return s3test.Fail
		})
		isDone = w.Write(ctx, 0) == nil
		kill()
		b.Inject(nil)
		if !hasRequests(t, w.store, before) && !hasRequests(t, w.store, q.queue) {
			t.Fatalf("request %d: the copy is neither the old queue nor the new one", failing)
		}
	}
}
