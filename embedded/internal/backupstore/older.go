package backupstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// This file removes plain requests and shredded payloads from the older generations in object storage
// (invariants B18 and B19).

// ShredNotes is the directory or prefix of the notes of invariant B19.
const ShredNotes = ".shredded"

// ShredNote returns the name of the note that an entry records a payload as shredded.
func ShredNote(seq uint64, subject string) string { return fmt.Sprintf("%d_%s", seq, subject) }

// ParseShredNote is the inverse of [ShredNote]. Any other name has the sequence number 0.
func ParseShredNote(name string) (seq uint64, subject string) {
	digits, subject, _ := strings.Cut(name, "_")
	seq, _ = strconv.ParseUint(digits, 10, 64)
	return seq, subject
}

// noteShreds must be called before the entry is written. The current generation needs no note, because
// upkeep compares it with the stream. Nor does an entry that the backup already has.
func (w *worker) noteShreds(ctx context.Context, seq uint64, subjects []string, isNew bool) error {
	for _, subject := range subjects {
		if w.generation == 0 || !isNew {
			break
		}
		if err := w.put(ctx, ShredNotes+"/"+ShredNote(seq, subject), []byte("\n")); err != nil {
			return err
		}
	}
	w.handover.noteShredded(subjects)
	return nil
}

// listOlder returns the objects of one kind in each older generation.
func (k *keeper) listOlder(ctx context.Context, kind string) (map[events.Instant][]objectstore.Object, error) {
	listed, err := k.store.bucket.List(ctx, kind+"/", "", 0)
	older := map[events.Instant][]objectstore.Object{}
	for _, o := range listed {
		generation, _ := strconv.ParseInt(path.Base(path.Dir(o.Name)), 10, 64) // the patterns guarantee a number
		if g := events.Instant(generation); g < k.generation && (messageNamePattern.MatchString(o.Name) || queuePartPattern.MatchString(o.Name)) {
			older[g] = append(older[g], o)
		}
	}
	return older, unreachable(err)
}

func (k *keeper) deleteAll(ctx context.Context, objects []objectstore.Object) error {
	for _, o := range objects {
		if _, err := k.delete(ctx, o.Name); err != nil {
			return err
		}
	}
	return nil
}

func (k *keeper) encryptOlderQueues(ctx context.Context) error {
	if k.generation == 0 || k.queueKey == nil || k.areOlderEncrypted {
		return nil
	}
	err := k.editOlderQueues(ctx, EncryptRequests(k.queueKey))
	k.areOlderEncrypted = err == nil && k.undeleted == nil
	return err
}

// editOlderQueues leaves each older generation with one revision.
func (k *keeper) editOlderQueues(ctx context.Context, edit QueueEdit) error {
	older, err := k.listOlder(ctx, "requests")
	for generation, listed := range older {
		err = cmp.Or(err, k.editOlderQueue(ctx, requestPrefixOf(generation), listed, edit))
	}
	return err
}

func (k *keeper) editOlderQueue(ctx context.Context, prefix string, listed []objectstore.Object, edit QueueEdit) error {
	revisions := slices.DeleteFunc(slices.Clone(listed), func(o objectstore.Object) bool { return queuePartPattern.MatchString(o.Name) })
	if len(revisions) == 0 {
		return k.deleteAll(ctx, listed)
	}
	newest := revisions[len(revisions)-1].Name
	lines, err := edit.apply(ctx, func(ctx context.Context, use func(archive.Message) error) error {
		return k.store.readQueueRevision(ctx, newest, use)
	})
	if errors.Is(err, objectstore.ErrColdStorage) {
		return fmt.Errorf("cannot look for plain or shredded requests in an older generation; bring back or delete the objects in %s: %w", k.store.bucket.URL(prefix), err)
	}
	if err != nil {
		return err
	}
	if lines == nil { // the revision stays, with the parts that it names
		inUse := map[string]bool{newest: true}
		err := k.store.readMessages(ctx, newest, func(m archive.Message) error { inUse[string(m.Data)] = true; return nil })
		if err != nil {
			return err
		}
		return k.deleteAll(ctx, slices.DeleteFunc(listed, func(o objectstore.Object) bool { return inUse[o.Name] }))
	}
	body, err := encodeMessages(lines)
	if err != nil {
		return err
	}
	if _, err := k.writeRevision(ctx, prefix, revisions, body); err != nil {
		return err
	}
	return k.deleteAll(ctx, listed[len(revisions):]) // the parts sort last
}

// eraseOlderPayloads carries out the notes of the entries that the backup has.
func (k *keeper) eraseOlderPayloads(ctx context.Context) error {
	if k.generation == 0 || k.areOlderErased {
		return nil
	}
	notes, err := k.store.bucket.List(ctx, ShredNotes+"/", "", 0)
	if err != nil {
		return unreachable(err)
	}
	var due []objectstore.Object
	subjects := map[string]bool{}
	for _, o := range notes {
		if seq, subject := ParseShredNote(path.Base(o.Name)); seq <= k.last {
			due, subjects[subject] = append(due, o), true
		}
	}
	if len(due) > 0 {
		err = cmp.Or(k.eraseSubjects(ctx, subjects), k.editOlderQueues(ctx, EraseRequests(k.source.PayloadKey, subjects)))
	}
	if err == nil && k.undeleted == nil { // otherwise the next shred or the next leader tries again
		err = k.deleteAll(ctx, due)
	}
	k.areOlderErased = err == nil && len(due) == len(notes)
	return err
}

func (k *keeper) eraseSubjects(ctx context.Context, subjects map[string]bool) error {
	older, err := k.listOlder(ctx, "payloads")
	for generation, listed := range older {
		for _, o := range listed {
			if err == nil {
				err = k.eraseFromObject(ctx, generation, o, subjects)
			}
		}
	}
	return err
}

func (k *keeper) eraseFromObject(ctx context.Context, generation events.Instant, o objectstore.Object, subjects map[string]bool) error {
	var kept payloadBatch
	hasShredded := false
	err := k.store.readMessages(ctx, o.Name, func(m archive.Message) error {
		if subjects[m.Subject] {
			if isShredded, err := k.source.IsShredded(ctx, m, k.last); isShredded || err != nil {
				hasShredded = true
				return err
			}
		}
		return kept.add(m)
	})
	if isLost(err) {
		return fmt.Errorf("cannot look for shredded payloads in an older generation; repair or delete its object %s: %w", k.store.bucket.URL(o.Name), err)
	}
	if err != nil || !hasShredded {
		return err
	}
	if len(kept.ids) > 0 {
		if _, err := k.putListed(ctx, (&worker{generation: generation}).nameOf(&kept), kept.body); err != nil {
			return err
		}
	}
	index, err := k.store.listMessages(ctx, indexPrefixOf(generation)) // it would report the object as missing
	if err != nil {
		return err
	}
	return k.deleteAll(ctx, append(index, o))
}
