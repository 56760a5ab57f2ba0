package projector

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
)

// This file maintains the index of exposed fields (invariant P15). Its rows share their first byte with
// the format version, because version 0.6.0 leaves such rows alone, and out of its digests.
const (
	fieldRowsPrefix  = string(tableFormat) + "f"
	fieldProgressKey = string(tableFormat) + "p"
)

// maxIndexedValue is the length above which a key has a value's digest. The digest and its marker are
// longer than that, so they cannot equal a short value.
const maxIndexedValue = sha256.Size

// appendValuePrefix appends the prefix of the rows that have a value under any name.
func appendValuePrefix(b []byte, tenant events.Tenant, value string) []byte {
	if len(value) > maxIndexedValue {
		sum := sha256.Sum256([]byte(value))
		value = "#" + string(sum[:])
	}
	return appendName(appendName(append(b, fieldRowsPrefix...), tenant), value)
}

// writeFieldRows adds the rows of the effects that the entries create. s must include the entries.
func writeFieldRows(b *pebble.Batch, s *aggregate.State, entries []events.Stored) error {
	var key, row []byte
	var d events.Prepared // escapes, so it is allocated only once
	for i := range entries {
		for j := range entries[i].Events {
			ev := &entries[i].Events[j]
			var isPrepared bool
			d, isPrepared = ev.Data.(events.Prepared)
			if !isPrepared {
				continue
			}
			row = spendingGroup{operation: d.Binding.Operation, version: d.Binding.OperationVersion, principal: d.Context.Principal}.append(row[:0])
			for name, value := range s.FieldValues(&d) {
				key = append(appendName(appendValuePrefix(key[:0], ev.Tenant, value), name), ev.EffectID...)
				if err := b.Set(key, row, nil); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// An entryRange contains the entries after `after`, up to and including `last`.
type entryRange struct{ after, last uint64 }

func (r entryRange) isEmpty() bool { return r.last <= r.after }

// newest returns the range's last entry, or 0 if it is empty.
func (r entryRange) newest() uint64 {
	if r.isEmpty() {
		return 0
	}
	return r.last
}

// writeFieldProgress records that the index has every entry up to seq, except those of `unindexed`.
func writeFieldProgress(b *pebble.Batch, seq uint64, unindexed entryRange) error {
	var value []byte
	for _, n := range []uint64{seq, unindexed.after, unindexed.last} {
		value = binary.BigEndian.AppendUint64(value, n)
	}
	return b.Set([]byte(fieldProgressKey), value, nil)
}

// readUnindexed returns a range that contains every entry up to seq that the index lacks. That includes
// the entries that an older version has applied since the progress was recorded.
func readUnindexed(db pebble.Reader, seq uint64) (entryRange, error) {
	value, err := getOptional(db, []byte(fieldProgressKey))
	if err != nil {
		return entryRange{}, fmt.Errorf("%w: %w", ErrRebuild, err)
	}
	if len(value) != 24 {
		return entryRange{0, seq}, nil
	}
	recorded, r := decodeSequence(value[:8]), entryRange{decodeSequence(value[8:16]), decodeSequence(value[16:])}
	switch {
	case recorded == seq:
		return r, nil
	case r.isEmpty():
		return entryRange{recorded, seq}, nil
	}
	return entryRange{r.after, seq}, nil
}

// indexedPerStep is the number of entries that [Projection.indexOldEntries] writes in one batch.
const indexedPerStep = 512

// indexLoop completes the index in the background, and again after the store has been replaced.
func (p *Projection) indexLoop(ctx context.Context, l reader) {
	for wait := p.reopenDelay; ; {
		var retry <-chan time.Time
		if err := p.completeIndex(ctx, l); err != nil && ctx.Err() == nil {
			p.opts.Logger.Warn("cannot complete the index of exposed fields; searches by field may miss old effects", "error", err, "retry_in", wait)
			retry, wait = time.After(wait), min(2*wait, maxIndexDelay)
		}
		select {
		case <-retry:
		case <-p.storeReplaced:
		case <-ctx.Done():
			return
		}
	}
}

// maxIndexDelay is the longest wait for a log or an archive that cannot be read.
const maxIndexDelay = 5 * time.Minute

// completeIndex indexes the entries that the index lacks, newest first, so that an unavailable archive
// delays only its own entries.
func (p *Projection) completeIndex(ctx context.Context, l reader) error {
	step := p.nextIndexStep()
	if step.isEmpty() {
		return nil
	}
	p.opts.Logger.Info("indexing the exposed fields of earlier effects")
	for ; !step.isEmpty(); step = p.nextIndexStep() {
		if err := p.indexOldEntries(ctx, l, step); err != nil {
			return err
		}
	}
	p.opts.Logger.Info("the index of exposed fields is complete")
	return nil
}

func (p *Projection) nextIndexStep() entryRange {
	p.storing.Lock()
	defer p.storing.Unlock()
	step := p.unindexed
	step.after = max(step.after, step.last-min(step.last, indexedPerStep))
	if archived := p.stored.Head().Archived.Last; archived < step.last {
		step.after = max(step.after, archived)
	}
	return step
}

// indexOldEntries adds the rows of the newest entries that the index lacks.
func (p *Projection) indexOldEntries(ctx context.Context, l reader, step entryRange) error {
	var rows pebble.Batch
	for done := step.after; done < step.last; {
		entries, err := l.Read(ctx, done+1, int(step.last-done))
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if len(entries) == 0 {
			return fmt.Errorf("%w: the server has not returned entry %d", eventlog.ErrUnavailable, done+1)
		}
		if err := errors.Join(writeFieldRows(&rows, p.State(), entries), writeTopicRows(&rows, entries)); err != nil {
			return err
		}
		done += uint64(len(entries))
	}
	return p.read(func(db *pebble.DB) error {
		p.storing.Lock()
		defer p.storing.Unlock()
		if p.unindexed.last != step.last { // the store has been replaced
			return nil
		}
		rest := entryRange{p.unindexed.after, step.after}
		if err := writeFieldProgress(&rows, p.stored.Seq(), rest); err != nil {
			return err
		}
		if err := p.monitor.runGuarded(func() error { return db.Apply(&rows, pebble.NoSync) }); err != nil {
			p.monitor.markFailed(err)
			return err
		}
		p.unindexed = rest
		p.unflushed++
		return nil
	})
}
