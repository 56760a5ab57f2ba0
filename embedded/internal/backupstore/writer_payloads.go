package backupstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// A subjectKey stands for a payload's subject, in a fraction of the memory.
type subjectKey [16]byte

func keyOf(subject string) subjectKey {
	sum := sha256.Sum256([]byte(subject))
	return subjectKey(sum[:len(subjectKey{})])
}

// A payloadIndex describes the version of a payload object that has the given ETag, or the next
// version that is listed if the ETag is empty.
type payloadIndex struct {
	etag      string
	subjects  []subjectKey
	last      uint64 // the highest stream sequence number
	isDamaged bool
}

func (p *payloadIndex) add(m archive.Message) {
	p.subjects, p.last = append(p.subjects, keyOf(m.Subject)), max(p.last, m.Seq)
}

// listPayloads lists the generation's payload objects, and reads those that are new to the writer.
// The `written` objects must be among them.
func (w *Writer) listPayloads(ctx context.Context, written ...string) ([]objectstore.Object, error) {
	listed, err := w.store.listMessages(ctx, payloadPrefixOf(w.generation))
	if err != nil {
		return nil, err
	}
	listed = slices.DeleteFunc(listed, func(o objectstore.Object) bool { return w.replaced[o.Name].Name != "" })
	indexes := make(map[string]payloadIndex, len(listed))
	for _, o := range listed {
		index, known := w.payloads[o.Name]
		if !known || index.etag != "" && index.etag != o.ETag {
			index, w.hasUnknownChanges = payloadIndex{}, true
			err := w.store.readMessages(ctx, o.Name, func(m archive.Message) error { index.add(m); return nil })
			if errors.Is(err, ErrDamaged) || errors.Is(err, objectstore.ErrColdStorage) {
				w.logger.Warn("rewriting a damaged backup object", "object", w.store.bucket.URL(o.Name), "error", err)
				index = payloadIndex{isDamaged: true}
			} else if err != nil {
				return nil, err
			}
		}
		index.etag = o.ETag
		indexes[o.Name] = index
	}
	w.hasUnknownChanges = w.hasUnknownChanges || len(indexes) != len(w.payloads)
	w.payloads = indexes
	for _, name := range written {
		if _, found := indexes[name]; !found {
			return nil, w.unlistedError(name)
		}
	}
	return listed, nil
}

// A payloadBatch is a payload object that is being assembled.
type payloadBatch struct {
	payloadIndex
	first uint64
	body  []byte
}

func (b *payloadBatch) add(m archive.Message) (err error) {
	if len(b.body) == 0 || m.Seq < b.first {
		b.first = m.Seq
	}
	b.payloadIndex.add(m)
	b.body, err = appendMessage(b.body, m)
	return err
}

// putPayloads writes and empties a batch, and adds its name to `written`. It skips an empty batch.
func (w *Writer) putPayloads(ctx context.Context, b *payloadBatch, written []string) ([]string, error) {
	if len(b.body) == 0 {
		return written, nil
	}
	name := fmt.Sprintf("%s%014d-%014d%s", payloadPrefixOf(w.generation), b.first, b.last, messageSuffix(b.body))
	if err := w.put(ctx, name, b.body); err != nil {
		return nil, err
	}
	delete(w.replaced, name)
	w.payloads[name], *b = b.payloadIndex, payloadBatch{}
	return append(written, name), nil
}

// A payloadUpdate is the state of the payloads during one update.
type payloadUpdate struct {
	// stream is nil if there is no stream, or if the backup cannot be made to match it.
	stream *StreamState
	listed []objectstore.Object
	// gone has the stored payloads that the stream did not have.
	gone map[subjectKey]bool
}

// updatesPerComparison is how often the subjects are compared although the counts match.
const updatesPerComparison = 64

// copyPayloads writes the payloads that no object has. Listing the stream's subjects takes time and
// memory, so it is skipped if the stream has only grown since the last update.
func (w *Writer) copyPayloads(ctx context.Context) (u *payloadUpdate, err error) {
	u, before := &payloadUpdate{}, w.synced
	w.synced, w.hasUnknownChanges = nil, false
	if u.stream, err = w.source.PayloadState(ctx); err != nil {
		return nil, err
	}
	if u.listed, err = w.listPayloads(ctx); err != nil || u.stream == nil {
		return u, err
	}
	if w.updates++; before != nil && !w.hasUnknownChanges && before.Created == u.stream.Created && before.Last <= u.stream.Last && w.updates%updatesPerComparison != 0 {
		count, next := before.Count, w.nextPayload
		if _, err := w.copyRange(ctx, u, before.Last+1, u.stream.Last, func(m archive.Message) (wanted, more bool) { count++; return m.Seq >= next, true }); err != nil {
			return nil, err
		}
		if count == u.stream.Count {
			w.nextPayload = max(next, u.stream.Last+1)
			return u, nil
		}
	}
	w.hasUnknownChanges = false
	return u, w.compareSubjects(ctx, u)
}

// compareSubjects copies the missing payloads, and finds those that are gone. It does not rely on
// sequence numbers, because a restore renumbers the stream.
func (w *Writer) compareSubjects(ctx context.Context, u *payloadUpdate) error {
	missing := make(map[subjectKey]bool, u.stream.Count)
	if err := w.source.PayloadSubjects(ctx, func(subject string) { missing[keyOf(subject)] = true }); err != nil {
		return err
	}
	var stored uint64
	u.gone = map[subjectKey]bool{}
	for _, index := range w.payloads {
		for _, key := range index.subjects {
			if _, isLive := missing[key]; isLive {
				missing[key] = false
			} else {
				u.gone[key] = true
			}
		}
		stored = max(stored, index.last)
	}
	maps.DeleteFunc(missing, func(_ subjectKey, isMissing bool) bool { return !isMissing })
	newest := u.stream.Last
	for _, from := range slices.Compact([]uint64{cmp.Or(w.nextPayload, stored+1), 1}) {
		if len(missing) == 0 {
			break
		}
		copied, err := w.copyRange(ctx, u, from, math.MaxUint64, func(m archive.Message) (wanted, more bool) {
			key := keyOf(m.Subject)
			wanted = missing[key]
			delete(missing, key)
			return wanted, len(missing) > 0
		})
		if err != nil {
			return err
		}
		newest = max(newest, copied)
	}
	if w.nextPayload = newest + 1; len(missing) > 0 {
		u.stream = nil
	}
	return nil
}

// copyRange writes the payloads in a range of sequence numbers that `choose` wants, until `choose`
// wants no more. It returns the sequence number of the last one.
func (w *Writer) copyRange(ctx context.Context, u *payloadUpdate, from, to uint64, choose func(archive.Message) (wanted, more bool)) (last uint64, err error) {
	var batch payloadBatch
	var written []string
	for more := true; more && from <= to; {
		messages, err := w.source.Payloads(ctx, from)
		if err != nil {
			return 0, err
		}
		more = len(messages) > 0
		for _, m := range messages {
			if from = m.Seq + 1; m.Seq > to || !more {
				break
			}
			var wanted bool
			if wanted, more = choose(m); !wanted {
				continue
			}
			if last, err = m.Seq, batch.add(m); err == nil && int64(len(batch.body)) >= w.fullBytes {
				written, err = w.putPayloads(ctx, &batch, written)
			}
			if err != nil {
				return 0, err
			}
		}
	}
	if written, err = w.putPayloads(ctx, &batch, written); err == nil && len(written) > 0 {
		u.listed, err = w.listPayloads(ctx, written...)
	}
	return last, err
}

func (w *Writer) hasAny(o objectstore.Object, keys map[subjectKey]bool) bool {
	return len(keys) > 0 && slices.ContainsFunc(w.payloads[o.Name].subjects, func(key subjectKey) bool { return keys[key] })
}

// keepNeeded removes the payloads that must stay from u.gone. An unfinished effect's payload cannot
// have been shredded, so the stream has lost it.
func (w *Writer) keepNeeded(ctx context.Context, u *payloadUpdate) error {
	if len(u.gone) == 0 {
		return nil
	}
	// Another writer may have stored payloads that are newer than the first list of subjects.
	if err := w.source.PayloadSubjects(ctx, func(subject string) { delete(u.gone, keyOf(subject)) }); err != nil {
		return err
	}
	for _, o := range u.listed {
		if !w.hasAny(o, u.gone) {
			continue
		}
		subjects := map[string]bool{}
		if err := w.readPayloads(ctx, o, func(m archive.Message) error {
			if u.gone[keyOf(m.Subject)] {
				subjects[m.Subject] = true
			}
			return nil
		}); err != nil {
			return err
		}
		lost, err := w.source.Unfinished(subjects)
		if err != nil {
			return err
		}
		for subject := range lost {
			delete(u.gone, keyOf(subject))
			u.stream = nil
		}
	}
	return nil
}

func (w *Writer) readPayloads(ctx context.Context, o objectstore.Object, use func(archive.Message) error) error {
	err := w.store.readMessages(ctx, o.Name, use)
	if err != nil {
		delete(w.payloads, o.Name) // the next listing reads it again
	}
	return err
}

// compactPayloads removes the payloads that have left the stream, merges small objects, and updates
// the index. The backup's log has reached entry `last`.
func (w *Writer) compactPayloads(ctx context.Context, u *payloadUpdate, last uint64) error {
	if err := w.keepNeeded(ctx, u); err != nil {
		return err
	}
	for {
		begin := slices.IndexFunc(u.listed, func(o objectstore.Object) bool { return w.payloads[o.Name].isDamaged || w.hasAny(o, u.gone) })
		end := begin + 1
		if begin < 0 {
			sizes := make([]int64, len(u.listed))
			for i, o := range u.listed {
				sizes[i] = o.Size
			}
			begin, end = w.nextMerge(sizes)
		}
		if begin == end {
			break
		}
		if err := w.replacePayloads(ctx, u, u.listed[begin:end], last); err != nil {
			return err
		}
	}
	if !w.hasUnknownChanges {
		w.synced = u.stream
	}
	if err := w.writeIndex(ctx, last, u.listed); err != nil {
		return err
	}
	return w.deleteReplacedPayloads(ctx)
}

func (w *Writer) deleteReplacedPayloads(ctx context.Context) error {
	for _, o := range slices.SortedFunc(maps.Values(w.replaced), func(a, b objectstore.Object) int { return a.Modified.Compare(b.Modified) }) {
		if isDeleted, err := w.delete(ctx, o.Name); !isDeleted {
			return err
		}
		delete(w.replaced, o.Name)
	}
	return nil
}

// replacePayloads replaces objects with one that has their payloads, except for those that are gone
// (invariants B5 and B7).
func (w *Writer) replacePayloads(ctx context.Context, u *payloadUpdate, old []objectstore.Object, last uint64) error {
	var batch payloadBatch
	added := map[string]bool{}
	for _, o := range old {
		if w.payloads[o.Name].isDamaged { // its payloads have been copied from the stream again
			continue
		}
		if err := w.readPayloads(ctx, o, func(m archive.Message) error {
			if u.gone[keyOf(m.Subject)] || added[m.Subject] {
				return nil
			}
			added[m.Subject] = true
			return batch.add(m)
		}); err != nil {
			return err
		}
	}
	written, err := w.putPayloads(ctx, &batch, nil)
	if err != nil {
		return err
	}
	old = slices.DeleteFunc(slices.Clone(old), func(o objectstore.Object) bool { return slices.Contains(written, o.Name) })
	if u.listed, err = w.listPayloads(ctx, written...); err != nil {
		return err
	}
	u.listed = slices.DeleteFunc(u.listed, func(l objectstore.Object) bool {
		return slices.ContainsFunc(old, func(o objectstore.Object) bool { return o.Name == l.Name })
	})
	if err := w.writeIndex(ctx, last, u.listed); err != nil {
		return err
	}
	for _, o := range old {
		switch isDeleted, err := w.delete(ctx, o.Name); {
		case err != nil:
			return err
		case isDeleted:
		case w.payloads[o.Name].isDamaged: // a restore reads every payload object
			return damaged(w.undeleted)
		default:
			w.replaced[o.Name] = o
		}
		delete(w.payloads, o.Name)
	}
	return nil
}
