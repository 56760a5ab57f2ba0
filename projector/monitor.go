package projector

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
)

// A storeMonitor records the first error that made a store unusable. It also serves as Pebble's
// logger and error listener. By default, Pebble responds to such errors by exiting the process or
// retrying in a tight loop. The monitor instead terminates only the failing goroutine and stops all
// writes.
type storeMonitor struct {
	log   *slog.Logger
	fence *fence        // the store's file system
	dead  chan struct{} // closed when the store has failed so badly that closing it is unsafe

	missed atomic.Int64 // number of failed record reads

	mu     sync.Mutex
	first  error
	isDead bool // true once the `dead` channel is closed
}

func newStoreMonitor(o Options) *storeMonitor {
	return &storeMonitor{log: o.Logger, fence: &fence{FS: o.FS}, dead: make(chan struct{})}
}

// set marks the store as failed. A failed store can still be closed, and can be reopened after a
// rebuild.
func (f *storeMonitor) set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.first == nil {
		f.first = fmt.Errorf("the projection store failed: %w", err)
		f.log.Error("derived store failed; writes to it are stopped", "error", err)
	}
}

// readFailed records that a read failed. Pebble does not report a truncated or missing file as
// corruption, so the store is treated as damaged and rebuilt, unless the process merely ran out of
// resources.
func (f *storeMonitor) readFailed(err error) {
	if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) && !errors.Is(err, syscall.ENOMEM) && !pebble.IsCorruptionError(err) {
		err = fmt.Errorf("%w: %w", pebble.ErrCorruption, err)
	}
	f.set(err)
}

// isStoreError reports whether err was caused by the store's files rather than by the calling code.
func isStoreError(err error) bool {
	var errno syscall.Errno
	return pebble.IsCorruptionError(err) || errors.As(err, &errno) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrNotExist)
}

// markDead marks the store as failed so badly that it cannot even be closed.
func (f *storeMonitor) markDead(err error) {
	f.set(err)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.isDead {
		f.isDead = true
		close(f.dead)
	}
}

func (f *storeMonitor) get() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.first
}

// guard runs work in a new goroutine, and blocks until work returns or the store is marked dead.
func (f *storeMonitor) guard(work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-f.dead:
		return f.get()
	}
}

// close closes the store. A dead store cannot be closed, so it is fenced off instead.
func (f *storeMonitor) close(db *pebble.DB) error {
	err := f.guard(func() error {
		select {
		case <-f.dead:
			return f.get()
		default:
			return db.Close()
		}
	})
	select {
	case <-f.dead:
		f.fence.close()
	default:
	}
	return err
}

// Infof implements [pebble.Logger].
func (f *storeMonitor) Infof(string, ...any) {}

// Errorf implements [pebble.Logger].
func (f *storeMonitor) Errorf(format string, args ...any) {
	f.log.Warn("projection store", "says", fmt.Sprintf(format, args...))
}

// Fatalf implements [pebble.Logger]. It never returns, because the current write may be lost or
// partial, and Pebble would damage the store by continuing.
func (f *storeMonitor) Fatalf(format string, args ...any) {
	f.markDead(fmt.Errorf(format, args...))
	runtime.Goexit()
}

// onBackgroundError is called on a Pebble goroutine when a flush or compaction fails. The goroutine
// is terminated unless the failure was only a read of a corrupt file.
func (f *storeMonitor) onBackgroundError(err error) {
	if pebble.IsCorruptionError(err) {
		f.set(err)
		return
	}
	f.markDead(err)
	runtime.Goexit()
}

func (f *storeMonitor) onCorruption(c pebble.DataCorruptionInfo) {
	f.set(fmt.Errorf("%w: %w", pebble.ErrCorruption, c.Details))
}
