package projector

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

const (
	// The backlog is written to the store once it reaches storeEvents events or storeBytes bytes,
	// unless a read forces an earlier write. Larger values write fewer versions of each record, but
	// add latency (about 10 ms) to the next read of rows. The backlog is full at twice this size.
	storeEvents = 4 << 10
	storeBytes  = 4 << 20
	// batchBytes is the typical total size of the rows for storeEvents events. Preallocating this
	// much avoids copying the batch as it grows.
	batchBytes = 2 << 20
	// flushEvents limits the number of stored but unflushed events, which a crash would lose.
	// Replaying that many events takes about a second.
	flushEvents = 32 << 10
	// catchUpWindow is the amount of row data, in bytes, to accumulate during catch-up (about
	// 130,000 events). An effect that is created and collected within one window does not require a
	// record or list rows. The trade-off is that a window is held in memory and can be lost in a
	// crash.
	catchUpWindow = 8 << 20
	// A batch of at least catchUpWindow/ingestDivisor bytes is ingested as sstables.
	ingestDivisor = 8
)

// backlog contains the entries that have been folded but not yet stored.
type backlog struct {
	entries []events.Stored
	traces  []aggregate.Trace          // the trace after each entry
	touched map[aggregate.Key]struct{} // the set of changed records
	// prepared is the set of effects created by the backlog's entries.
	prepared map[events.EffectID]struct{}
	// charged lists, in log order, the changed effect records that may carry a charge.
	charged []*aggregate.Effect
	events  int
	bytes   int // total size of the bodies; decoded entries use several times as much
}

func (b *backlog) add(e *events.Stored, t aggregate.Trace, touched []aggregate.Key) {
	kept := *e
	kept.Body = nil // the body is not stored
	b.entries, b.traces = append(b.entries, kept), append(b.traces, t)
	b.events += len(e.Events)
	b.bytes += len(e.Body)
	if b.touched == nil {
		b.touched, b.prepared = map[aggregate.Key]struct{}{}, map[events.EffectID]struct{}{}
	}
	for i := range e.Events {
		if e.Events[i].Type == events.TypePrepared {
			b.prepared[e.Events[i].EffectID] = struct{}{}
		}
	}
	for _, k := range touched {
		b.touched[k] = struct{}{}
	}
}

func (b *backlog) due() bool { return b.events >= storeEvents || b.bytes >= storeBytes }

func (b *backlog) full() bool { return b.events >= 2*storeEvents || b.bytes >= 2*storeBytes }

// takeBacklog removes and returns the backlog, along with the state that results from the backlog's
// entries.
func (p *Projection) takeBacklog() (*aggregate.State, backlog) {
	p.applying.Lock()
	defer p.applying.Unlock()
	pending := p.backlog
	p.backlog = backlog{}
	return p.State(), pending
}

// drain stores the backlog, or discards it if the store has failed (P6).
func (p *Projection) drain() {
	if p.read(p.spillBacklog) != nil {
		p.takeBacklog()
	}
}

// spillBacklog empties the backlog by writing it to the store. During catch-up, it only adds the
// backlog to the pending batch until that batch reaches the window size.
func (p *Projection) spillBacklog(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	if p.catchingUp.Load() {
		if _, err := p.batchBacklog(); err != nil || p.batch.Len() < p.window {
			return err
		}
	}
	return p.storeLocked(db)
}

// store brings the rows up to date with the published state. On error, the store is marked as
// failed.
func (p *Projection) store(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	return p.storeLocked(db)
}
