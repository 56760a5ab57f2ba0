package projector

import (
	"errors"
	"maps"

	"github.com/cockroachdb/pebble/v2"
	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/events"
)

// moveBacklogToBatch moves the backlog into the pending batch, and returns the state after the
// backlog's last entry. Changed records are not encoded yet, because they may change again before
// the batch is written, so only their keys are remembered. The caller must hold p.storing.
func (p *Projection) moveBacklogToBatch() (*aggregate.State, error) {
	state, pending := p.takeBacklog()
	if p.gathered == 0 {
		p.batch.Reset()
		n := len(pending.touched)
		p.changed, p.fresh, p.positions = make(map[aggregate.Key]struct{}, n), make(map[events.EffectID]struct{}, n), make(positionsByEffect, n)
		p.charges, p.lastChanges = make(map[events.EffectID]charge, n), make(map[events.EffectID]ownedChange, n)
		p.suspects, p.claims = newSuspects(), map[events.EffectID]evictedClaim{}
	}
	maps.Copy(p.claims, pending.claims)
	p.suspects.addEntries(pending.entries)
	for _, c := range pending.changes {
		p.lastChanges[c.effect] = c
	}
	for _, e := range latestRecordByEffect(pending.charged) {
		p.charges[e.ID] = newCharge(e)
	}
	p.gathered += pending.events
	p.extraWeight += pending.extraWeight
	for id := range pending.prepared {
		p.fresh[id] = struct{}{}
	}
	for k := range pending.touched {
		if k.Kind == aggregate.KindEffect && p.isCreatedInBatch(k) && state.Effect(events.EffectID(k.ID)) == nil {
			// the effect was created and collected in this batch, so it has no rows
			delete(p.changed, k)
			continue
		}
		p.changed[k] = struct{}{}
	}
	err := errors.Join(writeEntries(p.batch, &pending, p.positions), writeFieldRows(p.batch, state, pending.entries),
		writeTopicRows(p.batch, pending.entries))
	if err != nil {
		p.monitor.markFailed(err)
	}
	return state, err
}

// storeLocked implements [Projection.store]. It writes all changes atomically (invariant P1). The
// write is not synced to disk, so a crash can leave the store at an earlier position, in which case
// the log is replayed from that position. The caller must hold p.storing.
func (p *Projection) storeLocked(db *pebble.DB) error {
	state, err := p.moveBacklogToBatch()
	if err != nil || p.gathered == 0 {
		return err
	}
	b, changed := p.batch, p.changed
	tables := b.Len() >= p.window/ingestThresholdDivisor || p.extraWeight >= ingestThresholdWeight
	from, to := p.stored.Reading(), state.Reading()
	affectsDropped, err := p.writeNotDone(db, b, from, to)
	if affectsDropped {
		p.droppedChanges++
	}
	err = errors.Join(err, p.positions.store(b), p.updateIndexes(b, from, to), p.writeCharges(db, b), p.writeChanges(db, b, from),
		writeFieldProgress(b, to.Seq(), p.unindexed), p.views.dicts.maybeAddDictionary(b, to, changed))
	if err == nil && !tables {
		err = p.writeRecords(b, to, changed)
	}
	// If any record could not be read, the rows would be incorrect, so do not write them.
	err = errors.Join(err, from.Unread(), to.Unread())
	if err != nil {
		p.monitor.markFailed(err)
		return err
	}
	p.unflushed += p.gathered
	p.unviewed += p.gathered + p.extraWeight
	p.gathered, p.changed, p.positions, p.charges, p.lastChanges, p.suspects = 0, nil, nil, nil, nil, suspects{}
	p.claims, p.extraWeight = nil, 0
	flush := tables || p.unflushed >= maxUnflushedEvents
	if flush {
		p.unflushed = 0
	}
	err = p.monitor.runGuarded(func() error {
		if tables {
			return p.ingestAsSSTables(db, b, to, changed)
		}
		err := b.Commit(pebble.NoSync)
		if err == nil && flush {
			_, err = db.AsyncFlush()
		}
		return err
	})
	if err != nil {
		p.monitor.markFailed(err)
		return err
	}
	p.stored = state
	if p.unviewed >= storeThresholdEvents {
		p.publishView(db)
	}
	return nil
}

// publishView publishes a new read-only view of the store. In-memory states use the view to read
// back records that they have evicted. The caller must hold p.storing.
func (p *Projection) publishView(db *pebble.DB) {
	head := p.stored.Head()
	p.latest.Store(p.views.openView(db, p.monitor, head.Seq, head.SHA256))
	p.unviewed = 0
}

// flushAsync stores the backlog and starts a flush, without waiting for it.
func (p *Projection) flushAsync(db *pebble.DB) error {
	p.storing.Lock()
	defer p.storing.Unlock()
	if err := p.storeLocked(db); err != nil || p.unflushed == 0 {
		return err
	}
	p.unflushed = 0
	err := p.monitor.runGuarded(func() error {
		_, err := db.AsyncFlush()
		return err
	})
	if err != nil {
		p.monitor.markFailed(err)
	}
	return err
}

// writeEntries adds to b the rows that can be derived from the pending entries without consulting
// the state. It also collects the positions of each effect's events in `named`.
func writeEntries(b *pebble.Batch, pending *backlog, named positionsByEffect) error {
	for i := range pending.entries {
		e := &pending.entries[i]
		for j := range e.Events {
			ev, at := &e.Events[j], events.Position{Seq: e.Seq, Index: j}
			for _, id := range ev.Effects() {
				named.add(id, at)
			}
			if err := errors.Join(writeEvent(b, ev), writeTaskEvent(b, ev, at)); err != nil {
				return err
			}
		}
		digest := shorten(e.SHA256)
		if err := b.Set(traceKey(e.Seq), append(pending.traces[i][:], digest[:]...), nil); err != nil {
			return err
		}
	}
	return nil
}

// isCreatedInBatch reports whether k identifies an effect created in the pending batch. Such an
// effect has no existing rows to look up.
func (p *Projection) isCreatedInBatch(k aggregate.Key) bool {
	_, fresh := p.fresh[events.EffectID(k.ID)]
	return fresh && k.Kind == aggregate.KindEffect
}

// updateIndexes adds to b the index changes for the transition from one state to another.
func (p *Projection) updateIndexes(b *pebble.Batch, from, to *aggregate.State) error {
	for k := range p.changed {
		var leads []aggregate.Key
		var old *aggregate.Effect
		if !p.isCreatedInBatch(k) {
			leads, old = p.storedRecord(from, k)
		}
		if err := updateSecondaryRows(b, leads, to.Leads(k)); err != nil {
			return err
		}
		if k.Kind != aggregate.KindEffect {
			continue
		}
		if err := updateListRows(b, old, to.Effect(events.EffectID(k.ID))); err != nil {
			return err
		}
	}
	return nil
}

// writeRecords adds the changed records of s to b.
func (p *Projection) writeRecords(b *pebble.Batch, s *aggregate.State, changed map[aggregate.Key]struct{}) error {
	for k := range changed {
		if err := writeRecord(b, s, k, p.views.dicts); err != nil {
			return err
		}
	}
	return nil
}
