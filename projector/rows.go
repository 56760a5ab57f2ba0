package projector

import (
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Rows is a Pebble store for data that is derived from the log but is not part of the projection.
// Like the projection's store, it does not use a write-ahead log, and a storage failure never
// terminates the process or leaves callers blocked. Rows is safe for concurrent use.
type Rows struct {
	monitor *storeMonitor

	mu     sync.RWMutex
	db     *pebble.DB
	closed bool
}

// OpenRows opens the store in dir, creating an empty store if none exists. On failure, it returns
// [ErrRebuild], [ErrInUse] or a file system error.
func OpenRows(dir string, opts Options) (*Rows, error) {
	opts = opts.withDefaults()
	f := newStoreMonitor(opts)
	db, err := openStore(dir, f, rowsConfig)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	return &Rows{monitor: f, db: db}, nil
}

// Use calls `work` with the underlying database. If the store has already failed, Use returns the
// error that caused the failure and does not call `work`.
func (r *Rows) Use(work func(*pebble.DB) error) error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.closed {
		return ErrClosed
	}
	if err := r.monitor.firstError(); err != nil {
		return err
	}
	err := r.monitor.runGuarded(func() error { return work(r.db) })
	if isStoreError(err) {
		r.monitor.recordReadFailure(err)
	}
	return err
}

// Close flushes and closes the store. It is idempotent.
func (r *Rows) Close() error {
	err := r.Use(func(db *pebble.DB) error { return db.Flush() })
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	r.closed = true
	if closing := r.monitor.close(r.db); err == nil {
		err = closing
	}
	if err != nil {
		return fmt.Errorf("close store: %w", err)
	}
	return nil
}
