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

// levelOptions enables a Bloom filter on every level, so that most lookups of missing keys avoid a
// disk read.
var levelOptions = func() (all [7]pebble.LevelOptions) {
	for i := range all {
		all[i] = pebble.LevelOptions{FilterPolicy: bloom.FilterPolicy(10), BlockSize: 16 << 10}
	}
	return all
}()

// storeConfig specifies a store's memory budget in bytes and the key boundaries at which its
// sstables are split.
type storeConfig struct {
	memTable uint64
	cache    int64 // block cache size, including the memtables
	// openTables is how many sstables stay open. Pebble's default is about 1,000.
	openTables int
	// borders lists the one-byte key prefixes at which sstables are split, in ascending order. An
	// sstable never contains keys from both sides of a border.
	borders         []byte
	uncompressed    bool // disables file compression
	keepsTombstones bool // no compaction runs only to remove them
	isReadOnly      bool
}

var (
	// Records are written in key order, but digests, exposed values, business keys and counters have random keys.
	// The borders keep the two kinds in separate sstables. An sstable that mixed them would overlap
	// every older sstable, so each compaction would rewrite the whole store.
	projectionConfig = storeConfig{memTable: 8 << 20, cache: 24 << 20, openTables: 64,
		borders: []byte{tableNameByEffect, tableIntent, tableName, tableOperation, tableFormat, tableFormat + 1, byte(aggregate.KindEffect), byte(aggregate.KindEffect) + 1,
			byte(aggregate.KindBusinessKey), byte(aggregate.KindBusinessKey) + 1, byte(aggregate.KindCounter), byte(aggregate.KindCounter) + 1}}
	// A scratch store does not compress its files, because it is written as fast as the log can be
	// read and its large rows are already compressed. A replay hardly scans, so tombstones cost it little.
	scratchConfig = storeConfig{memTable: 16 << 20, cache: 44 << 20, openTables: 512, uncompressed: true, keepsTombstones: true,
		borders: []byte{byte(aggregate.KindHorizon), tableName, tableUser, tableUser + 1, byte(aggregate.KindEffect), byte(aggregate.KindEffect) + 1}}
	// A checkpoint is only read.
	checkpointConfig = storeConfig{memTable: 1 << 20, cache: 16 << 20, openTables: 64, isReadOnly: true}
	// The borders keep the Merkle tree's hashes in their own sstables.
	rowsConfig = storeConfig{memTable: 1 << 20, cache: 3 << 20, openTables: 8, borders: []byte{'h', 'h' + 1}}
)

// spanPolicy implements [pebble.SpanPolicyFunc]. It tells Pebble to end the current sstable at the
// next key prefix listed in `borders`.
func (s storeConfig) spanPolicy(first []byte) (policy pebble.SpanPolicy, end []byte, err error) {
	for _, border := range s.borders {
		if len(first) == 0 || first[0] < border {
			return policy, []byte{border}, nil
		}
	}
	return policy, nil, nil
}

// openStore opens a Pebble store, configured so that a disk failure can neither terminate nor hang
// the process.
func openStore(dir string, f *storeMonitor, size storeConfig) (*pebble.DB, error) {
	files := f.fence
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	lock, err := pebble.LockDirectory(dir, files)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInUse, err)
	}
	opened := make(chan *pebble.DB, 1)
	err = f.runGuarded(func() error {
		db, err := openPebble(dir, files, lock, f, size)
		opened <- db
		return err
	})
	select {
	case <-f.dead:
		f.fence.close()
		return nil, f.firstError()
	default:
		// It is safe to close the lock here, because an open store holds its own reference to it.
		return <-opened, errors.Join(err, lock.Close())
	}
}

func openPebble(dir string, files vfs.FS, lock *pebble.Lock, f *storeMonitor, size storeConfig) (db *pebble.DB, err error) {
	defer func() {
		if r := recover(); r != nil {
			db, err = nil, fmt.Errorf("%w: the store cannot be read: %v", ErrRebuild, r)
		}
	}()
	tables := pebble.NewFileCache(1, size.openTables)
	defer tables.Unref() // an open store holds its own reference
	o := &pebble.Options{
		FS:   files,
		Lock: lock,
		// The ledger's log already serves as the write-ahead log. Enabling Pebble's WAL would
		// double the number of writes, and Pebble exits the process if it cannot write to its WAL.
		DisableWAL:                  true,
		FormatMajorVersion:          pebble.FormatValueSeparation,
		MemTableSize:                size.memTable,
		MemTableStopWritesThreshold: 2,
		CacheSize:                   size.cache,
		FileCache:                   tables,
		// Use Bloom filters, because most lookups are for effect names that do not exist yet.
		Levels: levelOptions,
		// Rows are written once and rarely read, so there is little benefit in compacting often.
		L0CompactionThreshold: 24,
		L0StopWritesThreshold: 64,
		// Limit the amount of data that is rewritten when newly added digests are compacted.
		LBaseMaxBytes: 16 << 20,
		// Every checkpoint copies the manifest.
		MaxManifestFileSize: 2 << 20,
		ReadOnly:            size.isReadOnly,
		Logger:              f,
		EventListener:       &pebble.EventListener{BackgroundError: f.onBackgroundError, DataCorruption: f.onCorruption},
	}
	if size.uncompressed {
		o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	}
	if size.keepsTombstones {
		o.Experimental.TombstoneDenseCompactionThreshold = -1
	}
	o.Experimental.SpanPolicyFunc = size.spanPolicy
	o.Experimental.ReadSamplingMultiplier = -1 // disables read-triggered compactions
	// The default scheduler wakes ten times a second to see whether the limit on concurrent compactions
	// has risen. Here the limit is constant, and the end of one compaction starts the next.
	o.CompactionConcurrencyRange = func() (int, int) { return 1, 1 }
	o.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	db, err = pebble.Open(dir, o)
	switch {
	case err == nil, errors.Is(err, fs.ErrPermission), vfs.IsNoSpaceError(err):
		return db, err
	}
	return nil, fmt.Errorf("%w: %w", ErrRebuild, err)
}

// Reset deletes the projection in dir. This is safe because a projection can be rebuilt from the
// log. Reset fails if the projection is in use.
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
