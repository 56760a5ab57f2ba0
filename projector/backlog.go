package projector

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

const (
	// storeEvents and storeBytes are what is stored at once if nobody reads rows
	// before. The more, the fewer versions of a record are written, and the longer
	// the next read of rows may take: some 10 ms. A backlog of twice as much is full.
	storeEvents = 4 << 10
	storeBytes  = 4 << 20
	// batchBytes is what storeEvents of a busy ledger take as rows: a batch that grows is copied.
	batchBytes = 2 << 20
	// flushEvents is how many stored events a crash may take: as many as are folded
	// again in about a second.
	flushEvents = 32 << 10
	// window is how many bytes of rows are gathered before they are stored while the log
	// is caught up with: those of some 130,000 events. Of an effect that comes and goes
	// within a window neither record nor list rows are written. It takes memory, and a
	// crash may take it.
	window = 8 << 20
	// tablesFrom is the part of a window from which on rows go to the store in tables.
	tablesFrom = 8
)

// backlog are the entries that are folded and not stored yet.
type backlog struct {
	entries []events.Stored
	traces  []aggregate.Trace          // behind each entry
	touched map[aggregate.Key]struct{} // records that changed on the way, each once
	// prepared are the effects that came to be on the way.
	prepared map[events.EffectID]struct{}
	events   int
	bytes    int // of bodies; decoded they take a few times that
}

func (l *backlog) add(e *events.Stored, t aggregate.Trace, touched []aggregate.Key) {
	kept := *e
	kept.Body = nil // nobody asks for it any more
	l.entries, l.traces = append(l.entries, kept), append(l.traces, t)
	l.events += len(e.Events)
	l.bytes += len(e.Body)
	if l.touched == nil {
		l.touched, l.prepared = map[aggregate.Key]struct{}{}, map[events.EffectID]struct{}{}
	}
	for i := range e.Events {
		if e.Events[i].Type == events.TypePrepared {
			l.prepared[e.Events[i].EffectID] = struct{}{}
		}
	}
	for _, k := range touched {
		l.touched[k] = struct{}{}
	}
}

func (l *backlog) due() bool { return l.events >= storeEvents || l.bytes >= storeBytes }

func (l *backlog) full() bool { return l.events >= 2*storeEvents || l.bytes >= 2*storeBytes }

// take gives what is not stored yet, with the state that it led to.
func (p *Projection) take() (*aggregate.State, backlog) {
	p.applying.Lock()
	defer p.applying.Unlock()
	late := p.backlog
	p.backlog = backlog{}
	return p.State(), late
}

// drain stores the backlog, or gives it up when there is no store any more (P6).
func (p *Projection) drain() {
	if p.read(p.relieve) != nil {
		p.take()
	}
}

// relieve takes the backlog off the memory: it is stored, or gathered as long as there is
// more to come and room.
func (p *Projection) relieve(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	if p.hurried.Load() {
		if _, err := p.gather(); err != nil || p.batch.Len() < p.window {
			return err
		}
	}
	return p.storeNext(db)
}

// store brings the rows to the state that is shown. A store that fails is the
// fault.
func (p *Projection) store(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	return p.storeNext(db)
}
