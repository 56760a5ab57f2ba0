package projector

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
)

// levels has every level say for most keys that they are not there, without a read.
var levels = func() (all [7]pebble.LevelOptions) {
	for i := range all {
		all[i] = pebble.LevelOptions{FilterPolicy: bloom.FilterPolicy(10), BlockSize: 16 << 10}
	}
	return all
}()

// sizing is what a store takes of memory, in bytes, and where its files end.
type sizing struct {
	memTable uint64
	cache    int64 // of its files, the memory tables included
	// borders are first bytes of keys, ascending. No file has keys from both sides of one.
	borders []byte
	plain   bool // its files are not compressed
}

var (
	// Records come in the order of their keys, digests anywhere. A file with both would overlap
	// every older one, and each compaction would write the whole store again.
	forRecords = sizing{memTable: 8 << 20, cache: 32 << 20,
		borders: []byte{tableNamed, tableIntent, tableName, tableOperation, byte(aggregate.KindEffect), byte(aggregate.KindEffect) + 1}}
	// A scratch store is written as fast as a log can be read, and its long rows are packed already.
	forScratch = sizing{memTable: 16 << 20, cache: 44 << 20, plain: true,
		borders: []byte{byte(aggregate.KindHorizon), tableName, tableKept, tableKept + 1, byte(aggregate.KindEffect), byte(aggregate.KindEffect) + 1}}
	forRows = sizing{memTable: 1 << 20, cache: 3 << 20, borders: []byte{'h', 'h' + 1}} // around the hashes of the tree
)

// span is a [pebble.SpanPolicyFunc] that ends a file at the next border.
func (s sizing) span(first []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	for _, border := range s.borders {
		if len(first) == 0 || first[0] < border {
			return policy, []byte{border}, nil
		}
	}
	return policy, nil, nil
}

// openStore opens Pebble so that nothing it meets ends the process, or keeps it
// waiting for a disk that does not work.
func openStore(dir string, f *fault, size sizing) (*pebble.DB, error) {
	files := f.fence
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := pebble.LockDirectory(dir, files)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInUse, err)
	}
	opened := make(chan *pebble.DB, 1)
	err = f.guard(func() error {
		db, err := openPebble(dir, files, lock, f, size)
		opened <- db
		return err
	})
	select {
	case <-f.dead:
		f.fence.close()
		return nil, f.get()
	default:
		return <-opened, errors.Join(err, lock.Close()) // an open store has the lock too
	}
}

func openPebble(dir string, files vfs.FS, lock *pebble.Lock, f *fault, size sizing) (db *pebble.DB, err error) {
	defer func() {
		if r := recover(); r != nil {
			db, err = nil, fmt.Errorf("%w: the store cannot be read: %v", ErrRebuild, r)
		}
	}()
	o := &pebble.Options{
		FS:   files,
		Lock: lock,
		// The log of the ledger is log enough. One more would double what is written,
		// and Pebble ends the process when it cannot write its own.
		DisableWAL:                  true,
		FormatMajorVersion:          pebble.FormatValueSeparation,
		MemTableSize:                size.memTable,
		MemTableStopWritesThreshold: 2,
		CacheSize:                   size.cache,
		Levels:                      levels, // most names that are looked up are new
		L0CompactionThreshold:       24,     // rows are read rarely, and written once: merging them often gains little
		L0StopWritesThreshold:       64,
		LBaseMaxBytes:               16 << 20, // what new digests are merged with each time
		Logger:                      f,
		EventListener:               &pebble.EventListener{BackgroundError: f.failed, DataCorruption: f.corruption},
	}
	if size.plain {
		o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	}
	o.Experimental.SpanPolicyFunc = size.span
	o.Experimental.ReadSamplingMultiplier = -1 // a read starts no compaction
	db, err = pebble.Open(dir, o)
	switch {
	case err == nil, errors.Is(err, fs.ErrPermission), vfs.IsNoSpaceError(err):
		return db, err
	}
	return nil, fmt.Errorf("%w: %w", ErrRebuild, err)
}

// Reset removes a projection, and refuses while it is in use. The log has
// everything that was in it.
func Reset(dir string, opts Options) error {
	opts = opts.withDefaults()
	if _, err := opts.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	lock, err := pebble.LockDirectory(dir, opts.FS)
	if err != nil {
		return fmt.Errorf("reset projection: %w: %w", ErrInUse, err)
	}
	if err := errors.Join(opts.FS.RemoveAll(dir), lock.Close()); err != nil {
		return fmt.Errorf("reset projection: %w", err)
	}
	return nil
}
