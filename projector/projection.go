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
	// ErrRebuild: what is stored cannot be used: another format, or damaged. Call
	// [Reset], open again and catch up from the log.
	ErrRebuild = errors.New("the projection must be rebuilt")
	// ErrInUse: another process, or projection, has the directory open.
	ErrInUse = errors.New("the projection is in use")
	// ErrUnread: a record that is over could not be read. It proves nothing.
	ErrUnread = errors.New("a stored record cannot be read at present")
	// ErrClosed: the projection was closed.
	ErrClosed = errors.New("the projection is closed")
)

// Options of a projection. Zero values mean the defaults.
type Options struct {
	FS vfs.FS // default: the operating system's
	// Now is ledger time, which views are shown at. Default: the time of the last
	// entry applied.
	Now    func() events.Instant
	Logger *slog.Logger
	// Folded is the state behind the entry of a digest, with what the entry touched, where the
	// process has it; else nil. Default: it never has.
	Folded func(events.Digest) *aggregate.State
	// Resident is how many records that are over stay in memory ([aggregate.Resident]).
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

// Projection is the live state with its indexes, on disk and in memory. Apply is
// called by one goroutine at a time; everything else is safe for concurrent use.
type Projection struct {
	dir   string
	opts  Options
	fault *fault
	done  chan struct{} // closed by Close

	applying sync.Mutex
	base     *aggregate.State // private: what the next entry is folded on
	trace    aggregate.Trace  // of base
	backlog  backlog
	behind   chan struct{} // the backlog is due
	hurried  atomic.Bool   // there is much more to come
	state    atomic.Pointer[aggregate.State]
	latest   atomic.Pointer[view] // what states can read of what is over; nil: not yet
	waiting  waiting
	stopped  atomic.Bool // the log is not to be trusted: nothing more is applied

	storing   sync.Mutex                   // comes before applying
	stored    *aggregate.State             // what the rows are of
	batch     *pebble.Batch                // what is stored next; used again; after a failure nothing is stored any more
	gathered  int                          // events in the batch
	changed   map[aggregate.Key]struct{}   // records that they changed, each once
	fresh     map[events.EffectID]struct{} // effects that they prepared
	named     positions                    // where they name effects
	window    int                          // see the constant; tests have smaller ones
	mendAfter time.Duration                // mendFirst, but in tests
	unflushed int                          // events in the store that a crash would take
	unviewed  int                          // events in the store that are not in the view

	reading sync.RWMutex // held while the store is used; comes before storing
	db      *pebble.DB
	views   *views // of db
	closing sync.Once
	closed  bool
}

// Open loads the projection in dir, an empty one if there is none. The error is
// [ErrRebuild], [ErrInUse], or what the file system says.
func Open(dir string, opts Options) (*Projection, error) {
	opts = opts.withDefaults()
	f := newFault(opts)
	db, err := openStore(dir, f, forRecords)
	if err != nil {
		return nil, fmt.Errorf("open projection: %w", err)
	}
	v := newViews()
	state, trace, err := load(db, v, f, opts.Resident)
	if err != nil {
		return nil, fmt.Errorf("open projection: %w", errors.Join(err, v.close(), f.close(db)))
	}
	p := &Projection{dir: dir, opts: opts, window: window, mendAfter: mendFirst, db: db, views: v, fault: f, base: state, trace: trace, stored: state.Branch(), behind: make(chan struct{}, 1), done: make(chan struct{}),
		batch: db.NewBatch(pebble.WithInitialSizeBytes(batchBytes), pebble.WithMaxRetainedSizeBytes(2*storeBytes))}
	p.state.Store(p.stored)
	return p, nil
}

// State is the state at the position of the projection. Read only; it does not
// change any more.
func (p *Projection) State() *aggregate.State { return p.state.Load() }

// Snapshot is what another fold of the log can evict its state to; nil as long as there is
// none.
func (p *Projection) Snapshot() aggregate.Snapshot {
	if v := p.latest.Load(); v != nil {
		return v
	}
	return nil
}

// Fault is what made the store fail while it was in use; nil if nothing. From
// then on the projection goes on in memory: lists and reads of the state are
// served, what only the rows know is not. While [Projection.Run] runs, the store is
// opened again as soon as that works, and resumes where it stood.
func (p *Projection) Fault() error {
	p.reading.RLock()
	defer p.reading.RUnlock()
	return p.fault.get()
}

// missing says of which store how many records could not be read.
type missing struct {
	of      *fault
	records int64
}

func (p *Projection) misses() missing {
	p.reading.RLock()
	defer p.reading.RUnlock()
	return missing{p.fault, p.fault.missed.Load()}
}

// now is the ledger time at which a state is shown.
func (p *Projection) now(s *aggregate.State) events.Instant {
	if p.opts.Now == nil {
		return s.Head().Time
	}
	return p.opts.Now()
}

// read runs f on the store, unless that failed before (P6).
func (p *Projection) read(f func(*pebble.DB) error) error {
	p.reading.RLock()
	defer p.reading.RUnlock()
	if p.closed {
		return ErrClosed
	}
	if err := p.fault.get(); err != nil {
		return err
	}
	err := f(p.db)
	if isStoreError(err) {
		p.fault.readFailed(err)
	}
	return err
}

// flush makes durable what was applied.
func (p *Projection) flush() error {
	return p.read(func(db *pebble.DB) error {
		if err := p.store(db); err != nil {
			return err
		}
		return p.fault.guard(db.Flush)
	})
}

// Close ends every wait, makes durable what was applied, and closes the store. It
// may be called again.
func (p *Projection) Close() (err error) {
	p.closing.Do(func() { err = p.close() })
	if err != nil {
		return fmt.Errorf("close projection: %w", err)
	}
	return nil
}

func (p *Projection) close() error {
	p.applying.Lock()
	close(p.done) // nothing is applied any more
	p.applying.Unlock()
	err := p.flush()
	p.reading.Lock()
	defer p.reading.Unlock()
	p.closed = true
	if p.db == nil {
		return err
	}
	return errors.Join(err, p.fault.guard(p.views.close), p.fault.close(p.db))
}
