package backupstore

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/internal/queuediff"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// A Source is the ledger that a [Writer] copies.
type Source interface {
	// Last returns the sequence number of the log's last entry.
	Last(ctx context.Context) (uint64, error)
	// FirstUnarchived returns the first entry that can be read without the archive.
	FirstUnarchived() uint64
	// Bodies returns the stored bytes of one or more consecutive entries.
	Bodies(ctx context.Context, from uint64) ([][]byte, error)
	// Digest returns the verified digest of an entry, or "" if the log ends before that entry.
	Digest(ctx context.Context, seq uint64) (events.Digest, error)

	// Queue returns how the queue has changed since a cursor.
	Queue(ctx context.Context, since queuediff.Cursor) (QueueChange, error)

	// PayloadState describes the payload stream. It returns nil if there is none.
	PayloadState(ctx context.Context) (*StreamState, error)
	// PayloadSubjects calls `use` with the subject of each payload.
	PayloadSubjects(ctx context.Context, use func(subject string)) error
	// Payloads returns the next payloads from a stream sequence number on, or none at the end.
	Payloads(ctx context.Context, from uint64) ([]archive.Message, error)
	// Unfinished returns those of the given subjects that an unfinished effect refers to.
	Unfinished(subjects map[string]bool) (map[string]bool, error)
}

// A StreamState summarizes a stream.
type StreamState struct {
	Created     events.Instant
	Count, Last uint64
}

// A ForeignEntryError reports that the backup has an entry of this ledger that is not in the
// writer's log, or that belongs to a newer generation (invariant B6).
type ForeignEntryError struct {
	Location string
	End      End
}

func (e *ForeignEntryError) Error() string {
	return fmt.Sprintf("the backup in %s has an entry %d that is not in this log; either another copy of the ledger writes to "+
		"that backup, or this log was rolled back", e.Location, e.End.Seq)
}

// A Writer keeps a backup in object storage up to date. It derives all of its work from listings,
// and its fields are only caches. A Writer is not safe for concurrent use.
type Writer struct {
	store  objects
	ledger events.LedgerID
	source Source
	logger *slog.Logger

	fullBytes       int64 // an object of this size is not merged with others
	maxSmallObjects int   // the newest small objects are merged when there are this many

	generation events.Instant
	log        map[string]logCheck     // by name
	payloads   map[string]payloadIndex // by name
	// nextPayload is the stream sequence number at which new payloads are expected, or 0.
	nextPayload uint64
	// synced is the payload stream at the last update, if the backup then had exactly its payloads.
	synced *StreamState
	// hasUnknownChanges is set if a listing shows changes to the payloads that this writer did not make.
	hasUnknownChanges bool
	updates           int

	// replaced has the payload objects that have left the index, and are not deleted yet.
	replaced map[string]objectstore.Object

	unrestorable []string // see [Writer.Unrestorable]
	undeleted    error    // see [Writer.Undeleted]

	index    revision // as last written
	queue    storedQueue
	queueErr error // see [Writer.QueueError]
}

// NewWriter returns a writer for an s3:// URL. It does not contact the store.
func NewWriter(location string, ledger events.LedgerID, source Source, logger *slog.Logger) (*Writer, error) {
	b, err := objectstore.Open(location)
	if err != nil {
		return nil, unreachable(err)
	}
	return &Writer{store: objects{b}, ledger: ledger, source: source, logger: logger, fullBytes: 4 << 20, maxSmallObjects: 32,
		replaced: map[string]objectstore.Object{}}, nil
}

// Write brings a generation of the backup up to date, removes shredded payloads from it, and
// compacts it. After an error or a crash, the backup has everything that it had before.
func (w *Writer) Write(ctx context.Context, generation events.Instant) error {
	if generation != w.generation {
		clear(w.replaced)
	}
	w.generation, w.undeleted = generation, nil
	if err := w.checkNewestGeneration(ctx); err != nil {
		return err
	}
	log, err := w.listOwnLog(ctx)
	if err != nil {
		return err
	}
	// See invariant B4 for the order of these steps.
	queue, err := w.readQueue(ctx)
	if err != nil {
		return err
	}
	last, err := w.source.Last(ctx)
	if err != nil {
		return err
	}
	payloads, err := w.copyPayloads(ctx)
	if err != nil {
		return err
	}
	if len(queue.listed) == 0 { // a complete generation always has a queue
		if err := w.writeQueue(ctx, queue); err != nil {
			return err
		}
	}
	if log, err = w.copyLog(ctx, log, last); err != nil {
		return err
	}
	if err := w.writeQueue(ctx, queue); err != nil {
		return err
	}
	if err := w.compactPayloads(ctx, payloads, last); err != nil {
		return err
	}
	if log, err = w.compactLog(ctx, log); err != nil {
		return err
	}
	if err := w.scrubLog(ctx, log); err != nil {
		return err
	}
	w.unrestorable = w.describeLosses(log)
	return nil
}

// checkNewestGeneration returns an error if the backup is another ledger's, or if a restored copy
// of this ledger has taken it over.
func (w *Writer) checkNewestGeneration(ctx context.Context) error {
	end, err := w.store.End(ctx)
	switch {
	case errors.Is(err, ErrAbsent):
		return nil
	case err != nil:
		return err
	case end.LedgerID != w.ledger || end.Generation > w.generation:
		return w.foreignError(end)
	}
	return nil
}

func (w *Writer) foreignError(end End) error {
	if end.LedgerID != w.ledger {
		return fmt.Errorf("%s contains the backup of a different ledger, %s; give each ledger its own prefix", w.store.bucket.URL(""), end.LedgerID)
	}
	return &ForeignEntryError{Location: w.store.bucket.URL(""), End: end}
}

func (w *Writer) put(ctx context.Context, name string, body []byte) error {
	return unreachable(w.store.bucket.Put(ctx, name, body))
}

// delete deletes an object that has been replaced, unless the store refuses (invariant B10). A lock
// on older objects ends first, so callers begin with the oldest, and stop at the first refusal.
func (w *Writer) delete(ctx context.Context, name string) (isDeleted bool, err error) {
	err = w.store.bucket.Delete(ctx, name)
	if errors.Is(err, objectstore.ErrRefused) {
		w.undeleted = err
		return false, nil
	}
	return err == nil, unreachable(err)
}

// Undeleted returns a deletion that the store refused during the last update, or nil.
func (w *Writer) Undeleted() error { return w.undeleted }

func (w *Writer) unlistedError(name string) error {
	return unreachable(fmt.Errorf("the store accepted %s, but does not list it", w.store.bucket.URL(name)))
}

// nextMerge returns the range of consecutive objects that should become one, or an empty range. It
// leaves at most one small object between two full ones. Among the newest small objects it skips
// those that are larger than all later ones together, so that each byte is rewritten only a few
// times.
func (w *Writer) nextMerge(sizes []int64) (begin, end int) {
	for begin < len(sizes) {
		var total int64
		for end = begin; end < len(sizes) && sizes[end] < w.fullBytes; end++ {
			total += sizes[end]
		}
		if isNewest := end == len(sizes); end-begin < 2 || isNewest && end-begin < w.maxSmallObjects {
			begin = end + 1
			continue
		}
		for ; end == len(sizes) && end-begin > 2 && 2*sizes[begin] > total; begin++ {
			total -= sizes[begin]
		}
		for ; end-begin > 2 && total-sizes[end-1] >= w.fullBytes; end-- {
			total -= sizes[end-1]
		}
		return begin, end
	}
	return 0, 0
}

func appendMessage(body []byte, m archive.Message) ([]byte, error) {
	line, err := json.Marshal(m, json.Deterministic(true))
	return append(append(body, line...), '\n'), err
}

func encodeMessages(all []archive.Message) (body []byte, err error) {
	for _, m := range all {
		if body, err = appendMessage(body, m); err != nil {
			return nil, err
		}
	}
	return body, nil
}

// A revision identifies one version of an object that is replaced as a whole.
type revision struct{ name, etag string }

func (r revision) isNewest(listed []objectstore.Object) bool {
	last := len(listed) - 1
	return last >= 0 && listed[last].Name == r.name && listed[last].ETag == r.etag
}

func (r revision) contains(body []byte) bool { return strings.HasSuffix(r.name, messageSuffix(body)) }

// writeRevision stores a body under the revision that follows the listed ones, and deletes those.
func (w *Writer) writeRevision(ctx context.Context, prefix string, listed []objectstore.Object, body []byte) (revision, error) {
	var number uint64
	if len(listed) > 0 {
		digits, _, _ := strings.Cut(listed[len(listed)-1].Name[len(prefix):], "_")
		number, _ = strconv.ParseUint(digits, 10, 64) // the listing has only well-formed names
	}
	name := fmt.Sprintf("%s%014d%s", prefix, number+1, messageSuffix(body))
	if err := w.put(ctx, name, body); err != nil {
		return revision{}, err
	}
	listed, err := w.store.listMessages(ctx, prefix)
	if err != nil {
		return revision{}, err
	}
	i := slices.IndexFunc(listed, func(o objectstore.Object) bool { return o.Name == name })
	if i < 0 {
		return revision{}, w.unlistedError(name)
	}
	return revision{name, listed[i].ETag}, w.deleteOlderRevisions(ctx, listed[:i+1])
}

// deleteOlderRevisions deletes all listed revisions but the last.
func (w *Writer) deleteOlderRevisions(ctx context.Context, listed []objectstore.Object) error {
	for i := range len(listed) - 1 {
		if isDeleted, err := w.delete(ctx, listed[i].Name); !isDeleted {
			return err
		}
	}
	return nil
}
