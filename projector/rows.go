package projector

import (
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// Rows is a store for another follower of the log, made as that of a projection is:
// it has no log of its own, and whatever goes wrong with it ends neither the process
// nor the wait of a caller. It is safe for concurrent use.
type Rows struct {
	fault *fault

	using  sync.RWMutex
	db     *pebble.DB
	closed bool
}

// OpenRows opens the store in dir, an empty one if there is none. The error is
// [ErrRebuild], [ErrInUse], or what the file system says.
func OpenRows(dir string, opts Options) (*Rows, error) {
	opts = opts.withDefaults()
	f := newFault(opts)
	db, err := openStore(dir, f, forRows)
	if err != nil {
		return nil, fmt.Errorf("open store: %w", err)
	}
	return &Rows{fault: f, db: db}, nil
}

// Use does work on the store. After a fault it does nothing, and says what that was.
func (r *Rows) Use(work func(*pebble.DB) error) error {
	r.using.RLock()
	defer r.using.RUnlock()
	if r.closed {
		return ErrClosed
	}
	if err := r.fault.get(); err != nil {
		return err
	}
	err := r.fault.guard(func() error { return work(r.db) })
	if isStoreError(err) {
		r.fault.readFailed(err)
	}
	return err
}

// Close makes durable what was written, and closes the store. It may be called
// again.
func (r *Rows) Close() error {
	err := r.Use(func(db *pebble.DB) error { return db.Flush() })
	r.using.Lock()
	defer r.using.Unlock()
	if r.closed {
		return nil
	}
	r.closed = true
	if closing := r.fault.close(r.db); err == nil {
		err = closing
	}
	if err != nil {
		return fmt.Errorf("close store: %w", err)
	}
	return nil
}
