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
	// ErrUnread is returned when an evicted record cannot be read from the store. The record may
	// exist, so callers must not treat this error as "not found".
	ErrUnread = errors.New("a stored record is temporarily unreadable")
	// ErrClosed is returned after the projection has been closed.
	ErrClosed = errors.New("the projection is closed")
)

// Options configures a projection. Zero values select defaults.
type Options struct {
	FS vfs.FS // defaults to the operating system's file system
	// Now returns the current ledger time, which is used to compute the views in replies. If Now is
	// nil, the time of the last applied entry is used.
	Now    func() events.Instant
	Logger *slog.Logger
	// Folded optionally lets the projection reuse states that this process has already computed.
	// Given an entry's digest, it returns the state after that entry, including the set of records
	// that the entry touched. It returns nil if that state is not available.
	Folded func(events.Digest) *aggregate.State
	// Resident is the number of finished or waiting records to keep in memory (default [aggregate.Resident]).
	// A large effect counts as several.
	Resident int
	// CatchUpEffects, if set, is the number of changed effects after which a catch-up always writes to the
	// store. A low number saves memory for other work in the same process.
	CatchUpEffects int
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

	openKeys openKeys

	applying   sync.Mutex
	base       *aggregate.State // the private state that the next entry is applied to
	trace      aggregate.Trace  // the trace that corresponds to the `base` state
	backlog    backlog
	backlogDue chan struct{} // signals that the backlog should be stored
	catchingUp atomic.Bool   // set during CatchUp
	state      atomic.Pointer[aggregate.State]
	// the newest view from which evicted records are read; nil at first
	latest   atomic.Pointer[view]
	waiters  waiters
	recent   *recentChanges
	dropped  countCache[aggregate.DroppedSteps]
	concerns countCache[ConcernGroup]
	// set once the log is found to be untrusted, which stops further entries from being applied
	stopped atomic.Bool

	storing  sync.Mutex                   // lock order: acquire before the `applying` mutex
	stored   *aggregate.State             // the state that the stored rows reflect
	batch    *pebble.Batch                // the pending batch, reused across writes
	gathered int                          // number of events in the pending batch
	changed  map[aggregate.Key]struct{}   // records changed by the batch's events
	fresh    map[events.EffectID]struct{} // effects created by the batch's events
	// extraWeight is that of the backlogs in the pending batch.
	extraWeight int
	// charges contains the latest charge of each effect that has changed in the pending batch.
	charges       map[events.EffectID]charge
	lastChanges   map[events.EffectID]ownedChange // the last change of each effect in the batch
	claims        map[events.EffectID]evictedClaim
	positions     positionsByEffect // positions of the batch's events, by effect
	suspects      suspects
	window        int           // defaults to catchUpWindow; smaller in tests
	windowEffects int           // defaults to catchUpEffects; smaller in tests
	fewEffects    int           // defaults to fewEffects; smaller in tests
	reopenDelay   time.Duration // defaults to minReopenDelay; shorter in tests
	// droppedChanges counts the batches that have changed a dropped step.
	droppedChanges uint64
	concernChanges uint64 // the same for the rows of the effects that need attention
	// number of events that have been stored but not yet flushed to disk
	unflushed int
	// unindexed contains the entries that the index of exposed fields lacks.
	unindexed     entryRange
	storeReplaced chan struct{} // signals that `unindexed` may have grown
	unviewed      int           // events and extra weight stored since the latest view was published

	reading sync.RWMutex // held while the store is in use; acquired before the `storing` mutex
	db      *pebble.DB
	views   *viewRegistry // the open views of db
	closing sync.Once
	closed  bool
}

// Open loads the projection in dir, or creates an empty one. It returns [ErrRebuild] if the store
// is damaged or has an unsupported format, and [ErrInUse] if the directory is already open. Any
// other error comes from the file system.
func Open(dir string, opts Options) (*Projection, error) {
	opts = opts.withDefaults()
	f := newStoreMonitor(opts)
	db, err := openStore(dir, f, projectionConfig)
	if err != nil {
		return nil, fmt.Errorf("open projection: %w", err)
	}
	v := newViews()
	state, trace, err := load(db, v, f, opts.Resident)
	var unindexed entryRange
	if err == nil {
		unindexed, err = readUnindexed(db, state.Seq())
	}
	if err != nil {
		return nil, fmt.Errorf("open projection: %w", errors.Join(err, v.close(), f.close(db)))
	}
	p := &Projection{dir: dir, opts: opts, window: catchUpWindow, windowEffects: catchUpEffects, fewEffects: fewEffects, reopenDelay: minReopenDelay, db: db, views: v, monitor: f, base: state, trace: trace, stored: state.Branch(), backlogDue: make(chan struct{}, 1), done: make(chan struct{}),
		unindexed: unindexed, storeReplaced: make(chan struct{}, 1),
		recent: newRecentChanges(state.Head()), batch: db.NewBatch(pebble.WithInitialSizeBytes(initialBatchBytes), pebble.WithMaxRetainedSizeBytes(2*storeThresholdBytes))}
	if opts.CatchUpEffects > 0 {
		p.windowEffects, p.fewEffects = opts.CatchUpEffects, 0
	}
	p.dropped.init()
	p.concerns.init()
	p.state.Store(p.stored)
	return p, nil
}

// State returns the state at the projection's current position. The state is immutable.
func (p *Projection) State() *aggregate.State { return p.state.Load() }

// Snapshot returns a snapshot of the store, or nil if none has been taken yet. Any other state that
// is folded from the same log can use the snapshot to read back the records that it has evicted.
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
	return p.monitor.firstError()
}

// failedReadCount is the number of failed record reads in a particular store.
type failedReadCount struct {
	monitor *storeMonitor
	records int64
}

func (p *Projection) currentFailedReadCount() failedReadCount {
	p.reading.RLock()
	defer p.reading.RUnlock()
	return failedReadCount{p.monitor, p.monitor.missed.Load()}
}

// now returns the ledger time to use when computing replies from s.
func (p *Projection) now(s *aggregate.State) events.Instant {
	if p.opts.Now == nil {
		return s.Head().Time
	}
	return p.opts.Now()
}

// read calls f with the store's database. If the store has failed, read returns that error without
// calling f (invariant P6).
func (p *Projection) read(f func(*pebble.DB) error) error {
	p.reading.RLock()
	defer p.reading.RUnlock()
	if p.closed {
		return ErrClosed
	}
	if err := p.monitor.firstError(); err != nil {
		return err
	}
	err := f(p.db)
	if isStoreError(err) {
		p.monitor.recordReadFailure(err)
	}
	return err
}

// Sync makes all applied entries durable, so that they do not have to be replayed after a crash.
func (p *Projection) Sync() error {
	return p.read(func(db *pebble.DB) error {
		if err := p.store(db); err != nil {
			return err
		}
		return p.monitor.runGuarded(db.Flush)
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
	close(p.done) // makes any further calls to Apply fail
	p.applying.Unlock()
	err := p.Sync()
	p.reading.Lock()
	defer p.reading.Unlock()
	p.closed = true
	if p.db == nil {
		return err
	}
	return errors.Join(err, p.monitor.runGuarded(p.views.close), p.monitor.close(p.db))
}
