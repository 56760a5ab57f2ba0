package backupstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// A payloadIndex describes the version of a payload object that has the given ETag, or the next
// version that is listed if the ETag is empty.
type payloadIndex struct {
	etag      string
	subjects  []string
	last      uint64 // the highest stream sequence number
	isDamaged bool
}

func (p *payloadIndex) add(m archive.Message) {
	p.subjects, p.last = append(p.subjects, m.Subject), max(p.last, m.Seq)
}

// listPayloads lists the generation's payload objects, and reads those that are new to the writer.
// The `written` objects must be among them.
func (w *Writer) listPayloads(ctx context.Context, written ...string) ([]objectstore.Object, error) {
	listed, err := w.store.listMessages(ctx, payloadPrefixOf(w.generation))
	if err != nil {
		return nil, err
	}
	indexes := make(map[string]payloadIndex, len(listed))
	for _, o := range listed {
		index, known := w.payloads[o.Name]
		if !known || index.etag != "" && index.etag != o.ETag {
			index = payloadIndex{}
			err := w.store.readMessages(ctx, o.Name, func(m archive.Message) error { index.add(m); return nil })
			if errors.Is(err, ErrDamaged) {
				w.logger.Warn("rewriting a damaged backup object", "object", w.store.bucket.URL(o.Name))
				index = payloadIndex{isDamaged: true}
			} else if err != nil {
				return nil, err
			}
		}
		index.etag = o.ETag
		indexes[o.Name] = index
	}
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
	w.payloads[name], *b = b.payloadIndex, payloadBatch{}
	return append(written, name), nil
}

// copyPayloads writes the payloads that no object has. It compares subjects, because a restore
// renumbers the stream. It returns the stream's subjects and a new listing.
func (w *Writer) copyPayloads(ctx context.Context) (live map[string]bool, listed []objectstore.Object, err error) {
	if live, err = w.source.PayloadSubjects(ctx); live == nil || err != nil {
		return nil, nil, err
	}
	if listed, err = w.listPayloads(ctx); err != nil {
		return nil, nil, err
	}
	missing, stored := maps.Clone(live), uint64(0)
	for _, index := range w.payloads {
		for _, subject := range index.subjects {
			delete(missing, subject)
		}
		stored = max(stored, index.last)
	}
	if w.nextPayload == 0 {
		w.nextPayload = stored + 1
	}
	var batch payloadBatch
	var written []string
	next := w.nextPayload
	for _, from := range slices.Compact([]uint64{next, 1}) {
		for len(missing) > 0 {
			messages, err := w.source.Payloads(ctx, from)
			if err != nil {
				return nil, nil, err
			}
			if len(messages) == 0 {
				break
			}
			for _, m := range messages {
				if from = m.Seq + 1; !missing[m.Subject] {
					continue
				}
				delete(missing, m.Subject)
				if next, err = from, batch.add(m); err == nil && int64(len(batch.body)) >= w.fullBytes {
					written, err = w.putPayloads(ctx, &batch, written)
				}
				if err != nil {
					return nil, nil, err
				}
			}
		}
	}
	if written, err = w.putPayloads(ctx, &batch, written); err != nil || len(written) == 0 {
		return live, listed, err
	}
	w.nextPayload = next
	listed, err = w.listPayloads(ctx, written...)
	return live, listed, err
}

// compactPayloads removes the payloads that have left the stream, and merges small objects. An
// unfinished effect's payload cannot have been shredded, so the stream has lost it, and it is kept.
func (w *Writer) compactPayloads(ctx context.Context, live map[string]bool, listed []objectstore.Object) error {
	gone := map[string]bool{}
	for _, o := range listed {
		for _, subject := range w.payloads[o.Name].subjects {
			if !live[subject] {
				gone[subject] = true
			}
		}
	}
	if len(gone) > 0 {
		// Another writer may have stored payloads that are newer than the first list of subjects.
		current, err := w.source.PayloadSubjects(ctx)
		if current == nil || err != nil {
			return err
		}
		lost, err := w.source.Unfinished(gone)
		if err != nil {
			return err
		}
		maps.DeleteFunc(gone, func(subject string, _ bool) bool { return current[subject] || lost[subject] })
	}
	for {
		var begin, end int
		if begin = slices.IndexFunc(listed, func(o objectstore.Object) bool {
			index := w.payloads[o.Name]
			return index.isDamaged || len(gone) > 0 && slices.ContainsFunc(index.subjects, func(s string) bool { return gone[s] })
		}); begin >= 0 {
			end = begin + 1
		} else {
			sizes := make([]int64, len(listed))
			for i, o := range listed {
				sizes[i] = o.Size
			}
			if begin, end = w.nextMerge(sizes); begin == end {
				return nil
			}
		}
		var err error
		if listed, err = w.replacePayloads(ctx, listed[begin:end], gone); err != nil {
			return err
		}
	}
}

// replacePayloads replaces objects with one that has their payloads, except for those that are gone
// (invariant B5). It returns a new listing.
func (w *Writer) replacePayloads(ctx context.Context, old []objectstore.Object, gone map[string]bool) ([]objectstore.Object, error) {
	var batch payloadBatch
	added := map[string]bool{}
	for _, o := range old {
		if w.payloads[o.Name].isDamaged { // its payloads have been copied from the stream again
			continue
		}
		if err := w.store.readMessages(ctx, o.Name, func(m archive.Message) error {
			if gone[m.Subject] || added[m.Subject] {
				return nil
			}
			added[m.Subject] = true
			return batch.add(m)
		}); err != nil {
			delete(w.payloads, o.Name) // the next listing reads it again
			return nil, err
		}
	}
	written, err := w.putPayloads(ctx, &batch, nil)
	if err != nil {
		return nil, err
	}
	listed, err := w.listPayloads(ctx, written...)
	if err != nil {
		return nil, err
	}
	for _, o := range old {
		if slices.Contains(written, o.Name) {
			continue
		}
		if err := w.delete(ctx, o.Name); err != nil {
			return nil, err
		}
		listed = slices.DeleteFunc(listed, func(l objectstore.Object) bool { return l.Name == o.Name })
	}
	return listed, nil
}
