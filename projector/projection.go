package projector

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

var (
	// ErrRebuild is returned when the store is damaged or has an unsupported format. To recover,
	// call [Reset], reopen the projection and catch up from the log.
	ErrRebuild = errors.New("the projection must be rebuilt")
	// ErrInUse is returned when another process or projection has the directory open.
	ErrInUse = errors.New("the projection's directory is already in use")
	// ErrUnread is returned when a terminal record cannot be read from the store. The record may
	// exist, so callers must not treat this error as "not found".
	ErrUnread = errors.New("a stored record is temporarily unreadable")
	// ErrClosed is returned after the projection has been closed.
	ErrClosed = errors.New("the projection is closed")
)

// Options configures a projection. Zero values select defaults.
type Options struct {
	FS vfs.FS // defaults to the operating system's file system
	// Now returns the ledger time at which views are computed. It defaults to the time of the last
	// applied entry.
	Now    func() events.Instant
	Logger *slog.Logger
	// Folded is an optional cache lookup. Given an entry's digest, it returns the resulting state,
	// including the set of touched records, or nil if this process has not computed that state.
	Folded func(events.Digest) *aggregate.State
	// Resident is the number of terminal records to keep in memory (default [aggregate.Resident]).
	Resident int
}

func (o Options) withDefaults() Options {
	o.FS = cmp.Or(o.FS, vfs.Default)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Folded == nil {
		o.Folded = func(events.Digest) *aggregate.State { return nil }
	}
	o.Resident = cmp.Or(o.Resident, aggregate.Resident)
	return o
}

// A Projection holds the live state and its indexes, both on disk and in memory. Apply must not be
// called concurrently with itself. All other methods are safe for concurrent use.
type Projection struct {
	dir     string
	opts    Options
	monitor *storeMonitor
	done    chan struct{} // closed by Close

	applying   sync.Mutex
	base       *aggregate.State // the private state that the next entry is applied to
	trace      aggregate.Trace  // the trace of base
	backlog    backlog
	backlogDue chan struct{} // signals that the backlog should be stored
	catchingUp atomic.Bool   // set during CatchUp
	state      atomic.Pointer[aggregate.State]
	latest     atomic.Pointer[view] // the newest view for evicted records; nil until there is one
	waiters    waiters
	stopped    atomic.Bool // set when the log is distrusted and no more entries are applied

	storing  sync.Mutex                   // acquired before the `applying` mutex
	stored   *aggregate.State             // the state that the stored rows reflect
	batch    *pebble.Batch                // the pending batch, reused across writes
	gathered int                          // events in the batch
	changed  map[aggregate.Key]struct{}   // records changed by the batch's events
	fresh    map[events.EffectID]struct{} // effects created by the batch's events
	// the latest charge of each effect changed in the batch
	charges     map[events.EffectID]charge
	positions   positions     // positions of the batch's events, by effect
	window      int           // defaults to catchUpWindow; smaller in tests
	reopenDelay time.Duration // defaults to minReopenDelay; shorter in tests
	unflushed   int           // stored events that a crash would lose
	unviewed    int           // stored events that are not yet in the latest view

	reading sync.RWMutex // held while the store is in use; acquired before the `storing` mutex
	db      *pebble.DB
	views   *views // the open views of db
	closing sync.Once
	closed  bool
}

// Open loads the projection in dir, or creates an empty one. It returns [ErrRebuild], [ErrInUse] or
// a file system error.
func Open(dir string, opts Options) (*Projection, error) {
	opts = opts.withDefaults()
	f := newStoreMonitor(opts)
	db, err := openStore(dir, f, projectionConfig)
	if err != nil {
		return nil, fmt.Errorf("open projection: %w", err)
	}
	v := newViews()
	state, trace, err := load(db, v, f, opts.Resident)
	if err != nil {
		return nil, fmt.Errorf("open projection: %w", errors.Join(err, v.close(), f.close(db)))
	}
	p := &Projection{dir: dir, opts: opts, window: catchUpWindow, reopenDelay: minReopenDelay, db: db, views: v, monitor: f, base: state, trace: trace, stored: state.Branch(), backlogDue: make(chan struct{}, 1), done: make(chan struct{}),
		batch: db.NewBatch(pebble.WithInitialSizeBytes(batchBytes), pebble.WithMaxRetainedSizeBytes(2*storeBytes))}
	p.state.Store(p.stored)
	return p, nil
}

// State returns the state at the projection's current position. The state is immutable.
func (p *Projection) State() *aggregate.State { return p.state.Load() }

// Snapshot returns a snapshot of the store, from which another fold of the same log can read back
// evicted records. It returns nil if no snapshot exists yet.
func (p *Projection) Snapshot() aggregate.Snapshot {
	if v := p.latest.Load(); v != nil {
		return v
	}
	return nil
}

// Fault returns the error that made the store fail, or nil. After a failure, the projection
// continues in memory and can still serve lists and state reads, but not reads that require stored
// rows. While [Projection.Run] is running, the store is reopened as soon as possible and resumes
// from its last position.
func (p *Projection) Fault() error {
	p.reading.RLock()
	defer p.reading.RUnlock()
	return p.monitor.get()
}

// missCount is the number of failed record reads in a particular store.
type missCount struct {
	monitor *storeMonitor
	records int64
}

func (p *Projection) currentMissCount() missCount {
	p.reading.RLock()
	defer p.reading.RUnlock()
	return missCount{p.monitor, p.monitor.missed.Load()}
}

// now returns the ledger time at which to compute views of s.
func (p *Projection) now(s *aggregate.State) events.Instant {
	if p.opts.Now == nil {
		return s.Head().Time
	}
	return p.opts.Now()
}

// read runs f on the store, unless the store has failed (P6).
func (p *Projection) read(f func(*pebble.DB) error) error {
	p.reading.RLock()
	defer p.reading.RUnlock()
	if p.closed {
		return ErrClosed
	}
	if err := p.monitor.get(); err != nil {
		return err
	}
	err := f(p.db)
	if isStoreError(err) {
		p.monitor.readFailed(err)
	}
	return err
}

// Sync makes all applied entries durable, so that they do not have to be replayed after a crash.
func (p *Projection) Sync() error { return p.flush() }

// flush makes all applied entries durable.
func (p *Projection) flush() error {
	return p.read(func(db *pebble.DB) error {
		if err := p.store(db); err != nil {
			return err
		}
		return p.monitor.guard(db.Flush)
	})
}

// Close cancels all waits, flushes the applied entries and closes the store. It is idempotent.
func (p *Projection) Close() (err error) {
	p.closing.Do(func() { err = p.close() })
	if err != nil {
		return fmt.Errorf("close projection: %w", err)
	}
	return nil
}

func (p *Projection) close() error {
	p.applying.Lock()
	close(p.done) // stops Apply
	p.applying.Unlock()
	err := p.flush()
	p.reading.Lock()
	defer p.reading.Unlock()
	p.closed = true
	if p.db == nil {
		return err
	}
	return errors.Join(err, p.monitor.guard(p.views.close), p.monitor.close(p.db))
}
