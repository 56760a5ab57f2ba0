package backupstore

import (
	"context"
	"errors"
	"math"
	"slices"
)

// A comparison finds the payloads that have left the stream without listing the others. The stream's
// count tells how many there are, and the search ends when it has found that many.
type comparison struct {
	inStream payloadSet   // the stored payloads that the stream is believed to have
	compared *StreamState // of the last comparison
	// isWatching is set if inStream has matched the stream, and the stream cannot have lost data
	// since. A payload that leaves it then has been erased.
	isWatching bool
	erased     map[PayloadID]bool

	next       uint64 // where an unfinished walk continues
	mayLack    bool   // the backup may lack payloads of the stream, so the walk must be complete
	unreadable uint64 // the payloads that the stream counts, but does not deliver
}

const (
	// maxDeletedListed limits the length of the list of deleted payloads that the server is asked
	// for. The list is long if one old payload stays while very many expire.
	maxDeletedListed = 20_000
	// maxWalked limits the payloads that one pass reads in search of those that have left.
	maxWalked = 10_000
)

func (k *keeper) hasSurplus() bool {
	return k.payloads.inStream.size+k.payloads.unreadable > k.stream.Count
}

// compare notes the payloads that have left the stream, and copies any that the backup lacks. It
// looks in the cheapest places first.
func (k *keeper) compare(ctx context.Context) error {
	c := &k.payloads.comparison
	c.isWatching, c.compared = c.isWatching && k.stream.continues(c.compared), k.stream
	var gone []PayloadID
	remove := func(first, last uint64, except PayloadID) {
		gone = append(gone, c.inStream.remove(first, last, except)...)
	}
	defer func() { k.payloads.markLeavers(gone) }()
	if k.stream.First > 0 {
		remove(0, k.stream.First-1, PayloadID{})
	}
	if err := k.findShredded(ctx, remove); err != nil {
		return err
	}
	if k.hasSurplus() && k.stream.Deleted > 0 && k.stream.Deleted <= maxDeletedListed {
		deleted, err := k.source.DeletedPayloads(ctx)
		if err != nil {
			return err
		}
		for _, seq := range deleted {
			remove(seq, seq, PayloadID{})
		}
	}
	if err := k.walk(ctx, remove); err != nil {
		return err
	}
	if len(gone) > 0 && c.isWatching {
		now, err := k.source.PayloadState(ctx)
		if err != nil {
			return err
		}
		if now.continues(k.stream) {
			c.noteErased(gone)
		}
	}
	c.isWatching = c.isWatching || !k.hasSurplus()
	return nil
}

// A remover notes that the stream has no payload in a range of sequence numbers, except for one.
type remover func(first, last uint64, except PayloadID)

// findShredded looks for the payloads that new entries record as shredded.
func (k *keeper) findShredded(ctx context.Context, remove remover) error {
	if len(k.shredded) == 0 {
		return nil
	}
	for _, id := range k.payloads.inStream.filter(func(id PayloadID) bool { return k.shredded[id.subject] }) {
		m, err := k.source.NextPayload(ctx, id.Seq)
		if err != nil {
			return err
		}
		if m == nil {
			remove(id.Seq, id.Seq, PayloadID{})
		} else {
			remove(id.Seq, id.Seq, IDOf(m))
		}
	}
	clear(k.shredded)
	return nil
}

// countMissing returns a lower bound on the number of payloads that the stream has, up to the
// keeper's progress, and the backup lacks.
func (k *keeper) countMissing(ctx context.Context) (uint64, error) {
	stored := k.payloads.inStream.size
	if stored >= k.stream.Count {
		return 0, nil
	}
	now, err := k.source.PayloadState(ctx)
	if err != nil {
		return 0, err
	}
	if now == nil || now.Created != k.stream.Created || now.Last < k.stream.Last {
		return 0, errors.New("the stream of payloads was replaced while it was read")
	}
	return now.Count - min(now.Count, stored+now.Last-k.stream.Last), nil
}

// walk reads the stream from its oldest payload, as payloads expire, until the counts match. One
// read passes any number of deleted payloads.
func (k *keeper) walk(ctx context.Context, remove remover) error {
	c := &k.payloads.comparison
	missing, err := k.countMissing(ctx)
	if err != nil {
		return err
	}
	c.mayLack = c.mayLack || missing > c.unreadable
	if c.mayLack {
		c.next = 0
	}
	var batch payloadBatch
	for read := 0; c.mayLack || k.hasSurplus(); read++ {
		if !c.mayLack && read == maxWalked {
			return k.addMissing(ctx, &batch)
		}
		m, err := k.source.NextPayload(ctx, max(1, c.next))
		if err != nil {
			return err
		}
		if m == nil || m.Seq > k.stream.Last {
			remove(c.next, math.MaxUint64, PayloadID{})
			c.unreadable = 0
			break
		}
		remove(c.next, m.Seq, IDOf(m))
		c.next = m.Seq + 1
		if c.inStream.has(IDOf(m)) {
			continue
		}
		c.mayLack = true
		if err := batch.add(*m); err != nil {
			return err
		}
		if int64(len(batch.body)) >= k.fullBytes {
			if err := k.addMissing(ctx, &batch); err != nil {
				return err
			}
		}
	}
	if err := k.addMissing(ctx, &batch); err != nil {
		return err
	}
	c.next = 0
	if c.mayLack {
		c.unreadable, err = k.countMissing(ctx)
		c.mayLack = err != nil
	}
	return err
}

// addMissing writes and empties a batch of payloads that the stream has.
func (k *keeper) addMissing(ctx context.Context, b *payloadBatch) error {
	if len(b.ids) == 0 {
		return nil
	}
	if _, err := k.putPayloads(ctx, b); err != nil {
		return err
	}
	k.payloads.inStream.add(b.ids)
	*b = payloadBatch{}
	return nil
}

func (c *comparison) noteErased(ids []PayloadID) {
	if c.erased == nil {
		c.erased = map[PayloadID]bool{}
	}
	for _, id := range ids {
		c.erased[id] = true
	}
}

// markLeavers marks the objects that may have the given payloads.
func (p *storedPayloads) markLeavers(gone []PayloadID) {
	slices.SortFunc(gone, PayloadID.compare)
	for _, o := range p.objects {
		i, _ := slices.BinarySearchFunc(gone, PayloadID{Seq: o.first}, PayloadID.compare)
		o.hasLeavers = o.hasLeavers || i < len(gone) && gone[i].Seq <= o.last
	}
}
