package projector

import (
	"github.com/cockroachdb/pebble/v2"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

const (
	// The backlog is written to the store once it reaches `storeThresholdEvents` events or
	// `storeThresholdBytes` bytes, or earlier if a read needs the rows. The backlog is considered
	// full at twice these thresholds. The extra weight of its effects counts as events, because a
	// small event, such as a claim, can bring a large record into memory.
	//
	// With higher thresholds, fewer versions of each record are written, but the next read that
	// needs rows has to wait longer (about 10 ms).
	storeThresholdEvents = 4 << 10
	storeThresholdBytes  = 4 << 20
	// initialBatchBytes is the typical total size of the rows for storeThresholdEvents events.
	// Preallocating this much avoids copying the batch as it grows.
	initialBatchBytes = 2 << 20
	// maxUnflushedEvents is the number of events that can be written to the store before it is
	// flushed to disk. A crash loses any unflushed events, and replaying this many from the log
	// takes about a second.
	maxUnflushedEvents = 32 << 10
	// catchUpWindow is the number of bytes of rows (about 130,000 events) to accumulate during
	// catch-up before writing them to the store. A large window saves work: if an effect is created
	// and collected within one window, its record and list index rows are never written. The
	// drawback is that the window is held in memory and can be lost in a crash.
	catchUpWindow = 8 << 20
	// catchUpEffects ends a window early once it has changed this many effects that are still
	// retained. Their records take far more memory than their rows, and cannot be evicted until they
	// are stored. The limit does not apply while the ledger retains at most `fewEffects`, as it always
	// does with the local profile. It always applies to the extra weight of the changed effects.
	catchUpEffects = aggregate.Resident
	fewEffects     = 10_000
	// A batch that contains at least `catchUpWindow/ingestThresholdDivisor` bytes is ingested into
	// Pebble as sstables instead of being committed normally.
	ingestThresholdDivisor = 8
	// So is one whose effects have this much extra weight, because a commit would copy their records
	// several times.
	ingestThresholdWeight = storeThresholdEvents / 2
)

// backlog contains the entries that have been folded but not yet stored.
type backlog struct {
	entries []events.Stored
	traces  []aggregate.Trace          // the trace after each entry
	touched map[aggregate.Key]struct{} // the set of changed records
	// prepared is the set of effects created by the backlog's entries.
	prepared map[events.EffectID]struct{}
	// charged lists the effect records that have changed and may have spending to report, in log
	// order.
	charged []*aggregate.Effect
	changes []ownedChange // in log order
	claims  map[events.EffectID]evictedClaim
	events  int
	// extraWeight is the sum of [aggregate.Effect.ExtraWeight] over the changed effects.
	extraWeight int
	// total size of the entry bodies; the decoded entries take several times more memory
	bytes int
}

// add adds an entry. s is the state after it.
func (b *backlog) add(s *aggregate.State, e *events.Stored, t aggregate.Trace, touched []aggregate.Key) {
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
		if _, isKnown := b.touched[k]; !isKnown {
			b.touched[k] = struct{}{}
			b.extraWeight += extraWeight(s, k)
		}
	}
}

// extraWeight returns how many further records a record counts as.
func extraWeight(s *aggregate.State, k aggregate.Key) int {
	if k.Kind != aggregate.KindEffect {
		return 0
	}
	return s.Effect(events.EffectID(k.ID)).ExtraWeight()
}

func (b *backlog) shouldStore() bool {
	return b.events+b.extraWeight >= storeThresholdEvents || b.bytes >= storeThresholdBytes
}

func (b *backlog) isFull() bool {
	return b.events+b.extraWeight >= 2*storeThresholdEvents || b.bytes >= 2*storeThresholdBytes
}

// takeBacklog empties the backlog and returns its previous contents, along with the state after the
// last entry in it.
func (p *Projection) takeBacklog() (*aggregate.State, backlog) {
	p.applying.Lock()
	defer p.applying.Unlock()
	pending := p.backlog
	// The next backlog is probably as large as this one.
	p.backlog = backlog{touched: make(map[aggregate.Key]struct{}, len(pending.touched)), prepared: make(map[events.EffectID]struct{}, len(pending.prepared)),
		changes: make([]ownedChange, 0, len(pending.changes))}
	return p.State(), pending
}

// drainBacklog writes the backlog to the store. If the store has failed, drainBacklog discards the
// backlog instead (invariant P6).
func (p *Projection) drainBacklog() {
	if p.read(p.spillBacklog) != nil {
		p.takeBacklog()
	}
}

// spillBacklog empties the backlog by writing it to the store. During catch-up, the backlog is
// moved into the pending batch instead, and the batch is not written until its window is full.
func (p *Projection) spillBacklog(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	if p.catchingUp.Load() {
		if _, err := p.moveBacklogToBatch(); err != nil || !p.isWindowFull() {
			return err
		}
	}
	return p.storeLocked(db)
}

// isWindowFull reports whether the pending batch must be written during catch-up. The caller must
// hold p.storing.
func (p *Projection) isWindowFull() bool {
	effects := 0
	for k := range p.changed {
		if k.Kind == aggregate.KindEffect {
			effects++
		}
	}
	hasManyEffects := effects >= p.windowEffects && p.State().EffectCount() > p.fewEffects
	return p.batch.Len() >= p.window || hasManyEffects || p.extraWeight >= p.windowEffects
}

// store writes all pending changes to db, so that the rows match the published state. If the write
// fails, the store is marked as failed.
func (p *Projection) store(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	return p.storeLocked(db)
}
