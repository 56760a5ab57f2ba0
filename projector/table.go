package projector

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
)

// File names for sstables that are being written. After a crash, Pebble removes any leftover files
// when it opens the store.
const (
	rowsTempFile    = "temporary.000000.dbtmp"
	recordsTempFile = "temporary.000001.dbtmp"
)

// ingestAsSSTables has the same effect as committing `rows` and the changed records in a single
// batch, but it writes them to two sstables and ingests both atomically (invariant P1). When there
// are many rows, this is much cheaper than a batch, because the rows are sorted only once and the
// records are not buffered.
//
// Pebble orders the ingestion after all earlier commits, because the ingestion and the commits both
// write the head record.
func (p *Projection) ingestAsSSTables(db *pebble.DB, rows *pebble.Batch, state *aggregate.State, changed map[aggregate.Key]struct{}) error {
	// Write the format row again, because in a new store it may not be durable yet.
	if err := rows.Set(formatVersionKey(), []byte(projectionFormat.current), nil); err != nil {
		return err
	}
	records := make(chan error, 1)
	go func() {
		records <- p.writeTable(db, recordsTempFile, func(w *sstable.Writer) error { return writeSortedRecords(w, state, changed, p.views.dicts) })
	}()
	err := p.writeTable(db, rowsTempFile, func(w *sstable.Writer) error { return writeSortedRows(w, rows) })
	if err := errors.Join(err, <-records, state.Unread()); err != nil {
		return err
	}
	return db.Ingest(context.Background(), []string{p.path(rowsTempFile), p.path(recordsTempFile)})
}

func (p *Projection) path(file string) string { return p.opts.FS.PathJoin(p.dir, file) }

// writeTable writes and syncs an sstable.
func (p *Projection) writeTable(db *pebble.DB, name string, write func(*sstable.Writer) error) error {
	file, err := p.opts.FS.Create(p.path(name), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := sstable.NewWriter(objstorageprovider.NewFileWritable(file), sstable.WriterOptions{TableFormat: db.TableFormat(), FilterPolicy: bloom.FilterPolicy(10)})
	return errors.Join(write(w), w.Close())
}

// writeSortedRows writes the rows of a batch in key order. The last write to each key wins.
func writeSortedRows(w *sstable.Writer, b *pebble.Batch) error {
	type row struct {
		key []byte
		at  int // offset in the batch
	}
	rows, all := make([]row, 0, b.Count()), b.Reader()
	for rest := all; len(rest) > 0; {
		at := len(all) - len(rest)
		_, key, _, _, err := rest.Next()
		if err != nil {
			return err
		}
		rows = append(rows, row{key, at})
	}
	slices.SortFunc(rows, func(a, b row) int { return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.at, b.at)) })
	for i, r := range rows {
		if i+1 < len(rows) && bytes.Equal(r.key, rows[i+1].key) {
			continue
		}
		again := all[r.at:]
		kind, key, value, _, err := again.Next()
		switch {
		case err != nil:
		case kind == pebble.InternalKeyKindDelete:
			err = w.Delete(key)
		default:
			err = w.Set(key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeSortedRecords writes the changed records in key order.
func writeSortedRecords(w *sstable.Writer, s *aggregate.State, changed map[aggregate.Key]struct{}, d *dictionaries) error {
	keys := slices.SortedFunc(maps.Keys(changed), func(a, b aggregate.Key) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.ID, b.ID))
	})
	for _, k := range keys {
		var err error
		if !s.UseRecord(k, func(value []byte) { d.pack(value, func(value []byte) { err = w.Set(recordKey(k), value) }) }) {
			err = w.Delete(recordKey(k))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
