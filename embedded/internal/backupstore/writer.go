package backupstore

import (
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/aggregate/ledger/sealed"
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

	PayloadStream
	// Shredded returns the subjects of the payloads that a stored entry records as shredded.
	Shredded(entry []byte) []string
	// IsShredded reports whether a copy of a payload with such a subject is one that was shredded by entry `last`.
	IsShredded(ctx context.Context, payload archive.Message, last uint64) (bool, error)
	// PayloadKey returns the key with which payloads and the copy of the queue are encrypted.
	PayloadKey() (*sealed.Key, error)
	// Needs returns what the log shows about payloads that the stream lacks, by subject. A payload
	// is [Required] if its effect has changed after entry `last`.
	Needs(ctx context.Context, payloads []archive.Message, last uint64) (map[string]Need, error)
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

// A Writer keeps a backup in object storage up to date. It derives all of its work from listings
// and from the source, and its fields are only caches. [Writer.Append] and [Writer.Upkeep] may run
// at the same time, but neither is safe for concurrent use.
type Writer struct {
	worker

	copied      *PayloadID // the last payload that was copied; nil if it is unknown
	resumptions int        // how often it had to be looked up

	hasCopies bool // this writer has begun the generation with copies of log objects

	queue    storedQueue
	queueKey *sealed.Key // see [QueueChange.Key]
	queueErr error       // see [Writer.QueueError]

	keeper *keeper // nil until the first upkeep
}

// shared has what the two workers of a [Writer] have in common.
type shared struct {
	store  objects
	ledger events.LedgerID
	source Source
	logger *slog.Logger

	fullBytes       int64 // an object of this size is not merged with others
	maxSmallObjects int   // the newest small objects are merged when there are this many

	handover handover
}

// A worker is one goroutine's view of a generation.
type worker struct {
	*shared
	generation events.Instant
	log        map[string]logCheck // by name
	undeleted  error               // a deletion that the store has refused

	// keepsListing is set if the worker needs all log objects. It then lists only the newest ones
	// again, and takes the others from `listing`, unless that is nil.
	keepsListing bool
	listing      []logObject
}

// NewWriter returns a writer for an s3:// URL. It does not contact the store.
func NewWriter(location string, ledger events.LedgerID, source Source, logger *slog.Logger) (*Writer, error) {
	b, err := objectstore.Open(location)
	if err != nil {
		return nil, unreachable(err)
	}
	return &Writer{worker: worker{shared: &shared{store: objects{b}, ledger: ledger, source: source, logger: logger,
		fullBytes: 4 << 20, maxSmallObjects: 32, handover: handover{reserved: map[string]bool{}}}}}, nil
}

// Append adds the new payloads and entries to a generation of the backup, and updates its queue.
// After an error or a crash, the backup has everything that it had before.
func (w *Writer) Append(ctx context.Context, generation events.Instant) error {
	if generation != w.generation {
		w.copied, w.hasCopies = nil, false
	}
	w.generation, w.undeleted = generation, nil
	if err := w.checkNewestGeneration(ctx); err != nil {
		return err
	}
	log, err := w.listOwnLog(ctx)
	if err != nil {
		return err
	}
	first := uint64(1)
	if i := slices.IndexFunc(log, logObject.isComplete); i >= 0 {
		first = log[i].Seq + 1
	} else {
		w.copied = nil // the payloads may have been deleted with the log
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
	stream, payloadErr := w.copyPayloads(ctx)
	if len(queue.listed) == 0 { // a complete generation always has a queue
		if err := w.writeQueue(ctx, queue); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(log, logObject.isComplete) {
		if log, err = w.inheritLog(ctx, log, last); err != nil {
			return err
		}
	}
	if _, err = w.copyLog(ctx, log, first, last); err != nil {
		return err
	}
	if err := w.writeQueue(ctx, queue); err != nil {
		return err
	}
	w.handover.publish(progress{appended: generation, last: last, refusal: w.undeleted, hasCopies: w.hasCopies, queueKey: w.queueKey,
		stream: stream, arePayloadsBehind: payloadErr != nil, resumptions: w.resumptions})
	if payloadErr != nil {
		return fmt.Errorf("%w: %w", ErrPayloadsBehind, payloadErr)
	}
	return nil
}

// checkNewestGeneration returns an error if the backup is another ledger's, or if a restored copy
// of this ledger has taken it over.
func (w *worker) checkNewestGeneration(ctx context.Context) error {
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

func (w *worker) foreignError(end End) error {
	if end.LedgerID != w.ledger {
		return fmt.Errorf("%s contains the backup of a different ledger, %s; give each ledger its own prefix", w.store.bucket.URL(""), end.LedgerID)
	}
	return &ForeignEntryError{Location: w.store.bucket.URL(""), End: end}
}

func (w *worker) put(ctx context.Context, name string, body []byte) error {
	return unreachable(w.store.bucket.Put(ctx, name, body))
}

// delete deletes an object that has been replaced, unless the store refuses (invariant B10). A lock
// on older objects ends first, so callers begin with the oldest, and stop at the first refusal.
func (w *worker) delete(ctx context.Context, name string) (isDeleted bool, err error) {
	err = w.store.bucket.Delete(ctx, name)
	if errors.Is(err, objectstore.ErrRefused) {
		w.undeleted = err
		return false, nil
	}
	return err == nil, unreachable(err)
}

func (w *worker) unlistedError(name string) error {
	return unreachable(fmt.Errorf("the store accepted %s, but does not list it", w.store.bucket.URL(name)))
}

// nextMerge returns the range of consecutive objects that should become one, or an empty range. It
// leaves at most one small object between two full ones. Among the newest small objects it skips
// those that are larger than all later ones together, so that each byte is rewritten only a few
// times.
func (w *worker) nextMerge(sizes []int64) (begin, end int) {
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
func (w *worker) writeRevision(ctx context.Context, prefix string, listed []objectstore.Object, body []byte) (revision, error) {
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
func (w *worker) deleteOlderRevisions(ctx context.Context, listed []objectstore.Object) error {
	for i := range len(listed) - 1 {
		if isDeleted, err := w.delete(ctx, listed[i].Name); !isDeleted {
			return err
		}
	}
	return nil
}
