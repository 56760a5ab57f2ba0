package backupstore

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/objectstore"
)

// storedPayloads is what a keeper knows about the payloads of its generation. The zero value makes
// it read all objects.
type storedPayloads struct {
	objects     []*payloadObject // by name
	isListed    bool             // objects is complete, except for what the handover reports
	expiredUpTo events.Instant   // as last recorded
	comparison
}

// A payloadObject is a payload object that has been read.
type payloadObject struct {
	objectstore.Object
	first, last uint64
	isDamaged   bool
	// hasLeavers is set if some of its payloads have left the stream since it was examined.
	hasLeavers bool
	// An object with payloads that the stream lacks, but that are still needed, is examined again
	// in pass `due`. The delay doubles each time.
	due, delay int
}

// maintainPayloads makes the payload objects match the stream, merges small ones, and updates the
// index. The objects with the given names have been added since the last pass.
func (k *keeper) maintainPayloads(ctx context.Context, added []string) error {
	if k.arePayloadsBehind {
		k.payloads.isListed = false
		return nil
	}
	if err := k.listPayloads(ctx, added); err != nil {
		return err
	}
	var expiryErr error // must not keep erased payloads in the backup
	if k.stream != nil {
		if err := k.compare(ctx); err != nil {
			return err
		}
		expiryErr = k.followExpiry(ctx)
		if err := k.removePayloads(ctx); err != nil {
			return err
		}
	}
	for {
		sizes := make([]int64, len(k.payloads.objects))
		for i, o := range k.payloads.objects {
			sizes[i] = o.Size
			if o.isDamaged {
				sizes[i] = k.fullBytes // a full object is not merged
			}
		}
		begin, end := k.nextMerge(sizes)
		if begin == end {
			return cmp.Or(k.deleteReplaced(ctx), expiryErr)
		}
		if err := k.rewritePayloads(ctx, slices.Clone(k.payloads.objects[begin:end])); err != nil {
			return err
		}
	}
}

// listPayloads reads the payload objects that are new to the keeper.
func (k *keeper) listPayloads(ctx context.Context, added []string) error {
	for _, name := range added {
		delete(k.replaced, name)
	}
	prefixes := added
	isWhole := !k.payloads.isListed || len(k.payloads.objects) <= manyObjects
	if isWhole {
		prefixes = []string{payloadPrefixOf(k.generation)}
	}
	var listed []objectstore.Object
	for _, prefix := range prefixes {
		more, err := k.store.listMessages(ctx, prefix)
		if err != nil {
			return err
		}
		listed = append(listed, more...)
	}
	if isWhole && !k.payloads.areAllIn(listed) {
		k.payloads = storedPayloads{comparison: comparison{mayLack: true}}
	}
	for _, o := range listed {
		if _, isKnown := k.payloads.find(o.Name); isKnown || k.replaced[o.Name] != nil || k.handover.isReserved(o.Name) {
			continue
		}
		if err := k.loadPayloads(ctx, o); err != nil {
			return err
		}
	}
	k.payloads.isListed = true
	return nil
}

// areAllIn reports whether a listing has every known object, unchanged.
func (p *storedPayloads) areAllIn(listed []objectstore.Object) bool {
	unchanged := 0
	for _, o := range listed {
		if i, isKnown := p.find(o.Name); isKnown && p.objects[i].ETag == o.ETag {
			unchanged++
		}
	}
	return unchanged == len(p.objects)
}

func (p *storedPayloads) find(name string) (int, bool) {
	return slices.BinarySearchFunc(p.objects, name, func(o *payloadObject, name string) int { return strings.Compare(o.Name, name) })
}

// note records an object, in place of any with the same name.
func (p *storedPayloads) note(listed objectstore.Object) *payloadObject {
	o := &payloadObject{Object: listed}
	o.first, o.last = payloadRange(o.Name)
	if i, isKnown := p.find(o.Name); isKnown {
		p.objects[i] = o
	} else {
		p.objects = slices.Insert(p.objects, i, o)
	}
	return o
}

func (k *keeper) loadPayloads(ctx context.Context, listed objectstore.Object) error {
	ids, err := k.readIDs(ctx, listed.Name)
	if isLost(err) {
		k.logger.Warn("rewriting a damaged backup object", "object", k.store.bucket.URL(listed.Name), "error", err)
		k.payloads.note(listed).isDamaged, k.payloads.mayLack = true, true
		return nil
	}
	if err != nil {
		return err
	}
	count := len(ids)
	ids = slices.DeleteFunc(ids, func(id PayloadID) bool { return k.stream == nil || id.time < k.stream.Since || id.Seq > k.stream.Last })
	k.payloads.note(listed).hasLeavers = len(ids) < count
	k.payloads.inStream.add(ids)
	return nil
}

// putPayloads writes a batch that is not empty.
func (k *keeper) putPayloads(ctx context.Context, b *payloadBatch) (*payloadObject, error) {
	name := k.nameOf(b)
	delete(k.replaced, name)
	listed, err := k.putListed(ctx, name, b.body)
	if err != nil {
		return nil, err
	}
	return k.payloads.note(listed), nil
}

// removePayloads examines the objects whose payloads have just left the stream, and the one other
// object that has been due the longest. A comparison has replaced the payloads of damaged objects.
func (k *keeper) removePayloads(ctx context.Context) error {
	var examined []*payloadObject
	var overdue *payloadObject
	for _, o := range k.payloads.objects {
		switch {
		case o.hasLeavers || o.isDamaged:
			examined = append(examined, o)
		case o.due > 0 && o.due <= k.passes && (overdue == nil || o.due < overdue.due):
			overdue = o
		}
	}
	if overdue != nil {
		examined = append(examined, overdue)
	}
	for _, o := range examined {
		if err := k.rewritePayloads(ctx, []*payloadObject{o}); err != nil {
			return err
		}
	}
	return nil
}

// rewritePayloads replaces objects with one that has their payloads, except for those that may be
// dropped (invariants B5, B7 and B14).
func (k *keeper) rewritePayloads(ctx context.Context, old []*payloadObject) error {
	all, err := k.readPayloads(ctx, old)
	if err != nil {
		return err
	}
	dropped, hasAbsent, err := k.chooseDropped(ctx, all)
	if err != nil {
		return err
	}
	next := old[0]
	if len(old) > 1 || len(dropped) > 0 || next.isDamaged {
		all = slices.DeleteFunc(all, func(m archive.Message) bool { return dropped[IDOf(&m)] })
		if next, err = k.replacePayloads(ctx, old, all); err != nil {
			return err
		}
	}
	maps.DeleteFunc(k.payloads.erased, func(id PayloadID, _ bool) bool { return dropped[id] })
	if next != nil {
		next.hasLeavers, next.due, next.delay = false, 0, min(max(1, 2*next.delay), passesPerListing)
	}
	if next != nil && hasAbsent {
		next.due = k.passes + next.delay
	}
	if next == old[0] {
		return nil
	}
	return k.deleteReplaced(ctx)
}

// readPayloads returns each payload of the objects once, and none of a damaged object.
func (k *keeper) readPayloads(ctx context.Context, objects []*payloadObject) (all []archive.Message, _ error) {
	isRead := map[PayloadID]bool{}
	for _, o := range objects {
		if o.isDamaged {
			continue
		}
		err := k.store.readMessages(ctx, o.Name, func(m archive.Message) error {
			if id := IDOf(&m); !isRead[id] {
				isRead[id], all = true, append(all, m)
			}
			return nil
		})
		if isLost(err) {
			k.payloads = storedPayloads{comparison: comparison{mayLack: true}}
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// chooseDropped applies invariant B14. It also reports whether a payload stays although the stream
// lacks it.
func (k *keeper) chooseDropped(ctx context.Context, all []archive.Message) (dropped map[PayloadID]bool, hasAbsent bool, _ error) {
	absent := slices.DeleteFunc(slices.Clone(all), func(m archive.Message) bool { return k.payloads.inStream.has(IDOf(&m)) })
	if len(absent) == 0 || k.stream == nil {
		return nil, false, nil
	}
	needs, err := k.source.Needs(ctx, absent, k.last)
	if err != nil {
		return nil, false, err
	}
	dropped = map[PayloadID]bool{}
	for _, m := range absent {
		current, err := k.source.FindPayload(ctx, m.Subject)
		if err != nil {
			return nil, false, err
		}
		id, need := IDOf(&m), needs[m.Subject]
		isSuperseded := current != nil && current.Time >= m.Time && k.payloads.inStream.has(IDOf(current))
		if isSuperseded || current == nil && (need == Unneeded || need == Retained && k.payloads.erased[id]) {
			dropped[id] = true
		}
	}
	return dropped, len(dropped) < len(absent), nil
}

// replacePayloads writes payloads as one object, and marks the old objects as replaced. It returns
// nil if there are no payloads.
func (k *keeper) replacePayloads(ctx context.Context, old []*payloadObject, kept []archive.Message) (next *payloadObject, err error) {
	var batch payloadBatch
	for _, m := range kept {
		if err := batch.add(m); err != nil {
			return nil, err
		}
	}
	if len(kept) > 0 {
		if next, err = k.putPayloads(ctx, &batch); err != nil {
			return nil, err
		}
	}
	for _, o := range old {
		if i, isKnown := k.payloads.find(o.Name); isKnown && k.payloads.objects[i] == o {
			k.payloads.objects, k.replaced[o.Name] = slices.Delete(k.payloads.objects, i, i+1), o
		}
	}
	return next, nil
}

// deleteReplaced updates the index, and then deletes the objects that have left it.
func (k *keeper) deleteReplaced(ctx context.Context) error {
	if err := k.writeIndex(ctx); err != nil {
		return err
	}
	isRefused := false
	for _, o := range slices.SortedFunc(maps.Values(k.replaced), func(a, b *payloadObject) int { return a.Modified.Compare(b.Modified) }) {
		if isRefused && !o.isDamaged {
			continue
		}
		switch isDeleted, err := k.delete(ctx, o.Name); {
		case err != nil:
			return err
		case isDeleted:
			delete(k.replaced, o.Name)
		case o.isDamaged: // a restore reads every payload object
			return damaged(k.undeleted)
		default:
			isRefused = true
		}
	}
	return nil
}
