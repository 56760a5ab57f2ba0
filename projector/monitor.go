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

// markFailed marks the store as failed. A failed store can still be closed, and can be reopened
// after a rebuild.
func (m *storeMonitor) markFailed(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.first == nil {
		m.first = fmt.Errorf("the projection store failed: %w", err)
		m.log.Error("a store derived from the log has failed; suspending writes to that store", "error", err)
	}
}

// recordReadFailure records a failed read. Unless the process merely ran out of file descriptors or
// memory, the error is treated as corruption, so that the store is rebuilt. This is necessary
// because Pebble does not report a truncated or missing file as corruption.
func (m *storeMonitor) recordReadFailure(err error) {
	if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) && !errors.Is(err, syscall.ENOMEM) && !pebble.IsCorruptionError(err) {
		err = fmt.Errorf("%w: %w", pebble.ErrCorruption, err)
	}
	m.markFailed(err)
}

// isStoreError reports whether err was caused by the store's files rather than by the calling code.
func isStoreError(err error) bool {
	var errno syscall.Errno
	return pebble.IsCorruptionError(err) || errors.As(err, &errno) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrNotExist)
}

// markDead records a failure so severe that the store cannot even be closed.
func (m *storeMonitor) markDead(err error) {
	m.markFailed(err)
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.isDead {
		m.isDead = true
		close(m.dead)
	}
}

func (m *storeMonitor) firstError() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.first
}

// runGuarded runs work in a new goroutine, and blocks until work returns or the store is marked
// dead.
func (m *storeMonitor) runGuarded(work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-m.dead:
		return m.firstError()
	}
}

// close closes the store. If the store has been marked dead, it cannot be closed safely, so close
// blocks all further writes to its files instead.
func (m *storeMonitor) close(db *pebble.DB) error {
	err := m.runGuarded(func() error {
		select {
		case <-m.dead:
			return m.firstError()
		default:
			return db.Close()
		}
	})
	select {
	case <-m.dead:
		m.fence.close()
	default:
	}
	return err
}

// Infof implements [pebble.Logger].
func (m *storeMonitor) Infof(string, ...any) {}

// Errorf implements [pebble.Logger].
func (m *storeMonitor) Errorf(format string, args ...any) {
	m.log.Warn("projection store", "says", fmt.Sprintf(format, args...))
}

// Fatalf implements [pebble.Logger]. It never returns, because the current write may be lost or
// partial, and Pebble would damage the store by continuing.
func (m *storeMonitor) Fatalf(format string, args ...any) {
	m.markDead(fmt.Errorf(format, args...))
	runtime.Goexit()
}

// onBackgroundError is called on a Pebble goroutine when a flush or compaction fails. It marks the
// store as failed. It also terminates the calling goroutine, unless the error came from reading a
// corrupt file.
func (m *storeMonitor) onBackgroundError(err error) {
	if pebble.IsCorruptionError(err) {
		m.markFailed(err)
		return
	}
	m.markDead(err)
	runtime.Goexit()
}

func (m *storeMonitor) onCorruption(c pebble.DataCorruptionInfo) {
	m.markFailed(fmt.Errorf("%w: %w", pebble.ErrCorruption, c.Details))
}
