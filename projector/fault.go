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

// fault keeps the first thing that made the store unfit. It is the logger of
// Pebble, which would end the process where it finds no way on, and elsewhere try
// again at once and without end; here its own goroutine ends, and nothing more is
// written.
type fault struct {
	log   *slog.Logger
	fence *fence        // of the store
	dead  chan struct{} // closed when the store cannot even be closed any more

	missed atomic.Int64 // records that could not be read

	mu    sync.Mutex
	first error
	ended bool // dead is closed
}

func newFault(o Options) *fault {
	return &fault{log: o.Logger, fence: &fence{FS: o.FS}, dead: make(chan struct{})}
}

// set says that the store is damaged. It can be closed, and opened again when it
// is rebuilt.
func (f *fault) set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.first == nil {
		f.first = fmt.Errorf("the store of the projection failed: %w", err)
		f.log.Error("a derived store failed, and is not written any more", "error", err)
	}
}

// readFailed records that a read failed. Unless the process merely lacked resources, the store counts
// as damaged and is rebuilt, because Pebble does not report a truncated or missing file as corruption.
func (f *fault) readFailed(err error) {
	if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) && !errors.Is(err, syscall.ENOMEM) && !pebble.IsCorruptionError(err) {
		err = fmt.Errorf("%w: %w", pebble.ErrCorruption, err)
	}
	f.set(err)
}

// isStoreError reports whether err comes from the store's files, and not from the code that used it.
func isStoreError(err error) bool {
	var errno syscall.Errno
	return pebble.IsCorruptionError(err) || errors.As(err, &errno) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, fs.ErrNotExist)
}

// end leaves the store as it is: it cannot even be closed.
func (f *fault) end(err error) {
	f.set(err)
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.ended {
		f.ended = true
		close(f.dead)
	}
}

func (f *fault) get() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.first
}

// guard does work on the store, and waits for it while the store lives.
func (f *fault) guard(work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	select {
	case err := <-done:
		return err
	case <-f.dead:
		return f.get()
	}
}

// close closes the store. One that does not live is left behind its fence.
func (f *fault) close(db *pebble.DB) error {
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
func (f *fault) Infof(string, ...any) {}

// Errorf implements [pebble.Logger].
func (f *fault) Errorf(format string, args ...any) {
	f.log.Warn("projection store", "says", fmt.Sprintf(format, args...))
}

// Fatalf implements [pebble.Logger]. What was being written may be lost or half
// there: to write on, as Pebble does when this returns, would damage the store.
func (f *fault) Fatalf(format string, args ...any) {
	f.end(fmt.Errorf(format, args...))
	runtime.Goexit()
}

// failed is called on Pebble's goroutines when a flush or a compaction failed. What
// only read a damaged file may go on.
func (f *fault) failed(err error) {
	if pebble.IsCorruptionError(err) {
		f.set(err)
		return
	}
	f.end(err)
	runtime.Goexit()
}

func (f *fault) corruption(c pebble.DataCorruptionInfo) {
	f.set(fmt.Errorf("%w: %w", pebble.ErrCorruption, c.Details))
}
